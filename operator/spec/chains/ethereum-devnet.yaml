# Ethereum's proof of stake from the Fulu fork on, with unchanged clients. Each node runs an execution client and a beacon
# node, and a validator also runs a validator client. All clients use the same ports, so that a group can replace one of them.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: ethereum-devnet}
spec:
  about: today's Ethereum with geth or reth, and Prysm; whole seconds a slot
  install: put geth or reth on the PATH, and Prysm's `beacon-chain` and `validator`
  hints:
    genesis state has not been initialized: >-
      Prysm's `beacon-chain` cannot read the genesis, probably because it was built for the other preset.
      Its releases need the parameter `preset: mainnet`, and a build with `-tags minimal` needs `preset: minimal`.
    "Could not sign contribution and proof error=--.AggregationBits": >-
      Prysm's `validator` was built for the other preset. Use the build that belongs to your `beacon-chain`.
    conflicting fork version schedule: >-
      Prysm knows a fork that has no version in config.yaml. Give it one in the parameter `config`, such as
      `NAME_FORK_VERSION: 0xb0001337`.
    invalid decreasing offsets: Prysm needs slots of at least two seconds, so raise `blockTime`.
  parameters:
    execution: {type: string, default: geth, values: [geth, reth], about: the execution client}
    consensus: {type: string, default: prysm, values: [prysm], about: the beacon node and the validator client}
    sync: {type: string, default: genesis, values: [genesis, checkpoint], about: how a full node syncs after a `join`}
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
    slasher: {type: boolean, default: true, about: whether the beacon node looks for double votes and reports them}
    preset: {type: string, default: mainnet, values: [minimal, mainnet], about: the preset for which the consensus clients were built}
    chainId: {type: integer, default: 1337, about: the chain ID}
    keysPerStake: {type: integer, default: 32, about: the number of validator keys for each unit of stake}
    fuluEpoch: {type: integer, default: 0, about: "the epoch of the Fulu fork, before which the chain is at Electra"}
    gloasEpoch: {type: integer, default: 0, about: "the epoch of the Gloas fork, or 0 for none"}
    blobSchedule: {type: string, default: "", about: a JSON list of the forks that change the number of blobs}
    accounts: {type: string, default: "", about: "further accounts and contracts, as in `alloc` of genesis.json"}
    config: {type: string, default: "", about: further lines of the consensus layer's config.yaml}
    startWithin: {type: string, default: "", about: "the time until the genesis; by default, it follows the number of nodes"}
    generator: {type: string, default: "", about: "a shell script that changes or replaces the genesis, usually as {from: FILE}"}
    gethImage: {type: string, default: "", about: the image of geth}
    rethImage: {type: string, default: "", about: the image of reth}
    beaconImage: {type: string, default: "", about: the image of Prysm's beacon node}
    validatorImage: {type: string, default: "", about: the image of Prysm's validator client}
    generatorImage: {type: string, default: "", about: the image in which the generator runs}
  ports:
    peer: [9000/tcp, 30303/tcp]
    api: 8545
    named:
      beacon: {port: 5052}
      executionMetrics: {port: 6060, process: execution}
      beaconMetrics: {port: 5054, process: beacon}
      validatorMetrics: {port: 5064, process: validator}
  staked: true
  quorum: ">=2/3"
  start: {within: "{{ parameters.startWithin or (20 + 8 * (nodes | length)) ~ 's' }}"}
  gracePeriod: 1m
  keys: {execution: secp256k1, beacon: secp256k1, jwt: secp256k1}
  files:
    jwt: {template: "{{ node.keys.jwt.secret }}", secret: true}
    execution.key: {template: "{{ node.keys.execution.secret }}", secret: true}
    beacon.key: {template: "{{ node.keys.beacon.secret }}", secret: true}
    geth.toml: |
      [Eth]
      SyncMode = "full"
      [Node.P2P]
      StaticNodes = [{% for peer in node.neighbours %}
        "enode://{{ peer.keys.execution.public }}@{{ peer.host | at(30303) }}",{% endfor %}
      ]
  setup:
    commands:
      - if: parameters.fuluEpoch < 0 or parameters.gloasEpoch < 0
        refuse: "the parameters `fuluEpoch` and `gloasEpoch` cannot be negative: write an epoch from 0 on"
      # A group's own settings may replace Prysm.
      - if: blockSeconds < 2 and nodes | rejectattr('customized') | list
        refuse: "Prysm needs slots of at least two seconds: set `blockTime` to 2s or more"
      - ethereumGenesis:
          chainId: "{{ parameters.chainId }}"
          preset: "{{ parameters.preset }}"
          keysPerStake: "{{ parameters.keysPerStake }}"
          forks: {fulu: "{{ parameters.fuluEpoch }}", gloas: "{{ parameters.gloasEpoch or 'never' }}"}
          blobSchedule: "{{ parameters.blobSchedule }}"
          accounts: "{{ parameters.accounts }}"
          config: "{{ parameters.config }}"
      - {if: parameters.generator, write: "{{ parameters.generator }}", to: generator.sh}
      - if: parameters.generator
        run: sh -e generator.sh {{ genesisTime }} {% for one in nodes %} {{ one.name }} {% endfor %}
        image: "{{ parameters.generatorImage }}"
  # The node has its own network namespace. Listening on all of its addresses lets its processes and scripts use localhost.
  sidecars:
    # The execution client comes first, because a beacon node that does not find it waits for 15 s.
    - name: execution
      if: parameters.execution == 'geth'
      image: "{{ parameters.gethImage }}"
      port: 8551
      version: rpc('web3_clientVersion')
      metricsPath: /debug/metrics/prometheus
      init: [geth --datadir data/geth --cache 64 init genesis/genesis.json]
      # Without `nolocals`, geth reports success for a transaction that its full pool has refused.
      command: >-
        geth --config geth.toml --datadir data/geth --networkid {{ parameters.chainId }} --cache 64 --nodekey execution.key
        --nodiscover --bootnodes= --discovery.dns= --nat none --ipcdisable --authrpc.jwtsecret jwt --txpool.nolocals
        --http --http.addr 0.0.0.0 --http.vhosts * --http.api eth,net,web3,txpool --metrics --metrics.addr 0.0.0.0
    - name: execution
      if: parameters.execution == 'reth'
      image: "{{ parameters.rethImage }}"
      port: 8551
      version: rpc('web3_clientVersion')
      metricsPath: /metrics
      command: >-
        reth node --chain genesis/genesis.json --datadir data/reth --p2p-secret-key execution.key
        {% for peer in node.neighbours %} --trusted-peers enode://{{ peer.keys.execution.public }}@{{ peer.host | at(30303) }} {% endfor %}
        --disable-discovery --nat none --ipcdisable --authrpc.jwtsecret jwt --txpool.nolocals --engine.cross-block-cache-size 64
        --http --http.addr 0.0.0.0 --http.api eth,net,web3,txpool --metrics 0.0.0.0:6060 --log.file.max-files 0 --color never
    - name: beacon
      if: parameters.consensus == 'prysm'
      image: "{{ parameters.beaconImage }}"
      port: 5052
      version: get('/eth/v1/node/version', port='beacon').data.version
      metricsPath: /metrics
      # A few nodes cover all subnets and data columns only if each one takes all of them.
      # By default, Prysm restarts from its justified block, and waits for a peer that is ahead. If all nodes restart, none is.
      # A validator that does not wait proposes on its old head, and needs minutes to leave that branch. So only the largest
      # validators skip the wait, until they have over a third of the stake. Each quorum then includes one of them.
      command: >-
        beacon-chain --accept-terms-of-use --datadir data/beacon --chain-config-file genesis/config.yaml
        --genesis-state genesis/genesis.ssz --contract-deployment-block 0 --execution-endpoint http://127.0.0.1:8551 --jwt-secret jwt
        --no-discovery --bootstrap-node= --disable-quic --p2p-local-ip {{ node.bind }} --p2p-tcp-port 9000 --p2p-priv-key beacon.key
        {% for peer in node.neighbours %} --peer /dns/{{ peer.host }}/tcp/9000/p2p/{{ peer.keys.beacon.peerId }} {% endfor %}
        --minimum-peers-per-subnet 0 --subscribe-all-subnets --supernode
        --sync-from head --min-sync-peers {{ 0 if node.role == 'validator' and (validators | map(attribute='stake') | sum) >= 3 * (
        (validators | selectattr('stake', 'gt', node.stake) | map(attribute='stake') | sum)
        + (validators | selectattr('stake', 'eq', node.stake) | selectattr('index', 'lt', node.index) | map(attribute='stake') | sum)) else 1 }}
        {% if parameters.slasher %} --slasher --slasher-datadir data/slasher {% endif %}
        --http-host 0.0.0.0 --http-port 5052 --monitoring-host 0.0.0.0 --monitoring-port 5054
        --disable-ephemeral-log-file --disable-log-colors --suggested-fee-recipient 0x0000000000000000000000000000000000000001
    - name: validator
      if: parameters.consensus == 'prysm' and node.role == 'validator'
      image: "{{ parameters.validatorImage }}"
      # No other call goes to this client, so its port and its version are what shows that it has started.
      port: 5064
      version: >-
        (get('/metrics', port='validatorMetrics') | split('prysm_version{') | last | split('version="') | list)[1] | split('"') | first
      metricsPath: /metrics
      command: >-
        validator --accept-terms-of-use --datadir data/validator --chain-config-file genesis/config.yaml
        --wallet-dir validator-keys/prysm --wallet-password-file validator-keys/password.txt
        --enable-beacon-rest-api --beacon-rest-api-provider http://127.0.0.1:5052 --monitoring-host 0.0.0.0 --monitoring-port 5064
        --disable-ephemeral-log-file --disable-log-colors --disable-rewards-penalties-logging
        --suggested-fee-recipient 0x0000000000000000000000000000000000000001
  # Only a full node can join, and its own process is the beacon node.
  join:
    if: parameters.sync == 'checkpoint'
    skipsBlocks: true
    args: ["--checkpoint-sync-url=http://{{ peer.host | at(5052) }}"]
    patches: [{file: geth.toml, set: {Eth.SyncMode: snap}}]
  # Heights are the execution layer's block numbers, which have no gaps where a slot is skipped.
  height: rpc('eth_blockNumber') | number
  lowestHeight: rpc('eth_getBlockByNumber', 'earliest', false).number | number if parameters.prunes or parameters.sync == 'checkpoint' else 1
  # The Beacon API cannot name its oldest block. A block's time gives its slot.
  hasBlock: >-
    parameters.sync != 'checkpoint' or exists('/eth/v1/beacon/headers/'
    ~ ((rpc('eth_getBlockByNumber', height | hex, false).timestamp | number - genesisTime) // blockSeconds), port='beacon')
  # Unlike the standard call, this one does not fail before the first finality.
  finality: "(rpc('eth_getHeaderByNumber', 'finalized') or {'number': 0}).number | number"
  finalityBlocks: 128 if parameters.preset == 'mainnet' else 32
  block:
    get: rpc('eth_getBlockByNumber', height | hex, false)
    id: it.hash
    parent: it.parentHash
    state: it.stateRoot
    transactions: it.transactions
    results: rpc('eth_getBlockReceipts', it.hash) | map(attribute='status')
    success: "0x1"
    misbehaviour:
      # The next block has the root of this one's beacon block. A slot does not always find it: if finality jumps several
      # epochs, Prysm answers 404 for the slots in between until it has imported its next block.
      evidence: >-
        get('/eth/v2/beacon/blocks/' ~ (rpc('eth_getHeaderByNumber', (it.number | number + 1) | hex)
        or {'parentBeaconBlockRoot': (it.timestamp | number - genesisTime) // blockSeconds}).parentBeaconBlockRoot,
        port='beacon').data.message.body.proposer_slashings
        + get('/eth/v2/beacon/blocks/' ~ (rpc('eth_getHeaderByNumber', (it.number | number + 1) | hex)
        or {'parentBeaconBlockRoot': (it.timestamp | number - genesisTime) // blockSeconds}).parentBeaconBlockRoot,
        port='beacon').data.message.body.attester_slashings
      accused: >-
        item.signed_header_1.message.proposer_index if item.signed_header_1 is defined
        else item.attestation_1.attesting_indices | select('in', item.attestation_2.attesting_indices)
      kind: "'two blocks for slot ' ~ item.signed_header_1.message.slot if item.signed_header_1 is defined else 'conflicting attestations'"
      validatorIds: >-
        range(parameters.keysPerStake * validators | selectattr('index', 'lt', node.index) | map(attribute='stake') | sum,
        parameters.keysPerStake * validators | selectattr('index', 'le', node.index) | map(attribute='stake') | sum) | list
  # Without discovery, Prysm cannot answer /eth/v1/node/identity.
  identity: node.keys.beacon.peerId
  peers: get('/eth/v1/node/peers?state=connected', port='beacon').data | map(attribute='peer_id')
  mempool: rpc('txpool_status').pending | number
  transfers: {ethereum: {chainId: "{{ parameters.chainId }}"}}
  vary:
    joiner: {sync: [checkpoint, genesis]}
  checks:
    # A node can follow the chain without voting. Checks begin once the blocks from before the last heal are final, so the
    # current epoch has no vote from before that heal.
    voting:
      about: the chain includes a new vote of each validator
      if: node.role == 'validator'
      partOfRecovery: true
      withinBlocks: 96
      holds: >-
        true in post('/eth/v1/validator/liveness/'
        ~ (get('/eth/v1/beacon/headers/head', port='beacon').data.header.message.slot | number // (8 if parameters.preset == 'minimal' else 32)),
        range(parameters.keysPerStake * validators | selectattr('index', 'lt', node.index) | map(attribute='stake') | sum,
        parameters.keysPerStake * validators | selectattr('index', 'le', node.index) | map(attribute='stake') | sum) | map('string') | list,
        port='beacon').data | map(attribute='is_live') | list
    # Evidence counts once it is final, which takes longer than most runs go on after their last fault.
    slashings:
      about: no validator is slashed, or about to be
      partOfRecovery: true
      withinBlocks: 128
      holds: >-
        not (get('/eth/v1/beacon/pool/proposer_slashings', port='beacon').data or get('/eth/v2/beacon/pool/attester_slashings', port='beacon').data
        or get('/eth/v1/beacon/states/head/validators?status=active_slashed&status=exited_slashed', port='beacon').data)

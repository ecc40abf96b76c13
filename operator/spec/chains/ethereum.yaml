# Ethereum's proof of stake, from the Capella fork on, with eight slots in an epoch. Each node has three processes: geth,
# Lodestar's beacon node and Lodestar's validator client. The validators have the public "interop" test keys.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: ethereum}
spec:
  about: Ethereum with geth and Lodestar; whole seconds a slot
  install: run `make ethereum` in a clone of netsplit's repository, which provides geth 1.17.10 and Lodestar 1.5.1
  parameters:
    chainId: {type: integer, default: 1337, about: the chain ID}
    keysPerNode: {type: integer, default: 4, about: the number of validator keys of each node}
    startWithin: {type: string, default: 60s, about: the time that the nodes have to start before the genesis}
    peerScoring: {type: boolean, default: false, about: "whether Lodestar bans peers, as it does with those that a split cuts off"}
    waitForPeers: {type: boolean, default: true, about: "whether Lodestar makes no blocks while it has no peer, or after an epoch without any"}
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
    keystores: {type: boolean, default: false, about: "whether validator clients read their keys from keystore files, as in production"}
    generator: {type: string, default: "", about: "a shell script that writes genesis.ssz, usually as {from: FILE}"}
    gethImage: {type: string, default: "", about: geth's image on Kubernetes}
    lodestarImage: {type: string, default: "", about: Lodestar's image on Kubernetes}
    generatorImage: {type: string, default: "", about: "the generator's image on Kubernetes, if it is not Lodestar's"}
  image: "{{ parameters.lodestarImage }}"
  ports:
    peer: [9000/tcp, 30303/tcp]
    api: 8545
    named:
      beacon: {port: 9596}
      beaconMetrics: {port: 8008, metricsPath: /metrics, process: beacon}
      gethMetrics: {port: 6060, metricsPath: /debug/metrics/prometheus, process: geth}
  quorum: ">=2/3"
  start: {within: "{{ parameters.startWithin }}"}
  gracePeriod: 1m
  unsupported:
    roles: {full: every node runs a validator client}
    faults: {join: a validator that loses its slashing protection may sign twice}
  keys: {p2p: secp256k1, jwt: secp256k1}
  env:
    LODESTAR_PRESET: minimal
    # netsplit cannot see the syncs that Node.js makes through io_uring.
    UV_USE_IO_URING: "0"
    # The use of `node` keeps this variable from the ceremony, which lacks the file.
    NODE_OPTIONS: "{{ '--require ./overrides.cjs' if node.name and not (parameters.peerScoring and parameters.waitForPeers) else '' }}"
  files:
    # Lodestar 1.5.1 bans a peer for 30 minutes after a few unanswered pings. After an epoch without blocks, it waits for a peer
    # that is ahead. It has no flag against either, but with `--attachToGlobalThis`, it hands its beacon node to this setter.
    overrides.cjs: |
      Object.defineProperty(globalThis, "bn", {set(node) {
        {%- if not parameters.peerScoring %}
        node.network.peerRpcScores.applyAction = () => {};
        {%- endif %}
        {%- if not parameters.waitForPeers %}
        Object.defineProperty(node.sync, "state", {get() {
          const state = Reflect.get(Object.getPrototypeOf(this), "state", this);
          return state === "Stalled" ? "Synced" : state;
        }});
        {%- endif %}
      }});
    jwt: {template: "{{ node.keys.jwt.secret }}", secret: true}
    nodekey: {template: "{{ node.keys.p2p.secret }}", secret: true}
  # The genesis is assembled in the folder `genesis`, which each node gets.
  setup:
    commands:
      - to: genesis/genesis.json
        write: |
          {"config": {"chainId": {{ parameters.chainId }}, "homesteadBlock": 0, "eip150Block": 0, "eip155Block": 0, "eip158Block": 0,
            "byzantiumBlock": 0, "constantinopleBlock": 0, "petersburgBlock": 0, "istanbulBlock": 0, "berlinBlock": 0,
            "londonBlock": 0, "mergeNetsplitBlock": 0, "terminalTotalDifficulty": 0, "shanghaiTime": 0},
           "difficulty": "0x0", "gasLimit": "0x1c9c380",
           "alloc": { {% for one in loadAccounts %}
            "{{ one.address }}": {"balance": "{{ one.balance }}"}{{ ',' if not loop.last }}{% endfor %} }}
      - to: genesis/config.yaml
        write: |
          SECONDS_PER_SLOT: {{ blockSeconds }}
          ALTAIR_FORK_EPOCH: 0
          BELLATRIX_FORK_EPOCH: 0
          CAPELLA_FORK_EPOCH: 0
          TERMINAL_TOTAL_DIFFICULTY: 0
      # `lodestar dev` computes the beacon chain's genesis, for which it needs the hash of geth's first block.
      - run: geth --datadir scratch --cache 64 --log.format json --log.file init.log init genesis/genesis.json
        image: "{{ parameters.gethImage }}"
      - to: hash.sh
        write: |
          while read -r line; do
            case $line in *'wrote genesis state'*) hash=${line##*'"hash":'} ;; esac
          done <init.log
          printf '{"genesisEth1Hash": %.68s}\n' "${hash:?geth has not logged it}" >genesis/lodestar.json
      - sh hash.sh
      - {if: parameters.generator, write: "{{ parameters.generator }}", to: generator.sh}
      - if: parameters.generator
        run: sh -e generator.sh genesis {{ genesisTime }} {{ parameters.keysPerNode * validators | length }}
        image: "{{ parameters.generatorImage }}"
      - if: parameters.generator
        run: sh -c 'test -s genesis/genesis.ssz'
        hint: the generator must write genesis.ssz into the folder that is its first argument
      - {in: nodes, copy: ../genesis, to: genesis}
      # This encrypts interop keys as EIP-2335 describes. They are public, so one round of PBKDF2 is enough.
      - if: parameters.keystores
        to: keystores.cjs
        write: |
          const {createCipheriv, createHash, pbkdf2Sync, randomBytes, randomUUID} = require("crypto");
          const fs = require("fs");
          const sha256 = (...parts) => createHash("sha256").update(Buffer.concat(parts)).digest();
          const curveOrder = 0x73eda753299d7d483339d80809a1d80553bda402fffe5bfeffffffff00000001n;
          const password = "netsplit";
          const first = Number(process.argv[2]);
          fs.mkdirSync("keystores");
          fs.writeFileSync("password", password);
          for (let index = first; index < first + {{ parameters.keysPerNode }}; index++) {
            const seed = Buffer.alloc(32);
            seed.writeUInt32LE(index);
            const secret = BigInt("0x" + sha256(seed).reverse().toString("hex")) % curveOrder;
            const salt = randomBytes(32);
            const iv = randomBytes(16);
            const key = pbkdf2Sync(password, salt, 1, 32, "sha256");
            const encrypted = createCipheriv("aes-128-ctr", key.subarray(0, 16), iv).update(secret.toString(16).padStart(64, "0"), "hex");
            const crypto = {
              kdf: {function: "pbkdf2", params: {dklen: 32, c: 1, prf: "hmac-sha256", salt: salt.toString("hex")}, message: ""},
              checksum: {function: "sha256", params: {}, message: sha256(key.subarray(16), encrypted).toString("hex")},
              cipher: {function: "aes-128-ctr", params: {iv: iv.toString("hex")}, message: encrypted.toString("hex")},
            };
            fs.writeFileSync(`keystores/${index}.json`, JSON.stringify({version: 4, uuid: randomUUID(), path: "", crypto}));
          }
      - {if: parameters.keystores, in: nodes, run: "node ../keystores.cjs {{ parameters.keysPerNode * node.index }}"}
  # The node has its own network namespace. Listening on all of its addresses lets its processes and scripts use localhost.
  sidecars:
    - name: geth
      image: "{{ parameters.gethImage }}"
      port: 8551
      version: rpc('web3_clientVersion')
      init: [geth --datadir data/geth --cache 64 init genesis/genesis.json]
      # Without `nolocals`, geth reports success for a transaction that its full pool has refused.
      command: >-
        geth --datadir data/geth --networkid {{ parameters.chainId }} --syncmode full --cache 64 --nodekey nodekey
        --nodiscover --bootnodes= --discovery.dns= --nat none --ipcdisable --authrpc.jwtsecret jwt --txpool.nolocals
        --http --http.addr 0.0.0.0 --http.vhosts * --http.api eth,net,web3,admin,txpool --metrics --metrics.addr 0.0.0.0
    - name: beacon
      port: 9596
      version: get('/eth/v1/node/version', port='beacon').data.version
      # Without `--genesisTime`, `lodestar dev` erases its database at each start. Version 1.5.1 opens its discovery port
      # despite `--discv5 false`, but it has no boot nodes, and so contacts no other node.
      command: >-
        lodestar dev --paramsFile genesis/config.yaml --dataDir data/beacon --genesisTime {{ genesisTime }}
        {% if parameters.generator %} --genesisStateFile genesis/genesis.ssz
        {% else %} --rcConfig genesis/lodestar.json --genesisValidators {{ parameters.keysPerNode * validators | length }} {% endif %}
        --sync.isSingleNode {{ 'true' if nodes | length == 1 else 'false' }}
        --execution.urls http://127.0.0.1:8551 --jwt-secret jwt --logFileLevel error --discv5 false --mdns false
        --listenAddress {{ node.bind }} --subscribeAllSubnets --chain.blsVerifyAllMainThread --attachToGlobalThis
        --rest.address 0.0.0.0 --rest.namespace * --metrics --metrics.address 0.0.0.0
  # The validator client starts last, because it waits for 12 s whenever the beacon node does not answer.
  command: >-
    lodestar validator --network dev --paramsFile genesis/config.yaml --dataDir data/validator --beaconNodes http://127.0.0.1:9596
    {% if parameters.keystores %} --importKeystores keystores --importKeystoresPassword password
    {% else %} --interopIndexes {{ parameters.keysPerNode * node.index }}..{{ parameters.keysPerNode * (node.index + 1) - 1 }} {% endif %}
    --logFileLevel error --suggestedFeeRecipient 0x0000000000000000000000000000000000000001
  # Without discovery, Lodestar never dials a lost peer again.
  reconnect: {afterHeal: true, fromRestarted: true}
  # geth ignores a new address of a known peer, so a peer that is not connected is removed first.
  connect: >-
    [(peer.keys.p2p.public | unhex | keccak256) in (rpc('admin_peers') | map(attribute='id') | list)
    or [rpc('admin_removePeer', 'enode://' ~ peer.keys.p2p.public ~ '@' ~ peer.ip | at(30303)),
    rpc('admin_addPeer', 'enode://' ~ peer.keys.p2p.public ~ '@' ~ peer.ip | at(30303))],
    post('/eth/v1/lodestar/connect_peer?peerId=' ~ peer.identity ~ '&multiaddr=/ip4/' ~ peer.ip ~ '/tcp/9000', port='beacon')]
  # Heights are geth's block numbers, which have no gaps where a slot is skipped.
  height: rpc('eth_blockNumber') | number
  lowestHeight: rpc('eth_getBlockByNumber', 'earliest', false).number | number if parameters.prunes else 1
  finality: "(rpc('eth_getHeaderByNumber', 'finalized') or {'number': 0}).number | number"
  finalityBlocks: 32
  block:
    get: rpc('eth_getBlockByNumber', height | hex, false)
    id: it.hash
    parent: it.parentHash
    state: it.stateRoot
    transactions: it.transactions
    results: rpc('eth_getBlockReceipts', it.hash) | map(attribute='status')
    success: "0x1"
    misbehaviour:
      # A block's time gives the slot of its beacon block.
      evidence: >-
        get('/eth/v2/beacon/blocks/' ~ ((it.timestamp | number - genesisTime) // blockSeconds), port='beacon').data.message.body.proposer_slashings
        + get('/eth/v2/beacon/blocks/' ~ ((it.timestamp | number - genesisTime) // blockSeconds), port='beacon').data.message.body.attester_slashings
      accused: >-
        item.signed_header_1.message.proposer_index if item.signed_header_1 is defined
        else item.attestation_1.attesting_indices | select('in', item.attestation_2.attesting_indices)
      kind: "'two blocks for slot ' ~ item.signed_header_1.message.slot if item.signed_header_1 is defined else 'conflicting attestations'"
      validatorIds: range(parameters.keysPerNode * node.index, parameters.keysPerNode * (node.index + 1)) | list
  identity: get('/eth/v1/node/identity', port='beacon').data.peer_id
  peers: get('/eth/v1/node/peers?state=connected', port='beacon').data | map(attribute='peer_id')
  mempool: rpc('txpool_status').pending | number
  transfers: {ethereum: {chainId: "{{ parameters.chainId }}"}}

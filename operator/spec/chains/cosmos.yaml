# A chain that is built with the Cosmos SDK, set up by its own `init` and `genesis` commands. All keys come from the
# testnet's seed. Settings that are not listed here have the program's defaults.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: cosmos}
spec:
  about: a Cosmos SDK chain, with your own program
  install: put the program on the PATH, or set `chain.parameters.binary` to its path
  hints:
    pool balance is different from: >-
      a pool of `staking` has tokens that no validator of the genesis explains: remove its entry from `app_state.bank.balances`
    distribution module balance does not match: >-
      copy `app_state.distribution.fee_pool` together with that module's entry in `app_state.bank.balances`, or neither
    "genesisValidators[": remove `consensus.validators` from the genesis, because netsplit does not have their keys
    exceeds block max gas: raise `consensus.params.block.max_gas` in the genesis to 200000, which a genesis transaction needs
    cannot unmarshal number into Go value of type string: >-
      the genesis has a number where the SDK expects a string: put the value in quotes, and end a patch's template with `| string`
  parameters:
    binary: {type: string, example: wasmd, about: "the node's program, as a name on the PATH or a path"}
    denom: {type: string, example: stake, about: "the denomination of stakes, transfers and fees"}
    addressPrefix: {type: string, default: "", about: "the prefix of addresses, which by default is read from the genesis and from a node"}
    chainId: {type: string, default: "", about: "the chain's ID, if it is not the testnet's name"}
    genesis: {type: string, default: "", about: "a genesis without validators to start from, usually as {from: FILE}"}
    tokensPerStake: {type: integer, default: 1000000000, about: "the tokens that a validator bonds for each unit of its stake"}
    gas: {type: integer, default: 200000, about: the gas limit of each transfer of the load}
    fee: {type: integer, default: 0, about: "the fee of each transfer of the load, or 0 to find one that the nodes accept"}
    gentxFee: {type: integer, default: 0, about: the fee of each validator's genesis transaction}
    pruning:
      type: string
      default: ""
      values: ["", default, nothing, everything, tight]
      about: which states the node keeps; `tight` keeps the newest 5, and can be combined with snapshots
    retainBlocks: {type: integer, default: 0, about: "the number of blocks that the node keeps, or 0 for all"}
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
    snapshotInterval: {type: integer, default: 0, about: "the number of blocks between two snapshots, or 0 for none"}
    database: {type: string, default: "", about: "the application's database, such as goleveldb or pebbledb"}
    sync:
      type: string
      default: blocks
      values: [blocks, state]
      about: how the node catches up after a `join`; `state` needs another node with `snapshotInterval`
  note: >-
    {% if nodes | map(attribute='parameters.retainBlocks') | max > 0 %}evidence of misbehaviour expires after 10 blocks
    in this testnet, because a node with `retainBlocks` prunes only older blocks{% endif %}
  ports: {peer: [26656/tcp], api: 26657, metrics: 26660, named: {rest: {port: 1317}, grpc: {port: 9090}}}
  quorum: 2/3
  gracePeriod: 30s
  staked: true
  keys: {node: ed25519, validator: ed25519, account: secp256k1}
  files:
    config/node_key.json:
      secret: true
      template: |
        {"priv_key": {"type": "tendermint/PrivKeyEd25519", "value": "{{ node.keys.node.pair | unhex | base64 }}"}}
    config/priv_validator_key.json:
      secret: true
      template: |
        {
          "address": "{{ (node.keys.validator.public | unhex | sha256)[:40] | upper }}",
          "pub_key": {"type": "tendermint/PubKeyEd25519", "value": "{{ node.keys.validator.public | unhex | base64 }}"},
          "priv_key": {"type": "tendermint/PrivKeyEd25519", "value": "{{ node.keys.validator.pair | unhex | base64 }}"}
        }
    data/priv_validator_state.json:
      secret: true
      text: '{"height": "0", "round": 0, "step": 0}'
  setup:
    useGroupProgram: true
    commands:
      # At a later height, the SDK would also reject the signatures of the genesis transactions.
      - if: parameters.genesis and (parameters.genesis | fromjson).initial_height | default(1) | number > 1
        refuse: >-
          the `initial_height` of `chain.parameters.genesis` is above 1, but a testnet must begin at height 1:
          set its `initial_height` to 1
      - if: >-
          parameters.genesis
          and ((((parameters.genesis | fromjson).app_state | default({})).staking | default({})).validators | default([]) or [])
          | selectattr('status', 'eq', 'BOND_STATUS_BONDED') | list
        refuse: >-
          `app_state.staking.validators` of `chain.parameters.genesis` has bonded validators, whose keys netsplit does not have:
          use a genesis from before the chain's start, and copy the state of other modules into it
      # The address of the bonded pool is the same on every chain, apart from its prefix and checksum.
      - if: >-
          parameters.genesis
          and ((((parameters.genesis | fromjson).app_state | default({})).bank | default({})).balances | default([]) or [])
          | selectattr('coins') | map(attribute='address') | join(' ') | split('1fl48vsnmsdzcv85q5d2q4z5ajdha8yu3') | list | length > 1
        refuse: >-
          `app_state.bank.balances` of `chain.parameters.genesis` has the stake of another chain's validators:
          remove the entry of the `bonded_tokens_pool`, whose address contains 1fl48vsnmsdzcv85q5d2q4z5ajdha8yu3
      # A group's own settings may turn on snapshots, too.
      - if: >-
          nodes | selectattr('parameters.sync', 'eq', 'state') | list
          and nodes | selectattr('parameters.snapshotInterval') | list | length < 2
          and not nodes | selectattr('parameters.snapshotInterval') | rejectattr('parameters.sync', 'eq', 'state') | list
          and not nodes | selectattr('customized') | list
        refuse: "a group has `sync: state`, but no other node takes snapshots: give another group the parameter `snapshotInterval`"
      - in: nodes
        run: "{{ parameters.binary }} init {{ node.name }} --home . --chain-id {{ parameters.chainId or testnet }}"
      # The genesis is assembled in the folder `shared`, which no node gets.
      - {copy: "{{ validators[0].name }}/config/genesis.json", to: shared/config/genesis.json}
      # Any module may use the SDK's default denomination, and `init --default-denom` is missing or leaves some out.
      - replace: {file: shared/config/genesis.json, text: '"stake"', by: "{{ parameters.denom | tojson }}"}
      - patch: {file: shared/config/genesis.json, set: {app_state.staking.params.bond_denom: "{{ parameters.denom }}"}}
      - {if: parameters.genesis, write: "{{ parameters.genesis }}", to: shared/config/genesis.json}
      # A node would sleep until a time in the future. The program replaces this one by the present.
      - {if: parameters.genesis, patch: {file: shared/config/genesis.json, add: {genesis_time: "0001-01-01T00:00:00Z"}}}
      # Verdicts count on the declared stakes, so no validator may be left out, or be jailed for downtime.
      - patch:
          file: shared/config/genesis.json
          set:
            chain_id: "{{ parameters.chainId or testnet }}"
            app_state.staking.params.max_validators: "{{ [100, validators | length] | max }}"
            app_state.slashing.params.min_signed_per_window: "0.000000000000000000"
      # A node keeps every block for which evidence is still valid, which by default is for two days.
      - if: nodes | map(attribute='parameters.retainBlocks') | max > 0
        patch:
          file: shared/config/genesis.json
          # Before SDK 0.50, the key is `consensus_params`. Each version ignores the other's.
          add:
            consensus.params.evidence: {max_age_num_blocks: "10", max_age_duration: "1000000000", max_bytes: "1048576"}
            consensus_params.evidence: {max_age_num_blocks: "10", max_age_duration: "1000000000", max_bytes: "1048576"}
      - in: validators
        run: "{{ parameters.binary }} keys import-hex {{ node.name }} {{ node.keys.account.secret }} --home . --keyring-backend test"
      # A program without that command prints its help and succeeds. The account then gets a random key.
      - in: validators
        run: "{{ parameters.binary }} keys show {{ node.name }} --home . --keyring-backend test"
        otherwise: "{{ parameters.binary }} keys add {{ node.name }} --home . --keyring-backend test"
      - {in: validators, copy: keyring-test, to: ../shared/keyring-test}
      # A validator bonds a tenth of its tokens, and keeps the rest for fees and deposits. Some programs have these
      # commands at the top level, and not in the group `genesis`.
      - in: validators
        run: >-
          {{ parameters.binary }} genesis add-genesis-account {{ node.name }}
          {{ 10 * node.stake * parameters.tokensPerStake }}{{ parameters.denom }} --home ../shared --keyring-backend test
        otherwise: >-
          {{ parameters.binary }} add-genesis-account {{ node.name }}
          {{ 10 * node.stake * parameters.tokensPerStake }}{{ parameters.denom }} --home ../shared --keyring-backend test
      # Without a supply, the node adds up the balances itself.
      - patch: {file: shared/config/genesis.json, set: {app_state.bank.supply: []}}
      - {in: validators, copy: ../shared/config/genesis.json, to: config/genesis.json}
      - in: validators
        run: >-
          {{ parameters.binary }} genesis gentx {{ node.name }} {{ node.stake * parameters.tokensPerStake }}{{ parameters.denom }}
          --home . --keyring-backend test --chain-id {{ parameters.chainId or testnet }} --ip {{ node.host }}
          {% if parameters.gentxFee %} --fees {{ parameters.gentxFee }}{{ parameters.denom }} {% endif %}
          {% set staking = (((parameters.genesis or '{}') | fromjson).app_state | default({})).staking | default({}) %}
          {% set least = (staking.params | default({})).min_commission_rate | default(0) %}
          {% if least | float > 0.1 %} --commission-rate {{ least }} --commission-max-rate 1 {% endif %}
        otherwise: >-
          {{ parameters.binary }} gentx {{ node.name }} {{ node.stake * parameters.tokensPerStake }}{{ parameters.denom }}
          --home . --keyring-backend test --chain-id {{ parameters.chainId or testnet }} --ip {{ node.host }}
          {% if parameters.gentxFee %} --fees {{ parameters.gentxFee }}{{ parameters.denom }} {% endif %}
          {% set staking = (((parameters.genesis or '{}') | fromjson).app_state | default({})).staking | default({}) %}
          {% set least = (staking.params | default({})).min_commission_rate | default(0) %}
          {% if least | float > 0.1 %} --commission-rate {{ least }} --commission-max-rate 1 {% endif %}
      - {in: validators, copy: config/gentx, to: ../shared/config/gentx}
      - to: shared/accounts.json
        write: |
          {"app_state": {
            "auth": {"accounts": [{% for one in loadAccounts %}
              {"@type": "/cosmos.auth.v1beta1.BaseAccount", "address": "{{ one.address }}"}{{ ',' if not loop.last }}
            {%- endfor %}]},
            "bank": {"balances": [{% for one in loadAccounts %}
              {"address": "{{ one.address }}", "coins": [{"denom": "{{ parameters.denom }}", "amount": "{{ one.balance }}"}]}{{ ',' if not loop.last }}
            {%- endfor %}]}
          }}
      - if: not parameters.addressPrefix
        bech32: {file: shared/accounts.json, prefixFrom: shared/config/genesis.json, key: app_state.bank.balances.0.address}
      - {merge: shared/accounts.json, to: shared/config/genesis.json}
      - if: parameters.addressPrefix
        run: "{{ parameters.binary }} genesis validate-genesis --home shared"
        otherwise: "{{ parameters.binary }} validate-genesis --home shared"
        hint: >-
          if your chain's addresses do not look like {{ loadAccounts[0].address }}, remove `chain.parameters.addressPrefix`
          from the Testnet
      - run: "{{ parameters.binary }} genesis collect-gentxs --home shared"
        otherwise: "{{ parameters.binary }} collect-gentxs --home shared"
      - {in: nodes, copy: ../shared/config/genesis.json, to: config/genesis.json}
  patches:
    - file: config/config.toml
      set:
        # The node has its own network namespace. Listening on all of its addresses lets `netsplit exec` use localhost.
        rpc.laddr: tcp://0.0.0.0:26657
        p2p.laddr: tcp://0.0.0.0:26656
        p2p.addr_book_strict: false
        p2p.allow_duplicate_ip: true
        p2p.max_num_inbound_peers: "{{ [40, nodes | length] | max }}"
        consensus.timeout_commit: "{{ blockMs }}ms"
        # CometBFT's default timeouts suit links of up to 500 ms. Slower links get the time of a few more messages.
        p2p.dial_timeout: "{{ 3000 + (2 * farthestMs if farthestMs > 500 else 0) }}ms"
        consensus.timeout_propose: "{{ timeouts.proposeMs or 3000 + (4 * farthestMs if farthestMs > 500 else 0) }}ms"
        consensus.timeout_prevote: "{{ timeouts.prevoteMs or 1000 + (2 * farthestMs if farthestMs > 500 else 0) }}ms"
        consensus.timeout_precommit: "{{ timeouts.precommitMs or 1000 + (2 * farthestMs if farthestMs > 500 else 0) }}ms"
        instrumentation.prometheus: true
        # Some programs discard the results by default, from which netsplit reads the state after a block.
        storage.discard_abci_responses: false
      # The mempool type `app` calls a refused transfer a duplicate for this long, and the load has to send it again.
      add: {mempool.check_tx_retry_delay: 1ms}
    - file: config/app.toml
      set:
        minimum-gas-prices: "0{{ parameters.denom }}"
        api.enable: true
        api.address: tcp://0.0.0.0:1317
        grpc.address: 0.0.0.0:9090
    - {if: parameters.pruning, file: config/app.toml, set: {pruning: "{{ parameters.pruning }}"}}
    # The SDK allows no shorter interval.
    - if: parameters.pruning == 'tight'
      file: config/app.toml
      set: {pruning: custom, pruning-keep-recent: "5", pruning-interval: "10"}
    - {if: parameters.retainBlocks, file: config/app.toml, set: {min-retain-blocks: "{{ parameters.retainBlocks }}"}}
    - if: parameters.snapshotInterval
      file: config/app.toml
      set: {state-sync.snapshot-interval: "{{ parameters.snapshotInterval }}"}
    # A joining node asks for a snapshot at least 5 s after it has heard of it, so each one stays for 30 s.
    - if: parameters.snapshotInterval and nodes | selectattr('parameters.sync', 'eq', 'state') | list
      file: config/app.toml
      set: {state-sync.snapshot-keep-recent: "{{ 2 + 30000 // (parameters.snapshotInterval * blockMs) }}"}
    - {if: parameters.database, file: config/app.toml, set: {app-db-backend: "{{ parameters.database }}"}}
  join:
    if: parameters.sync == 'state'
    skipsBlocks: true
    values:
      block: rpc('status').sync_info
    # The chunks of a snapshot are temporary files, which a power loss can track only in the node's folder.
    # CometBFT 0.38 ignores `statesync.temp_dir`.
    env: {TMPDIR: .}
    patches:
      - file: config/config.toml
        set:
          statesync.enable: true
          statesync.trust_height: "{{ values.block.latest_block_height | number }}"
          statesync.trust_hash: "{{ values.block.latest_block_hash }}"
          # The node verifies the snapshot with the first server, and needs at least one more as a witness.
          statesync.rpc_servers: "{{ peer.host | at(26657) }}{% for one in peers %},{{ one.host | at(26657) }}{% endfor %}"
          # CometBFT allows no shorter time.
          statesync.discovery_time: 5s
  # Some programs write their mainnet's seeds into the configuration. Arguments take precedence over that.
  command: >-
    {{ parameters.binary }} start --home . --log_no_color --p2p.pex=false --p2p.seeds=
    --p2p.persistent_peers={% for peer in node.neighbours %}{{ (peer.keys.node.public | unhex | sha256)[:40] }}@{{ peer.host | at(26656) }}{{ ',' if not loop.last }}{% endfor %}
  # `status` reports a block as soon as it is stored, which can be seconds before the application has executed it. Just
  # after a state sync, the application instead has a height for which the node has no block.
  height: >-
    [rpc('abci_info').response.last_block_height | default(0) | number, rpc('status').sync_info.latest_block_height | number] | min
    if parameters.sync == 'state' or node.customized else rpc('abci_info').response.last_block_height | default(0) | number
  # `retainBlocks` excuses no block among the newest ones of that number.
  lowestHeight: >-
    rpc('status').sync_info.earliest_block_height | number if parameters.prunes or parameters.sync == 'state'
    else [rpc('status').sync_info.earliest_block_height | number,
    [rpc('status').sync_info.latest_block_height | number - parameters.retainBlocks + 1, 1] | max] | min
    if parameters.retainBlocks else 1
  block:
    get: rpc('blockchain', minHeight=height | string, maxHeight=height | string).block_metas[0]
    id: it.block_id.hash
    parent: it.header.last_block_id.hash
    count: it.num_txs | number
    transactions: (rpc('block', height=height | string).block.data.txs or []) | map('unbase64') | map('sha256')
    results: (rpc('block_results', height=height | string).txs_results or []) | map(attribute='code', default=0)
    # The hash is written as in the nodes' logs. CometBFT 0.37 and early versions of 0.38 leave it out of the results, and the
    # header has that of the previous block.
    state: >-
      (rpc('block_results', height=height | string).app_hash | default('') or it.header.app_hash | unhex | base64)
      | unbase64 | hex | upper
    misbehaviour:
      # This is the hash of an empty list, so a block without evidence needs no further call.
      evidence: >-
        [] if it.header.evidence_hash == 'E3B0C44298FC1C149AFBF4C8996FB92427AE41E4649B934CA495991B7852B855'
        else rpc('block', height=height | string).block.evidence.evidence
      accused: >-
        item.value.vote_a.validator_address if item.value.vote_a is defined
        else (item.value.ByzantineValidators or []) | map(attribute='address')
      kind: "'double vote at height ' ~ item.value.vote_a.height if item.value.vote_a is defined else 'light client attack'"
      validatorIds: (node.keys.validator.public | unhex | sha256)[:40] | upper
  identity: rpc('status').node_info.id
  expectedIdentity: (node.keys.node.public | unhex | sha256)[:40]
  peers: rpc('net_info').peers | map(attribute='node_info.id')
  version: rpc('abci_info').response.version | default('unknown')
  # A mempool of the type `app` always reports a size of 0. Unlike an empty one, it has no list of transactions.
  mempool: rpc('num_unconfirmed_txs').total | number or (none if rpc('unconfirmed_txs', limit='1').txs is none else 0)
  # One call lists at most 100 validators.
  votingPower: >-
    rpc('status').validator_info.voting_power | number if peer.index == node.index
    else none if validators | length > 100
    else rpc('validators', per_page='100').validators | selectattr('address', 'eq', (peer.keys.validator.public | unhex | sha256)[:40] | upper)
    | map(attribute='voting_power') | map('number') | sum
  transfers:
    cosmos:
      chainId: "{{ parameters.chainId or testnet }}"
      addressPrefix: "{{ parameters.addressPrefix }}"
      denom: "{{ parameters.denom }}"
      gas: "{{ parameters.gas }}"
      fee: "{{ parameters.fee or 'auto' }}"
  background:
    queries: {call: "get('/cosmos/bank/v1beta1/balances/' ~ address, port='rest')", every: 20ms}
    simulations: {call: "post('/cosmos/tx/v1beta1/simulate', {'tx_bytes': transaction}, port='rest')", every: 50ms}
  vary:
    parameters: {pruning: [tight], retainBlocks: [20], snapshotInterval: [10], database: [pebbledb]}
    archive: {retainBlocks: 0, snapshotInterval: 10}
    joiner: {sync: [state, blocks]}
  checks:
    # A node can follow the chain without signing. Commits can leave out a small or distant validator, so a vote that another
    # node has received counts too. Over slow links or several hops, a vote can arrive after the next block, and only its signer
    # keeps it. That record counts only for a validator with less than a tenth of the stake, because a larger one soon proposes.
    voting:
      about: each validator signs again
      if: node.role == 'validator'
      partOfRecovery: true
      askPeers: true
      withinBlocks: 30
      # The first of the three lists exempts a validator that is jailed.
      holds: >-
        rpc('status').sync_info.latest_block_height | number > height + 1 and (
        (peer.keys.validator.public | unhex | sha256)[:40] | upper in
        ([rpc('status').validator_info] | selectattr('voting_power', 'eq', '0') | map(attribute='address') | list)
        + (rpc('blockchain', minHeight=(height + 1) | string).block_metas | map(attribute='header.proposer_address') | list)
        + (rpc('commit', height=(rpc('status').sync_info.latest_block_height | number - 1) | string).signed_header.commit.signatures
        | map(attribute='validator_address') | list)
        or ':' ~ ((peer.keys.validator.public | unhex | sha256)[:40] | upper)[:12] in
        (rpc('consensus_state').round_state.height_vote_set if node.index != peer.index
        else rpc('dump_consensus_state').round_state.last_commit if 10 * peer.stake < validators | sum(attribute='stake')
        and (2 * farthestMs + 300 > blockMs or peer.neighbours | length < nodes | length - 1) else []) | tojson)
    # A node keeps the states since its last snapshot, so rare snapshots delay this for too long.
    pruning:
      about: old states are still removed
      if: parameters.pruning in ['tight', 'everything'] and parameters.snapshotInterval in [0, 5, 10, 20]
      eachBlock: true
      withinBlocks: 100
      holds: >-
        'failed to load state at height' in rpc('abci_query', path='/cosmos.bank.v1beta1.Query/Params', height=height | string).response.log
    transactions:
      about: a final transaction is found by its hash
      eachBlock: true
      holds: >-
        not rpc('block', height=height | string).block.data.txs
        or rpc('tx_search', query="tx.hash='" ~ (rpc('block', height=height | string).block.data.txs | last | unbase64 | sha256) ~ "'").total_count
        | number > 0

# CometBFT 0.38 or newer, with its built-in key-value store. Settings that are not listed here have CometBFT's defaults.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: cometbft}
spec:
  about: CometBFT with its key-value store; keys and genesis from the seed
  install: set NETSPLIT_COMETBFT to the program or put it on the PATH; in netsplit's repository `make cometbft` builds it, with Go
  parameters:
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
  ports: {peer: [26600/tcp], api: 26601, metrics: 26602}
  quorum: 2/3
  gracePeriod: 30s
  keys: {node: ed25519, validator: ed25519}
  # An inherited CMTHOME would override any argument.
  env: {CMTHOME: .}
  files:
    # This file must not change by a single byte, because CometBFT 1 compares its hash with the one in a node's data.
    config/genesis.json: |
      {
        "app_hash": "",
        "chain_id": "{{ testnet }}",
        "consensus_params": {
          "block": {
            "max_bytes": "2097152",
            "max_gas": "-1"
          },
          "evidence": {
            "max_age_duration": "172800000000000",
            "max_age_num_blocks": "100000",
            "max_bytes": "1048576"
          },
          "validator": {
            "pub_key_types": [
              "ed25519"
            ]
          }
        },
        "genesis_time": "2024-01-01T00:00:00Z",
        "initial_height": "1",
        "validators": [
          {%- for one in validators %}
          {
            "address": "{{ (one.keys.validator.public | unhex | sha256)[:40] | upper }}",
            "name": "{{ one.name }}",
            "power": "1",
            "pub_key": {
              "type": "tendermint/PubKeyEd25519",
              "value": "{{ one.keys.validator.public | unhex | base64 }}"
            }
          }{{ ',' if not loop.last }}
          {%- endfor %}
        ]
      }
    config/config.toml: |
      {#- Its own timeouts suit links of up to 500 ms. On longer ones they get the time of some messages more. -#}
      {%- set far = farthestMs if farthestMs > 500 else 0 -%}
      proxy_app = "persistent_kvstore"
      moniker = "{{ node.name }}"

      [rpc]
      laddr = "tcp://{{ node.bind | at(26601) }}"
      max_request_batch_size = 100

      [p2p]
      laddr = "tcp://{{ node.bind | at(26600) }}"
      persistent_peers = "{% for peer in node.neighbours %}{{ (peer.keys.node.public | unhex | sha256)[:40] }}@{{ peer.host | at(26600) }}{{ ',' if not loop.last }}{% endfor %}"
      max_num_inbound_peers = {{ [40, node.neighbours | length] | max }}
      addr_book_strict = false
      dial_timeout = "{{ 3000 + 2 * far }}ms"
      allow_duplicate_ip = true
      pex = false

      [mempool]
      size = 50000
      cache_size = 100000

      [consensus]
      timeout_propose = "{{ timeouts.proposeMs or 3000 + 4 * far }}ms"
      timeout_prevote = "{{ timeouts.prevoteMs or 1000 + 2 * far }}ms"
      timeout_precommit = "{{ timeouts.precommitMs or 1000 + 2 * far }}ms"
      timeout_commit = "{{ blockMs }}ms"

      [instrumentation]
      prometheus = true
      prometheus_listen_addr = "{{ node.bind | at(26602) }}"
    config/node_key.json:
      secret: true
      template: |
        {"priv_key": {"type": "tendermint/PrivKeyEd25519", "value": "{{ node.keys.node.pair | unhex | base64 }}"}}
    # A full node gets a key that the genesis does not name: otherwise CometBFT would make a random one.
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
  command: cometbft start
  height: rpc('status').sync_info.latest_block_height | number
  lowestHeight: rpc('status').sync_info.earliest_block_height | number if parameters.prunes else 1
  block:
    get: rpc('blockchain', minHeight=height | string, maxHeight=height | string).block_metas[0]
    id: it.block_id.hash
    parent: it.header.last_block_id.hash
    count: it.num_txs | number
    transactions: (rpc('block', height=height | string).block.data.txs or []) | map('unbase64') | map('sha256')
    # Early versions of 0.38 leave the hash out of the results. The header has the hash of the previous block's state.
    state: rpc('block_results', height=height | string).app_hash or it.header.app_hash or 'genesis'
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
  version: rpc('status').node_info.version
  mempool: rpc('num_unconfirmed_txs').total | number
  # The key-value store accepts the same transaction again.
  replayProtection: false
  send: rpc('broadcast_tx_sync', tx=('account-' ~ account ~ '=' ~ unique) | base64).hash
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
        else rpc('dump_consensus_state').round_state.last_commit if validators | length > 10
        and (2 * farthestMs + 300 > blockMs or peer.neighbours | length < nodes | length - 1) else []) | tojson)

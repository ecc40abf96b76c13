# geth with netsplit's Ethereum genesis and signed load, but without a beacon node. engine.py feeds each geth the blocks
# of the first node, so that node must be the only validator.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: geth}
spec:
  install: run `make ethereum` in a clone of netsplit's repository
  parameters:
    gloasEpoch: {type: integer, default: 0, about: "the epoch of the Amsterdam fork, or 0 for none"}
  ports: {peer: [9000/tcp, 30303/tcp], api: 8545}
  quorum: 1/2
  start: {within: "{{ 6 + 2 * (nodes | length) }}s"}
  gracePeriod: 1m
  keys: {execution: secp256k1, jwt: secp256k1}
  files:
    engine.py: {from: engine.py}
    jwt: {template: "{{ node.keys.jwt.secret }}", secret: true}
    execution.key: {template: "{{ node.keys.execution.secret }}", secret: true}
    geth.toml: |
      [Eth]
      SyncMode = "full"
      [Node.P2P]
      StaticNodes = [{% for peer in node.neighbours %}
        "enode://{{ peer.keys.execution.public }}@{{ peer.host | at(30303) }}",{% endfor %}
      ]
  setup:
    commands:
      - ethereumGenesis:
          chainId: 1337
          preset: minimal
          forks: {fulu: 0, gloas: "{{ parameters.gloasEpoch or 'never' }}"}
  sidecars:
    - name: execution
      port: 8551
      version: rpc('web3_clientVersion')
      init: [geth --datadir data/geth --cache 64 init genesis/genesis.json]
      # Without `nolocals`, geth reports success for a transaction that its full pool has refused.
      command: >-
        geth --config geth.toml --datadir data/geth --networkid 1337 --cache 64 --nodekey execution.key
        --nodiscover --bootnodes= --discovery.dns= --nat none --ipcdisable --authrpc.jwtsecret jwt --txpool.nolocals
        --http --http.addr 0.0.0.0 --http.vhosts * --http.api eth,net,web3,txpool
  command: >-
    python3 engine.py --slot-seconds {{ blockSeconds }} --bind {{ node.bind }} --port 9000
    {% if node.index > 0 %} --leader {{ nodes[0].host | at(9000) }} {% endif %}
  height: rpc('eth_blockNumber') | number
  block:
    get: rpc('eth_getBlockByNumber', height | hex, false)
    id: it.hash
    parent: it.parentHash
    state: it.stateRoot
    transactions: it.transactions
    results: rpc('eth_getBlockReceipts', it.hash) | map(attribute='status')
    success: "0x1"
  mempool: rpc('txpool_status').pending | number
  transfers: {ethereum: {chainId: 1337}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: geth}
spec:
  chain: {name: geth}
  blockTime: 1s
  nodes: [{name: leader}, {name: follower, role: full}]
  load: {transfersPerSecond: 5, accounts: 40, mix: {transfers: 5, calls: 2, accounts: 2, failures: 1}}

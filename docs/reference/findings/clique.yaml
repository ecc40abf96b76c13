# geth 1.13 with clique, a proof-of-authority consensus in which validators sign blocks in turn. Later versions do not support it.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: clique}
spec:
  about: geth 1.13 with clique, for Ethereum's family; whole seconds a block
  install: build it with `CGO_ENABLED=0 go install -ldflags -checklinkname=0 github.com/ethereum/go-ethereum/cmd/geth@v1.13.15`
  ports: {peer: [26600/tcp], api: 26601}
  # Each signer of a cut-off minority can still sign one block.
  finality: {depth: 4, perValidator: 50%}
  quorum: 1/2
  gracePeriod: 30s
  # After a crash, geth rewinds to the last block whose state it has written to disk. It writes a state only after it has
  # spent an hour on executing blocks. The bound assumes 1 ms for each block.
  losesRecentBlocks: true
  maxLostBlocks: 3600000
  keys: {key: secp256k1}
  files:
    key: {template: "{{ node.key.secret }}", secret: true}
    password: t
    genesis.json: |
      {"config": {"chainId": 4242, "homesteadBlock": 0, "eip150Block": 0, "eip155Block": 0, "eip158Block": 0, "byzantiumBlock": 0,
                  "clique": {"period": {{ blockSeconds }}, "epoch": 30000}},
       "difficulty": "1", "gasLimit": "30000000",
       "extraData": "0x{{ '00' * 32 }}{{ validators | map(attribute='key.eth') | sort | join }}{{ '00' * 65 }}",
       "alloc": { {% for one in validators %}"{{ one.key.eth }}": {"balance": "0xffffffffffffffffff"}{{ ',' if not loop.last }}{% endfor %} }}
  init:
    - geth init --datadir data genesis.json
    - geth account import --datadir data --lightkdf --password password key
  command: >-
    geth --datadir data --networkid 4242 --syncmode full --cache 64 --port 26600 --nodekey key --nodiscover --nat none --bootnodes=
    --discovery.dns= --ipcdisable --http --http.addr {{ node.bind }} --http.port 26601 --http.api eth,admin,web3
    --miner.etherbase 0x{{ node.key.eth }} --unlock 0x{{ node.key.eth }} --password password --allow-insecure-unlock
    {{ '--mine' if node.role == 'validator' }}
  # geth exits at startup if the name of a static peer does not resolve yet.
  # It ignores a new address of a known peer, so the peer is removed first. A working connection is left alone, because
  # geth dials a peer at most once in 35 s. Only a restarted node is free of that limit, so it is the one to dial.
  # The port is not compared, because that of an inbound connection is random.
  reconnect: {fromRestarted: true}
  connect: >-
    rpc('admin_peers') | selectattr('network.remoteAddress', 'startingwith', peer.ip | at(26600) | replace(':26600', ':')) | list
    or [rpc('admin_removePeer', 'enode://' ~ peer.key.public ~ '@' ~ peer.ip | at(26600)),
    rpc('admin_addPeer', 'enode://' ~ peer.key.public ~ '@' ~ peer.ip | at(26600))]
  height: rpc('eth_blockNumber') | number
  lowestHeight: 1
  block:
    get: rpc('eth_getBlockByNumber', height | hex, false)
    id: it.hash
    parent: it.parentHash
    transactions: it.transactions
    state: it.stateRoot
  identity: rpc('admin_nodeInfo').id
  expectedIdentity: node.key.public | unhex | keccak256
  peers: rpc('admin_peers') | map(attribute='id')
  version: rpc('web3_clientVersion')
  send: "rpc('eth_sendTransaction', {'from': '0x' ~ node.key.eth, 'to': '0x' ~ validators[0].key.eth, 'value': '0x1'})"
  senders: node.role == 'validator'
  signed: true

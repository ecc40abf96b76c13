# btcd in its own private mode, simnet, in which it keeps its blocks across restarts. It was tested with btcd 0.26.2.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: btcd-simnet}
spec:
  about: btcd in simnet; can restart, but cannot join bitcoind
  install: install it with `go install github.com/btcsuite/btcd@v0.26.2`
  auth: "t:t"
  tls: {certificate: rpc.cert, key: rpc.key}
  ports: {peer: [18555/tcp], api: 18556}
  gracePeriod: 30s
  finality: {depth: 12}
  # The node writes its block index to disk every five minutes. The bound is that time at the shortest `blockTime`, 10ms.
  losesRecentBlocks: true
  maxLostBlocks: 30000
  # btcd always creates .btcd in the home folder that /etc/passwd names. It uses HOME only for a user ID that is not listed there.
  env: {NETSPLIT_ISOLATE_HOME: "1"}
  user: 61000
  # In simnet, btcd does not search for peers.
  command: >-
    btcd --simnet --datadir=data --logdir=logs --nodnsseed --noonion --nobanning
    --listen={{ node.bind | at(18555) }} --rpclisten={{ node.bind | at(18556) }}
    --rpccert=rpc.cert --rpckey=rpc.key --rpcuser=t --rpcpass=t --rpcmaxclients=100
    --trickleinterval=100ms --miningaddr=SMJ2EsMn4iEfrGr1c7hW9KnykTxwffDZkM --uacomment={{ node.name }}
  connect: >-
    (peer.ip | at(peer.ports.peer[0])) in (rpc('getpeerinfo') | map(attribute='addr') | list)
    or rpc('node', 'connect', peer.ip | at(peer.ports.peer[0]), 'perm')
  produce: rpc('generate', 1)
  height: rpc('getblockcount')
  lowestHeight: 1
  block:
    get: rpc('getblock', rpc('getblockhash', height), 1)
    id: it.hash
    parent: it.previousblockhash
    transactions: it.tx[1:]
  # A peer's name is the comment in its user agent.
  peers: rpc('getpeerinfo') | map(attribute='subver') | select | map('split', '(') | map('last') | map('split', ')') | map('first')
  mempool: rpc('getmempoolinfo').size
  version: rpc('getinfo').version

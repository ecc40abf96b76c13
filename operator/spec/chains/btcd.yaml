# btcd in its private mode, regtest. It was tested with btcd 0.26.2. A group can run it beside the chain `bitcoin`.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: btcd}
spec:
  about: btcd in regtest; mines on demand, and has no wallet
  install: install it with `go install github.com/btcsuite/btcd@v0.26.2`
  auth: "t:t"
  tls: {certificate: rpc.cert, key: rpc.key}
  ports: {peer: [18444/tcp], api: 18443}
  gracePeriod: 30s
  finality: {depth: 12}
  # btcd always creates .btcd in the home folder that /etc/passwd names. It uses HOME only for a user ID that is not listed there.
  env: {NETSPLIT_ISOLATE_HOME: "1"}
  user: 61000
  unsupported:
    faults:
      kill: btcd deletes its regtest blocks at each start
      restart: btcd deletes its regtest blocks at each start
      leave: btcd deletes its regtest blocks at each start
      upgrade: btcd deletes its regtest blocks at each start
  # Only --connect turns the search for peers off. It names a closed port, because btcd exits if a peer's name does not resolve yet.
  command: >-
    btcd --regtest --datadir=data --logdir=logs --nodnsseed --noonion --nobanning --connect=127.0.0.1:1
    --listen={{ node.bind | at(18444) }} --rpclisten={{ node.bind | at(18443) }}
    --rpccert=rpc.cert --rpckey=rpc.key --rpcuser=t --rpcpass=t --rpcmaxclients=100
    --trickleinterval=100ms --miningaddr=mfcGAzvis9JQAb6avB6WBGiGrgWzLxuGaC --uacomment={{ node.name }}
  # A btcd that is still syncing ignores requests for headers, and one that has asked it waits for three minutes. A node that can
  # sync from another implementation therefore does that first, including the 150 blocks with which `bitcoin` begins. Until then,
  # `getblockhash` fails and netsplit tries again.
  connect: >-
    (peer.ip | at(peer.ports.peer[0])) in (rpc('getpeerinfo') | map(attribute='addr') | list)
    or [peer.chain == node.chain and node.dials | rejectattr('chain', 'eq', node.chain) | list
    and rpc('getblockhash', (rpc('getpeerinfo') | map(attribute='startingheight') | list + [150 if nodes[0].chain == 'bitcoin' else 1]) | max),
    rpc('node', 'connect', peer.ip | at(peer.ports.peer[0]), 'perm')]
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

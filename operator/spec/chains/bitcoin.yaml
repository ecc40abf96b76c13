# bitcoind in its private mode, regtest. It was tested with Bitcoin Knots 29.4, and not with Bitcoin Core.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: bitcoin}
spec:
  about: bitcoind in regtest; mines on demand
  install: install Bitcoin Core or Bitcoin Knots, or set NETSPLIT_BITCOIND to the path of bitcoind
  parameters:
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
  auth: "t:t"
  ports: {peer: [18444/tcp], api: 18443}
  gracePeriod: 30s
  finality: {depth: 12}
  # The node writes its block index to disk once an hour, so it loses the whole chain of a younger testnet.
  # The bound is an hour of blocks at the shortest `blockTime`, 10ms, plus those of `prepare`.
  losesRecentBlocks: true
  maxLostBlocks: 360150
  # Bitcoin Core 32 accepts 16 connections by default, which the load alone would use. Older releases refuse the
  # option as an argument, and ignore it in this file.
  files:
    data/bitcoin.conf: {text: "rpcmaxconnections=128\n"}
  # Without -whitelist, a transaction takes seconds to spread. By default, btcd does not speak the v2 transport.
  command: >-
    bitcoind -regtest -datadir=data -printtoconsole -listen=1 -bind={{ node.bind | at(18444) }} -v2transport=0
    -dnsseed=0 -fixedseeds=0 -discover=0 -natpmp=0 -listenonion=0
    -rpcbind={{ node.bind | at(18443) }} -rpcallowip=0.0.0.0/0 -rpcallowip=::/0 -rpcuser=t -rpcpassword=t
    -rpcworkqueue=256 -fallbackfee=0.0001 -keypool=10 -wallet=w
    -whitelist=noban@0.0.0.0/0 -whitelist=noban@::/0 -uacomment={{ node.name }}
    {% for peer in node.dials %} -connect={{ peer.host | at(peer.ports.peer[0]) }} {% else %} -connect=0 {% endfor %}
  afterStart: rpc('listwallets') or rpc('createwallet', 'w')
  # -connect is too slow after a restart. It is still needed to restore a connection that a partition has broken.
  connect: rpc('addnode', peer.ip | at(peer.ports.peer[0]), 'onetry')
  # A miner's coins can be spent after 100 blocks.
  prepare: rpc('generatetoaddress', 150, rpc('getnewaddress'))
  produce: rpc('generatetoaddress', 1, rpc('getnewaddress'))
  height: rpc('getblockcount')
  lowestHeight: rpc('getblockchaininfo').pruneheight | default(1) if parameters.prunes else 1
  block:
    get: rpc('getblock', rpc('getblockhash', height), 1)
    id: it.hash
    parent: it.previousblockhash
    transactions: it.tx[1:]
  # A peer's name is the comment in its user agent.
  peers: rpc('getpeerinfo') | map(attribute='subver') | select | map('split', '(') | map('last') | map('split', ')') | map('first')
  mempool: rpc('getmempoolinfo').size
  version: rpc('getnetworkinfo').subversion | replace('(' ~ node.name ~ ')', '')
  send: rpc('sendtoaddress', rpc('getnewaddress'), 0.01)
  # Only the node that has run `prepare` has coins.
  senders: node.name == (nodes | selectattr('chain', 'eq', node.chain) | first).name
  signed: true

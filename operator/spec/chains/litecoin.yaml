# Litecoin Core in its private mode, regtest. Other nodes of the Bitcoin family accept the same calls.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: litecoin}
spec:
  about: litecoind in regtest, for Bitcoin's family; mines on demand
  install: install it with `apt-get install litecoind`
  parameters:
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
  auth: "t:t"
  gracePeriod: 30s
  finality: {depth: 12}
  # The node writes its block index to disk once an hour, so it loses the whole chain of a younger testnet.
  # The bound is an hour of blocks at the shortest `blockTime`, 10ms, plus those of `prepare`.
  losesRecentBlocks: true
  maxLostBlocks: 360150
  # Without -vbparams it mines no block above 431; without -whitelist a transaction takes 10 s to spread.
  command: >-
    litecoind -regtest -datadir=data -printtoconsole -listen=1 -port=26600 -dnsseed=0 -discover=0 -upnp=0 -listenonion=0
    -rpcport=26601 -rpcbind={{ node.bind | at(26601) }} -rpcallowip=0.0.0.0/0 -rpcallowip=::/0 -rpcuser=t -rpcpassword=t
    -rpcworkqueue=256 -fallbackfee=0.0001 -keypool=10 -wallet=w -vbparams=mweb:0:0
    -whitelist=noban@0.0.0.0/0 -whitelist=noban@::/0 -uacomment={{ node.name }}
    {% for peer in node.dials %} -connect={{ peer.host | at(26600) }} {% else %} -connect=0 {% endfor %}
  afterStart: rpc('listwallets') or rpc('createwallet', 'w')
  # -connect waits up to 5 s after each entry of its list, which is too slow after a restart. It is still needed to
  # restore a connection that a partition has broken.
  connect: rpc('addnode', peer.ip | at(26600), 'onetry')
  # A miner's coins can be spent after 100 blocks.
  prepare: rpc('generatetoaddress', 150, rpc('getnewaddress'))
  produce: rpc('generatetoaddress', 1, rpc('getnewaddress'))
  height: rpc('getblockcount')
  lowestHeight: rpc('getblockchaininfo').pruneheight | default(1) if parameters.prunes else 1
  block:
    get: rpc('getblock', rpc('getblockhash', height))
    id: it.hash
    parent: it.previousblockhash
    transactions: it.tx[1:]
  identity: rpc('getnetworkinfo').subversion
  peers: rpc('getpeerinfo') | map(attribute='subver')
  version: rpc('getnetworkinfo').version
  mempool: rpc('getmempoolinfo').size
  send: rpc('sendtoaddress', rpc('getnewaddress'), 0.01)
  senders: node.index == 0
  signed: true

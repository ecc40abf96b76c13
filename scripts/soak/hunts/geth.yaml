# Two nodes, because a node that has crashed needs a peer to fetch its blocks from.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: geth}
spec:
  chain: {name: ethereum, parameters: {startWithin: 40s, waitForPeers: false}}
  blockTime: 1s
  nodes: [{name: n, count: 2}]
  load: {transfersPerSecond: 2, accounts: 20}

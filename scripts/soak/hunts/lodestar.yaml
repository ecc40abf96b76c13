# Two nodes whose validator clients read keystore files.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: lodestar}
spec:
  chain: {name: ethereum, parameters: {startWithin: 40s, waitForPeers: false, keystores: true}}
  blockTime: 1s
  nodes: [{name: n, count: 2}]
  load: {transfersPerSecond: 2, accounts: 20}

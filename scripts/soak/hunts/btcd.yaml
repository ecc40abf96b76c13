# Three miners, so that each has a second peer to fetch blocks from.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: btcd}
spec:
  chain: {name: btcd-simnet}
  blockTime: 500ms
  nodes: [{name: miner, count: 3}]

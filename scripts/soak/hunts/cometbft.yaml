# Four validators, which is the smallest set that survives the loss of one.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: cometbft}
spec:
  chain: {name: cometbft}
  blockTime: 500ms
  consensus: {bft: {timeouts: {propose: 1s}}}
  nodes: [{name: v, count: 4}]
  load: {transfersPerSecond: 5}

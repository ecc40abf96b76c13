# After a failed write, CometBFT stops its consensus, but its process keeps running.
#
#   export NETSPLIT_COMETBFT=$(scripts/go-node.sh cometbft 0.40.1)
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: halts}
spec:
  chain: {name: cometbft}
  blockTime: 500ms
  nodes: [{name: validator}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: halts}
spec:
  testnet: halts
  faults: [{at: 1s, for: 3s, disk: [validator], full: true}]
  expect: [{recover: {within: 15s}}]

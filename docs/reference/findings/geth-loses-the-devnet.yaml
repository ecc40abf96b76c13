# A devnet loses its final blocks, and stops for good, if all of its geth processes are killed.
#
#   export NETSPLIT_GETH=$(scripts/go-node.sh geth 1.17.12)    # Prysm must be built with `-tags minimal`
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: all-killed}
spec:
  chain: {name: ethereum-devnet, parameters: {preset: minimal, keysPerStake: 8, fuluEpoch: 1, slasher: false}}
  blockTime: 2s
  nodes: [{name: v}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: kill-all}
spec:
  testnet: all-killed
  # By then, geth has moved final blocks to its freezer.
  faults: [{at: 60s, for: 2s, kill: [v]}]
  expect: [{recover: {within: 90s}}, {agreement: {}}]

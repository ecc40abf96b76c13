# A node that crashes just after a commit never finds the transactions of that block by their hashes.
#
# CometBFT indexes a block's transactions after it has committed the block, and does not repeat that after a crash in between.
# Without netsplit, let strace kill the node when it writes to its index.
#
#   make wasmd    # prints the program, which has to be on the PATH
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: unindexed}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes:
    - {name: v}
  load: {transfersPerSecond: 20, accounts: 40}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash-before-index}
spec:
  testnet: unindexed
  faults:
    - {height: 10, for: 1s, kill: [v], before: {call: write, path: "data/tx_index.db/*.log"}}
  expect: [{recover: {within: 30s}}, {check: {name: transactions}}]

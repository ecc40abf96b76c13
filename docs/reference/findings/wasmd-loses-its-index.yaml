# A node that crashes just after a commit never finds the transactions of that block by their hashes.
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

# A node that crashes while it creates a database does not start again.
#
#   make wasmd    # prints the program, which has to be on the PATH
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: fresh}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes: [{name: v}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash-in-first-start}
spec:
  testnet: fresh
  faults:
    - name: crash
      at: 0s
      for: 1s
      kill: [v]
      before: {call: sync, path: "data/state.db/MANIFEST-*", phase: first-start}
  expect: [{recover: {within: 15s, after: crash}}]

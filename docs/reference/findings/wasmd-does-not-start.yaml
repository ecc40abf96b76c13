# A node that crashes just after it has restored a snapshot does not start again.
#
# At the end of a state sync, CometBFT saves its state before it saves a commit in its block store (node/setup.go). After a
# crash in between, each start panics with `state (10) and store (0) height mismatch` (NodeExited), until you remove the node's
# data. The upstream issue is closed, but CometBFT 0.38.27 and 0.39.0 still have the bug.
#
# wasmd-cannot-sync-again.yaml has an earlier crash in the same sequence, and says how to repeat both without netsplit.
#
#   make wasmd    # prints the program, which has to be on the PATH
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: restored}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes:
    - {name: v, chain: {parameters: {snapshotInterval: 10}}}
    - {name: late, role: full, chain: {parameters: {sync: state}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash-after-restore}
spec:
  testnet: restored
  faults:
    # The node joins without its data, and is killed before its first write to the block store.
    - name: crash
      height: 12
      for: 1s
      kill: [late]
      before: {call: write, path: "data/blockstore.db/*.log", phase: join}
  expect: [{recover: {within: 15s, after: crash}}]

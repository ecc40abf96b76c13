# A node that crashes while it creates a database does not start again.
#
# goleveldb writes a new database's MANIFEST before the file CURRENT, which points to it. After a crash in between, it takes the
# folder for a damaged database, and each start fails with `database entry point either missing or corrupted` (NodeExited). Only
# a node without data is affected, so no block is lost. CometBFT's own databases have the same bug.
#
# Without netsplit, let strace kill the first start:
#
#   strace -f -e inject=fsync:signal=KILL -P "$PWD/home/data/application.db/MANIFEST-000000" wasmd start --home "$PWD/home"
#
# To build the affected release:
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

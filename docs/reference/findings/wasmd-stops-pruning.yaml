# A node that takes snapshots removes no old state after it has joined by state sync.
#
# Such a node prunes only up to the first snapshot that it has not taken (pruning/manager.go in the SDK's store, 1.1.2 and
# 2.0.0). It counts from height 0, so after a state sync it waits for a snapshot that it will never take. It logs nothing, and
# its database keeps growing. No crash is needed. A node that joins by block sync is not affected.
#
#   make wasmd    # prints the program, which has to be on the PATH
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: unpruned}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes:
    - {name: v, chain: {parameters: {pruning: tight, snapshotInterval: 10}}}
    - {name: late, role: full, chain: {parameters: {pruning: tight, snapshotInterval: 10, sync: state}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: join}
spec:
  testnet: unpruned
  faults: [{height: 25, for: 1s, join: [late]}]
  expect: [{recover: {within: 1m}}, {check: {name: pruning}}]

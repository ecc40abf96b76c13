# A member of etcd 3.5.5 that crashes in a defragmentation applies some writes twice (etcd-io/etcd#14685).
#
# A defragmentation first commits the member's pending writes, but does not record that they have been applied. After a crash,
# the member applies them again, and its revisions no longer match those of the other members (Fork). This file kills it just
# before it creates the new database file. The bug is fixed in 3.5.6, and 3.4.23 does not show it.
#
#   export NETSPLIT_ETCD=$(scripts/go-node.sh etcd 3.5.5)
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd}
spec:
  chain: {name: etcd}
  blockTime: 200ms
  nodes: [{name: member, count: 3}]
  load: {transfersPerSecond: 500}
  background: [{name: defragmentation, every: 1s}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash-in-defragmentation}
spec:
  testnet: etcd
  faults:
    - name: crash
      at: 2s
      for: 1s
      kill: [member-0]
      before: {call: create, path: "data/db/member/snap/db.tmp.*"}
  expect: [{agreement: {}}, {recover: {within: 15s}}]

# A single etcd member before 3.4.21 or 3.5.5 acknowledges a write before it has synced it (etcd-io/etcd#14370).
#
# A run fails with TransactionLost, or with Fork if netsplit has read a revision that later has a different value. A kill does
# not show the bug. The power has to fail during a sync, which is brief on a fast disk, so the bug is hard to repeat without
# netsplit. netsplit widens that window by blocking syncs for 100 ms.
#
#   micromamba create -y -p ./old-etcd -c conda-forge etcd=3.4.16
#   export NETSPLIT_ETCD=$PWD/old-etcd/bin/etcd
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd}
spec:
  chain: {name: etcd}
  blockTime: 200ms
  nodes: [{name: member}]
  load: {transfersPerSecond: 50}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: loses-a-write}
spec:
  testnet: etcd
  faults: [{at: 1s, for: 1s, powerOff: [member]}]
  expect: [{recover: {within: 30s}}, {durability: {}}]

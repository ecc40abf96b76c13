# Members of etcd 3.5.0 to 3.5.2 can differ for good after a kill under load (etcd-io/etcd#13766).
#
# A member records that it has applied a write before it applies the write. If it is killed between the two steps, its data
# differs from that of the other members (Fork). Few kills hit that moment, so this file may pass. The search `etcd-3.5.2` of
# scripts/soak/explore.sh keeps trying for half an hour.
#
#   export NETSPLIT_ETCD=$(scripts/go-node.sh etcd 3.5.2)
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd}
spec:
  chain: {name: etcd}
  blockTime: 200ms
  nodes: [{name: member, count: 3}]
  load: {transfersPerSecond: 2000}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: diverges}
spec:
  testnet: etcd
  faults: [{at: 1s, for: 1s, every: 3s, repeat: 30, kill: [member-0, member-2]}]
  expect: [{agreement: {}}]

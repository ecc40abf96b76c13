# A single etcd member before 3.4.21 or 3.5.5 acknowledges a write before it has synced it (etcd-io/etcd#14370).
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

# A slow link and a split of the built-in chain. The blocks are slow, because the guest's processors are emulated.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: links}
spec:
  blockTime: 2s
  nodes: [{name: v, count: 4}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: links}
spec:
  testnet: links
  settle: 0s
  faults:
    - {name: slow, at: 1s, for: 8s, link: {from: [v-0], to: [v-1], latency: 300ms}}
    - {name: split, after: slow, for: 16s, partition: [[v-0, v-1], [v-2, v-3]]}
  expect:
    - stall: {within: 5s, after: split}
    - recover: {within: 1m, after: split}
    - agreement: {}

# Four signers of geth 1.13 start together. At times they stop for good at block 2, and the testnet is never up.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: clique}
spec:
  chain: {name: clique}
  blockTime: 1s
  nodes: [{name: signer, count: 4}]
  load: {transfersPerSecond: 2}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: stops}
spec:
  testnet: clique
  baseline: 1s
  settle: 0s
  expect: [{agreement: {}}]

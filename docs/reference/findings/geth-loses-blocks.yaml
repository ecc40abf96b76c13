# Both signers of geth 1.13 are killed. They come back without their newest blocks, and sign others in their place.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: clique}
spec:
  chain: {name: clique}
  blockTime: 1s
  nodes: [{name: signer, count: 2}]
  load: {transfersPerSecond: 2}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: loses-blocks}
spec:
  testnet: clique
  faults: [{at: 3s, for: 1s, kill: [signer]}]
  expect: [{recover: {within: 30s}}, {agreement: {}}]

# A geth that is killed before block 64 marks the valid block 1 as bad. With two nodes, finality then stops.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: geth}
spec:
  chain: {name: ethereum, parameters: {startWithin: 40s, waitForPeers: false}}
  blockTime: 1s
  nodes: [{name: n, count: 2}]
  load: {transfersPerSecond: 2, accounts: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: rejects-its-chain}
spec:
  testnet: geth
  faults: [{at: 2s, for: 4s, kill: [n-1], process: geth}]
  expect: [{recover: {within: 96s}}]

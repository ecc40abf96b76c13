# Four signers of geth 1.13 start together. At times they stop for good at block 2, and the testnet is never up.
#
# No fault is needed. Two pairs of signers each sign their own blocks 1 and 2, and neither pair adopts the other's branch, which
# has the same weight. All four then log `signed recently, must wait for others`, and the run is Invalid (TestnetNotStarted).
# This is rare, but can happen to any testnet of the Chain in clique.yaml.
#
#   export NETSPLIT_GETH=$(scripts/go-node.sh geth 1.13.15)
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

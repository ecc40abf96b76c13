# btcd does not sync the first records of a new database, and refuses to start without them.
#
#   export NETSPLIT_BTCD=$(scripts/btcd.sh)/btcd
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: btcd}
spec:
  chain: {name: btcd-simnet}
  blockTime: 500ms
  nodes: [{name: miner, count: 3}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: does-not-start}
spec:
  testnet: btcd
  faults: [{at: 1s, for: 1s, powerOff: [miner-0]}]
  expect: [{recover: {within: 30s}}]

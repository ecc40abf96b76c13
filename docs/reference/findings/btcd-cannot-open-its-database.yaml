# btcd takes a database for complete as soon as its folder exists.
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
metadata: {name: cannot-open-its-database}
spec:
  testnet: btcd
  faults: [{for: 1s, kill: [miner-2], before: {call: rename, path: "*/blocks_ffldb/metadata/CURRENT", phase: first-start}}]
  expect: [{recover: {within: 30s}}]

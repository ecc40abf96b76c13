# btcd takes a database for complete as soon as its folder exists.
#
# `openDB` in database/ffldb/db.go looks only for the folder `metadata`. After a kill just after btcd has created it, each start
# fails until you remove the folder. No block is lost. The error depends on the call before which btcd is killed:
#
#   the write of MANIFEST-000000         database entry point either missing or corrupted
#   the write of CURRENT.0               corrupted or incomplete CURRENT file
#   its rename to CURRENT (this file)    write cursor does not exist
#
# Without netsplit, let strace kill the first start:
#
#   strace -f -e inject=write:signal=KILL -P "$PWD/d/simnet/blocks_ffldb/metadata/CURRENT.0" \
#       btcd --simnet --nolisten --norpc -b "$PWD/d"
#
# To build the affected release:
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

# btcd does not sync the first records of a new database, and refuses to start without them.
#
# The cause is in `initDB` in database/ffldb/db.go. If the power fails before the kernel has written those records, the database
# exists but is empty, and btcd exits with `write cursor does not exist`. Only a node that has just created its database is
# affected.
#
# Without netsplit, run btcd on ext4 on a loop device, and kill it after 7 s. Copy the device's image while it is still mounted,
# and start btcd on the copy.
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

# After a failed write, CometBFT stops its consensus, but its process keeps running.
#
# It logs `CONSENSUS FAILURE!!!` and makes no further block, even when the disk works again. `/health` still reports success, so
# a supervisor does not restart it. wasmd does the same after a failed sync. The halt is deliberate (`receiveRoutine` in
# consensus/state.go), and a restart ends it. `netsplit explore` restarts a node after a disk error, and so does not report it.
#
# Without netsplit, run CometBFT on a tmpfs, and fill that.
#
#   export NETSPLIT_COMETBFT=$(scripts/go-node.sh cometbft 0.40.1)
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: halts}
spec:
  chain: {name: cometbft}
  blockTime: 500ms
  nodes: [{name: validator}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: halts}
spec:
  testnet: halts
  faults: [{at: 1s, for: 3s, disk: [validator], full: true}]
  expect: [{recover: {within: 15s}}]

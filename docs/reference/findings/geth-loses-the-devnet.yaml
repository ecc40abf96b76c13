# A devnet loses its final blocks, and stops for good, if all of its geth processes are killed.
#
# By design, geth keeps its newest states in memory, which on a devnet with little load means all of them. After a kill, it
# rewinds to the genesis. If it has already moved final blocks to its freezer, it also deletes its blocks, and relies on a peer
# to send them again. If all nodes are killed, no peer has them (FinalBlocksLost). A graceful shutdown loses nothing.
#
# To make a search leave one node running, add `losesRecentBlocks` to your copy of the Chain.
#
# Without netsplit, make and finalize blocks through the Engine API, and send geth SIGKILL 65 s later.
#
#   export NETSPLIT_GETH=$(scripts/go-node.sh geth 1.17.12)    # Prysm must be built with `-tags minimal`
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: all-killed}
spec:
  chain: {name: ethereum-devnet, parameters: {preset: minimal, keysPerStake: 8, fuluEpoch: 1, slasher: false}}
  blockTime: 2s
  nodes: [{name: v}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: kill-all}
spec:
  testnet: all-killed
  # By then, geth has moved final blocks to its freezer.
  faults: [{at: 60s, for: 2s, kill: [v]}]
  expect: [{recover: {within: 90s}}, {agreement: {}}]

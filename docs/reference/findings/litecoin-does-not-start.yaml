# Litecoin Core replaces settings.json at each start, without syncing the new file. A power loss soon afterwards leaves
# the file empty, and the node refuses to start.
#
# The node exits with `Unable to parse settings file` (NodeExited). A kill does not show the bug.
#
# Without netsplit, run the node on a loop device, kill it, and shut the file system down without flushing it. On a default
# ext4, the bug shows only after the node's first start, because ext4 protects a file that replaces an existing one. xfs does
# not.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: litecoin}
spec:
  chain: {name: litecoin}
  blockTime: 500ms
  nodes: [{name: miner, count: 2}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: does-not-start}
spec:
  testnet: litecoin
  faults: [{at: 2s, for: 1s, powerOff: [miner-1]}]
  expect: [{recover: {within: 30s}}]

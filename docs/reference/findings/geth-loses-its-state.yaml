# geth loses the state of its head if Prysm catches up on more than 128 blocks, and begins a snap sync.
#
#   export NETSPLIT_GETH=$(scripts/go-node.sh geth 1.17.12)    # Prysm must be built with `-tags minimal`
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: catch-up}
spec:
  chain: {name: ethereum-devnet, parameters: {preset: minimal, keysPerStake: 8, fuluEpoch: 1, slasher: false}}
  blockTime: 2s
  nodes: [{name: v}, {name: full, role: full}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: long-outage}
spec:
  testnet: catch-up
  # A clean shutdown, after which the node misses 150 blocks.
  faults: [{at: 60s, for: 5m, restart: [full]}]
  expect: [{recover: {within: 2m}}, {log: {never: Ignoring payload while snap syncing}}]

# geth loses the state of its head if Prysm catches up on more than 128 blocks, and begins a snap sync.
#
# geth keeps the states of the last 128 blocks that it has executed, but moves its head only on `forkchoiceUpdated`. Prysm sends
# no such call while it catches up, so geth drops the state of its own head. It logs `Ignoring payload while snap syncing`
# despite `--syncmode full`, and the sync may never end (NotRecovered). A validator can meet the bug after a shorter restart or
# split, because Prysm needs minutes to leave a branch of its own.
#
# Without netsplit, pass geth the blocks of another geth with `engine_newPayloadV2` alone. It answers SYNCING from the 130th on.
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

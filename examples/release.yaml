# Gates a release of the built-in node. It needs two builds beside this file: old/netsplit-node and new/netsplit-node.
#
#   netsplit run release.yaml --name upgrade
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: release}
spec:
  consensus: {bft: {blockTime: 200ms, timeouts: {propose: 500ms}}}
  nodes: [{name: validator, role: validator, count: 4, program: ./old/netsplit-node}]
  load: {transfersPerSecond: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: upgrade}
spec:
  testnet: release
  faults:
    # Neither version has a quorum alone now: each block needs votes of both.
    - {name: half, height: 15, upgrade: [validator-0, validator-1], to: {program: ./new/netsplit-node}}
    - {name: split, at: 15s, for: 3s, partition: [[validator-0, validator-1], [validator-2, validator-3]]}
    - {name: rest, at: 29s, upgrade: [validator-2, validator-3], inTurn: 2s, to: {program: ./new/netsplit-node}}
  expect:
    - recover: {within: 10s, after: half}
    - stall: {within: 2s, after: split}
    - recover: {within: 10s, after: split}
    - recover: {within: 10s, after: rest}
    - agreement: {}
    - durability: {}
    - log: {never: 'panicked|\bERROR\b'}
    - query: {equal: "rpc('GetBlock', height=10).block.id"}
---
# Short, so that it can be repeated on each version.
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash}
spec:
  testnet: release
  settle: 0
  faults: [{name: crash, at: 2s, for: 1s, kill: [validator-0]}]
  expect:
    - recover: {within: 10s}
    - agreement: {}

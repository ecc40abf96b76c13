# Splits four validators of a Cosmos SDK chain in half, while netsplit sends signed bank transfers. This needs wasmd,
# or your own chain's program in its place (see docs/guides/cosmos.md).
#
#   netsplit run cosmos.yaml
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: ours}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes: [{name: v, count: 4, image: registry.example/wasmd:v1}]   # on one machine, wasmd comes from the PATH
  load: {transfersPerSecond: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: cosmos-halves}
spec:
  testnet: ours
  faults:
    - {at: 5s, for: 8s, partition: [[v-0, v-1], [v-2, v-3]]}
  expect:
    - stall: {within: 3s}
    - recover: {within: 30s}
    - agreement: {}
    - validity: {}
    - durability: {}
    - log: {never: 'CONSENSUS FAILURE|wrong Block.Header|^panic'}

# A node with PebbleDB panics in each shutdown (cosmos/cosmos-sdk#26558).
#
# The Cosmos SDK (0.53.9 and 0.54.0) closes the application's database twice, and PebbleDB answers the second call with
# `panic: pebble: closed` (NodeExited). The first call has already saved the data. Any SIGTERM shows it.
#
#   make wasmd    # prints the program, which has to be on the PATH
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: pebble}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes:
    - {name: v, chain: {parameters: {database: pebbledb}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: restart}
spec:
  testnet: pebble
  faults: [{at: 1s, for: 1s, restart: [v]}]
  expect: [{recover: {within: 30s}}]

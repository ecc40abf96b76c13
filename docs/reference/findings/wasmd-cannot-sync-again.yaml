# A node that crashes before CometBFT has recorded its restored snapshot never completes another state sync.
#
# A state sync ends with three separate writes (node/setup.go in CometBFT): the application saves the snapshot, CometBFT saves
# its state, and CometBFT saves a commit in its block store. After a crash before the second write, the node runs, but its next
# state sync aborts with `found database at version 20, must be 0` (NotRecovered). It works again if you remove its data.
#
# Without netsplit, kill the node as soon as it logs `Applied snapshot chunk`. That has either this effect, or the one of
# wasmd-does-not-start.yaml.
#
#   make wasmd    # prints the program, which has to be on the PATH
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: half-restored}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes:
    - {name: v, chain: {parameters: {snapshotInterval: 10}}}
    - {name: late, role: full, chain: {parameters: {sync: state}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash-in-restore}
spec:
  testnet: half-restored
  faults:
    # The node joins without its data, and is killed before it removes the chunks that it has applied.
    - name: crash
      height: 12
      for: 1s
      kill: [late]
      before: {call: remove, path: "tm-statesync*", phase: join}
  expect: [{recover: {within: 20s, after: crash}}]

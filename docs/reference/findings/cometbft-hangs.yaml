# The applications are killed while blocks are made. CometBFT begins to shut down, and can hang in that.
#
# It logs `Did the application crash?`, and keeps answering API requests. It never exits, so it is never restarted, and misses
# `recover` (NotRecovered).
#
#   make cometbft; export NETSPLIT_COMETBFT=/path/to/cometbft NETSPLIT_ABCI_CLI=/path/to/abci-cli
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: hangs}
spec:
  chain: {name: cometbft}
  blockTime: 50ms
  consensus: {bft: {timeouts: {propose: 500ms}}}
  nodes:
    - name: validator
      count: 4
      args: ["--proxy_app=tcp://127.0.0.1:26658"]
      sidecars: [{name: app, command: "abci-cli kvstore --address tcp://127.0.0.1:26658", port: 26658}]
  load: {transfersPerSecond: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: hangs}
spec:
  testnet: hangs
  faults: [{at: 2s, for: 2s, every: 15s, repeat: 5, kill: [validator], process: app}]
  expect: [{recover: {within: 10s}}]

# CometBFT with its application in a process of its own. When the application of one validator is killed, CometBFT
# ends, too; both start again in order, and the application gets all blocks anew. Needs `make cometbft`:
#
#   NETSPLIT_COMETBFT=/path/to/cometbft NETSPLIT_ABCI_CLI=/path/to/abci-cli netsplit run sidecar.yaml
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: sidecar}
spec:
  chain: {name: cometbft}
  consensus: {bft: {blockTime: 200ms, timeouts: {propose: 500ms}}}
  nodes:
    - name: validator
      role: validator
      count: 4
      args: ["--proxy_app=tcp://127.0.0.1:26658"]
      sidecars:
        # CometBFT starts once this listens on its port.
        - {name: app, command: "abci-cli kvstore --address tcp://127.0.0.1:26658", port: 26658}
  load: {transfersPerSecond: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: application}
spec:
  testnet: sidecar
  faults:
    # Half of the applications hang, so no block can be made.
    - {name: hang, at: 2s, for: 11s, pause: [validator-1, validator-2], process: app}
    # Meanwhile, since CometBFT can hang for good if its application dies in the middle of a block.
    - {name: crash, at: 6s, for: 4s, kill: [validator-0], process: app}
  expect:
    - stall: {within: 2s, after: hang}
    - recover: {within: 10s, after: hang}
    - agreement: {}
    - validity: {}

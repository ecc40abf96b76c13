# Only `small` can fail without stopping the chain, so two nodes cover both cases.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: gaiad}
spec:
  chain: {name: cosmos, parameters: {binary: gaiad, denom: stake}}
  blockTime: 500ms
  consensus: {bft: {timeouts: {propose: 1s}}}
  nodes: [{name: large, stake: 3}, {name: small, stake: 1}]
  load: {transfersPerSecond: 5, accounts: 40}

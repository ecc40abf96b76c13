# Only `small` can fail without stopping the chain, so two nodes cover both cases.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: wasmd}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  consensus: {bft: {timeouts: {propose: 1s}}}
  nodes: [{name: large, stake: 3}, {name: small, stake: 1}]
  load: {transfersPerSecond: 5, accounts: 40}

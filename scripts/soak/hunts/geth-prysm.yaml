# Only `small` can fail without stopping finality, so two validators cover both cases.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: geth-prysm}
spec:
  chain: {name: ethereum-devnet, parameters: {preset: minimal, keysPerStake: 8}}
  blockTime: 2s
  nodes: [{name: large, stake: 3}, {name: small, stake: 1}]
  load: {transfersPerSecond: 2, accounts: 20}

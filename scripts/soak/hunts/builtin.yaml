# The built-in chain. The search adds a full node that joins.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: builtin}
spec:
  blockTime: 200ms
  nodes: [{name: validator, count: 4}]

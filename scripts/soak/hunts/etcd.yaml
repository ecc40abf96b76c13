# Three etcd members, which is the smallest cluster that survives the loss of one.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd}
spec:
  chain: {name: etcd}
  blockTime: 200ms
  nodes: [{name: member, count: 3}]

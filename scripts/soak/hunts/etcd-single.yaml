# A cluster of one etcd member.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd-single}
spec:
  chain: {name: etcd}
  blockTime: 200ms
  nodes: [{name: member}]

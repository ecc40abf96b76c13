# Each of three members of etcd is cut off in turn, so its leader is: the other two must elect another, and go on.
# Needs etcd (`apt-get install etcd-server`).
#
#   netsplit run etcd.yaml
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd}
spec:
  chain: {name: etcd}                     # `netsplit chain show etcd` prints it
  consensus: {bft: {blockTime: 200ms}}    # netsplit writes a key this often
  nodes:
    - {name: member, role: validator, count: 3}
  load: {transfersPerSecond: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: leader-cut-off}
spec:
  testnet: etcd
  faults:
    - {at: 2s, for: 4s, partition: [[member-0], [member-1, member-2]]}
    - {at: 10s, for: 4s, partition: [[member-1], [member-0, member-2]]}
    - {at: 18s, for: 4s, partition: [[member-2], [member-0, member-1]]}
  expect:
    - progress: {within: 10s}
    - recover: {within: 15s}
    - agreement: {}

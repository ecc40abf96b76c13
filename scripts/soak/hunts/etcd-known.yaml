# A member that crashes in its first start may never answer again (etcd-io/etcd#2877).
#
# etcd creates its log before it writes the cluster's members there. After a crash in between, the member runs, but has no
# voters. A kill at this crash point triggers the bug in a cluster of one member:
#
#   before: {call: write, path: "*/wal/*.wal", phase: first-start}
- {reason: NodeHung, message: after a fault, phase: first-start, folder: "data/*"}

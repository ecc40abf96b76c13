# A member that crashes in its first start may never answer again (etcd-io/etcd#2877).
- {reason: NodeHung, message: after a fault, phase: first-start, folder: "data/*"}

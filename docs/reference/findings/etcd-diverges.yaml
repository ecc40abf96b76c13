# Members of etcd 3.5.0 to 3.5.2 can differ for good after a kill under load (etcd-io/etcd#13766).
#
# This is the chain `etcd`, but only every 20th revision is a block, so that netsplit keeps up with a high load. No
# difference hides in between: a member that lacks one write has another value at each later revision.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: busy-etcd}
spec:
  ports: {peer: [2380/tcp], api: 2379}
  quorum: 1/2
  command: >-
    etcd --name {{ node.name }} --data-dir data/db
    --listen-peer-urls http://{{ node.bind | at(2380) }} --initial-advertise-peer-urls http://{{ node.host | at(2380) }}
    --listen-client-urls http://{{ node.bind | at(2379) }} --advertise-client-urls http://{{ node.host | at(2379) }}
    --initial-cluster {% for one in nodes %}{{ one.name }}=http://{{ one.host | at(2380) }}{{ ',' if not loop.last }}{% endfor %}
  height: post('/v3/maintenance/status', {}).header.revision | number // 20
  block:
    get: "post('/v3/kv/range', {'key': 'block' | base64, 'revision': height * 20, 'serializable': true}).kvs[0]"
    id: it.value
    transactions: "[it.value]"
  send: "post('/v3/kv/put', {'key': 'block' | base64, 'value': unique | base64}) and unique | base64"
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: etcd}
spec:
  chain: {name: busy-etcd}
  blockTime: 200ms
  nodes: [{name: member, count: 3}]
  load: {transfersPerSecond: 2000}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: diverges}
spec:
  testnet: etcd
  faults: [{at: 1s, for: 1s, every: 3s, repeat: 30, kill: [member-0, member-2]}]
  expect: [{agreement: {}}]

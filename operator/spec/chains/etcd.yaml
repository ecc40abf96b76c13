# etcd as a chain: each write is a block, whose id is its revision and its value. Every node is a member.
#
# The writes go to 256 keys in turn. One range over these keys at some revision therefore shows the writes that led up to it, which
# takes etcd much less work than a range for each revision.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: etcd}
spec:
  about: etcd; each write is a block
  install: install it with `apt-get install etcd-server`
  parameters:
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
  ports: {peer: [2380/tcp], api: 2379}
  metricsPath: /metrics
  quorum: 1/2
  # A leader first tries for seven seconds to hand over to another member.
  gracePeriod: 30s
  unsupported:
    faults: {join: a member that has lost its data must be removed from the cluster and added again}
    roles: {full: every member votes}
  command: >-
    etcd --name {{ node.name }} --data-dir data/db
    --listen-peer-urls http://{{ node.bind | at(2380) }} --initial-advertise-peer-urls http://{{ node.host | at(2380) }}
    --listen-client-urls http://{{ node.bind | at(2379) }} --advertise-client-urls http://{{ node.host | at(2379) }}
    --initial-cluster {% for one in nodes %}{{ one.name }}=http://{{ one.host | at(2380) }}{{ ',' if not loop.last }}{% endfor %}
  produce: "post('/v3/kv/put', {'key': ('block/' ~ (sequence % 256)) | base64, 'value': unique | base64})"
  # A new store has revision 1.
  height: post('/v3/maintenance/status', {}).header.revision | number - 1
  # Only the metrics show the oldest revision, and reading them is slow.
  lowestHeight: >-
    [metric('etcd_debugging_mvcc_compact_revision') | int - 1, 1] | max if 'compaction' in background or parameters.prunes else 1
  block:
    get: >-
      post('/v3/kv/range', {'key': 'block' | base64, 'range_end': 'block0' | base64, 'serializable': true,
      'min_mod_revision': height + 1, 'revision': height + 1}).kvs[0]
    batch:
      get: >-
        post('/v3/kv/range', {'key': 'block' | base64, 'range_end': 'block0' | base64, 'serializable': true,
        'min_mod_revision': first + 1, 'revision': last + 1}).kvs
      height: it.mod_revision | number - 1
      size: 128
    # With the revision, a member that applies a write twice differs from the others, and does not merely repeat an id.
    id: it.mod_revision ~ '/' ~ it.value
    transactions: "[it.value]"
  identity: post('/v3/maintenance/status', {}).header.member_id
  version: post('/v3/maintenance/status', {}).version
  send: "post('/v3/kv/put', {'key': ('block/' ~ (sequence % 256)) | base64, 'value': unique | base64}) and unique | base64"
  # A member answers a write only after a majority has stored it.
  sendIsFinal: true
  background:
    compaction: {call: "post('/v3/kv/compaction', {'revision': disposableHeight + 1})", every: 2s}
    defragmentation: {call: "post('/v3/maintenance/defragment', {})", every: 5s}

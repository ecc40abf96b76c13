# Three nodes of flawed.py, which lists the defects: --set 'spec.nodes[n].args=[--defect=torn]'
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: flawed}
spec:
  files:
    flawed.py: {from: flawed.py}
  command: >-
    python3 flawed.py --bind {{ node.bind }}
    {% if node.index > 0 %} --leader {{ nodes[0].host | at(26600) }} {% endif %}
  height: get('/height/0')
  block: {get: "get('/block/' ~ height)", id: it.hash, state: it.state}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: flawed}
spec:
  chain: {name: flawed}
  consensus: {bft: {blockTime: 100ms}}
  nodes: [{name: n, role: validator, count: 3, args: [--defect=none]}]

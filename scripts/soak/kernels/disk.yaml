# A power loss, a crash point and a clock fault of a test node that makes a block for each transaction.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: storing}
spec:
  parameters:
    defect: {type: string, default: none, about: "the defect that the node has, if any"}
  image: localhost/storing:v1
  command: storing - {{ parameters.defect }}
  height: get('/height')
  block: {get: "get('/block/' ~ height)", id: it, transactions: "[it]"}
  send: get('/add/' ~ unique)
  sendIsFinal: true
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: disk}
spec:
  chain: {name: storing, parameters: {defect: none}}
  blockTime: 500ms
  nodes: [{name: v}]
  load: {transfersPerSecond: 4}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: disk}
spec:
  testnet: disk
  settle: 0s
  faults:
    - {name: power, at: 1s, for: 2s, powerOff: [v]}
    - {name: point, after: power, awaits: progress, for: 2s, kill: [v], before: {call: sync, path: data/blocks, count: 2}}
    - {name: clock, after: point, awaits: progress, for: 4s, clock: [v], offset: 1h}
  expect:
    - recover: {within: 1m, after: clock}
    - durability: {}
    - log: {seen: 'clock: node \+1 h, child \+1 h', within: 4s, after: clock}

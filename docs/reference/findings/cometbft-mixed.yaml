# Two validators run CometBFT 0.39.4, and two 0.40.0. The chain can stop for good after a commit with a vote for nil.
#
# 0.40.0 ignores votes for nil (for no block) when it computes a block's time, which its changelog lists as state-breaking. A
# restart can cause such a vote. From then on, each version rejects the other's blocks with `invalid block time`. The chain
# resumes once all validators run 0.40.0.
#
#   export NETSPLIT_OLD=$(scripts/go-node.sh cometbft 0.39.4) NETSPLIT_NEW=$(scripts/go-node.sh cometbft 0.40.0)
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: mixed}
spec:
  chain: {name: cometbft}
  blockTime: 300ms
  consensus: {bft: {timeouts: {propose: 1s}}}
  nodes:
    - {name: old, count: 2, program: old}
    - {name: new, count: 2, program: new}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: mixed}
spec:
  testnet: mixed
  faults: [{at: 2s, for: 1s, every: 5s, repeat: 6, restart: ['role:validator/random:1']}]
  expect:
    - recover: {within: 15s}
    - log: {never: invalid block time}

# Both signers of geth 1.13 are killed. They come back without their newest blocks, and sign others in their place.
#
# By design, geth keeps its newest states in memory. After SIGKILL, it logs `Head state missing, repairing` and rewinds its
# chain. If all signers rewind, they can replace final blocks, or the chain can stop. The Chain in clique.yaml excuses a limited
# loss with `losesRecentBlocks`. Without that field, some runs fail with FinalBlocksLost.
#
#   export NETSPLIT_GETH=$(scripts/go-node.sh geth 1.13.15)
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: clique}
spec:
  chain: {name: clique}
  blockTime: 1s
  nodes: [{name: signer, count: 2}]
  load: {transfersPerSecond: 2}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: loses-blocks}
spec:
  testnet: clique
  faults: [{at: 3s, for: 1s, kill: [signer]}]
  expect: [{recover: {within: 30s}}, {agreement: {}}]

# All four nodes of Litecoin Core are killed, and come back without the blocks of this young chain.
# The run is Invalid (LossNotBounded), because no block survives.
#
# By design, a killed node loses its recent blocks, and can get them back only from a peer that still has them. The bundled
# chain `litecoin` declares this with `losesRecentBlocks`. Without that field, the run fails.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: litecoin}
spec:
  chain: {name: litecoin}
  blockTime: 500ms
  nodes: [{name: miner, count: 4}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: loses-blocks}
spec:
  testnet: litecoin
  faults: [{at: 1s, for: 1500ms, kill: [miner]}]
  expect: [{agreement: {}}]

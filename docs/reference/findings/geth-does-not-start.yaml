# geth never starts again if it is killed while it moves its first blocks to the freezer.
#
# The freezer is a set of append-only tables for final blocks. geth flushes them one by one, so a crash can leave some empty.
# `Freezer.repair` in core/rawdb/freezer.go takes an empty table for a newly added one, and marks the missing blocks as pruned.
# Headers and hashes must never be pruned, so each start fails with an error such as
# `panic: non-prunable freezer table headers has non-zero tail: 6`.
#
# If only the receipts are missing, geth rewinds its head to a block that now counts as pruned. It then hangs after
# `Head block missing, resetting chain`, or exits with `truncation below tail`. After a power loss in the first freeze, it can
# also keep running, log `header at chain cutoff mismatched`, and never catch up.
#
# This file needs no consensus client. It restarts geth to trigger a freeze, and kills it after it has flushed the first table
# (NodeExited). Without netsplit, let strace kill the second start, with the genesis, script and options below:
#
#   strace -f -e inject=pwrite64:signal=KILL -P "$PWD/data/geth/chaindata/ancient/chain/headers.meta" geth --datadir data ...
#
# To build the affected release:
#
#   export NETSPLIT_GETH=$(scripts/go-node.sh geth 1.17.12)
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: lone-geth}
spec:
  about: one geth, for which a script makes and finalizes blocks through the engine API
  files:
    genesis.json:
      text: |
        {
          "config": {
            "chainId": 1337, "homesteadBlock": 0, "eip150Block": 0, "eip155Block": 0, "eip158Block": 0, "byzantiumBlock": 0,
            "constantinopleBlock": 0, "petersburgBlock": 0, "istanbulBlock": 0, "berlinBlock": 0, "londonBlock": 0, "terminalTotalDifficulty": 0
          },
          "difficulty": "0x0", "gasLimit": "0x1c9c380", "alloc": {}
        }
    # A block depends only on its parent, so geth gets the same blocks again if a kill rewinds its chain.
    blocks.js:
      text: |
        function engine(method, params) {
          var answer = web3.currentProvider.send({jsonrpc: "2.0", id: 1, method: "engine_" + method + "V1", params: params});
          if (answer.error) throw new Error(method + ": " + JSON.stringify(answer.error));
          return answer.result;
        }
        function finalize(hash, next) {
          return engine("forkchoiceUpdated", [{headBlockHash: hash, safeBlockHash: hash, finalizedBlockHash: hash}, next]);
        }
        while (true) {
          var head = eth.getBlock("latest");
          var next = {timestamp: web3.toHex(head.timestamp + 1), prevRandao: head.hash, suggestedFeeRecipient: head.miner};
          var block = engine("getPayload", [finalize(head.hash, next).payloadId]);
          engine("newPayload", [block]);
          finalize(block.blockHash, null);
          admin.sleep(1);
        }
  init: [geth init --datadir data genesis.json]
  command: >-
    geth --datadir data --networkid 1337 --syncmode full --cache 128 --nodiscover --maxpeers 0 --nat none --ipcdisable
    --http --http.addr {{ node.bind }} --http.port {{ ports.api }} --exec 'loadScript("blocks.js")' console
  losesRecentBlocks: true
  height: rpc('eth_blockNumber') | number
  block: {get: "rpc('eth_getBlockByNumber', height | hex, false)", id: it.hash, parent: it.parentHash}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: geth}
spec:
  chain: {name: lone-geth}
  blockTime: 1s
  nodes: [{name: geth}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash-in-first-freeze}
spec:
  testnet: geth
  faults:
    # geth freezes its final blocks when it starts, and then once a minute.
    - name: crash
      height: 5
      for: 1s
      kill: [geth]
      before: {call: write, path: "data/geth/chaindata/ancient/chain/*.meta", count: 2, phase: start}
  expect: [{recover: {within: 30s, after: crash}}]

# evmd needs patches, and a search does not vary a patched group. This file therefore sets the parameters itself.
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: evmd}
spec:
  chain:
    name: cosmos
    parameters: {binary: evmd, denom: atest, tokensPerStake: 1000000000000000000, fee: 400000000000000, snapshotInterval: 10}
  blockTime: 500ms
  consensus: {bft: {timeouts: {propose: 1s}}}
  nodes:
    - name: large
      stake: 3
      patches: &patches
        - {file: config/client.toml, set: {chain-id: "{{ testnet }}"}}
        - {file: config/config.toml, set: {mempool.type: app}}
        - file: config/genesis.json
          set:
            app_state.evm.params.evm_denom: atest
            app_state.bank.denom_metadata:
              - {base: atest, display: test, name: Test, symbol: TEST, denom_units: [{denom: atest, exponent: 0}, {denom: test, exponent: 18}]}
    - {name: small, stake: 1, chain: {parameters: {pruning: tight, retainBlocks: 20}}, patches: *patches}
    - {name: joiner, role: full, chain: {parameters: {sync: state}}, patches: *patches}
  load: {transfersPerSecond: 5, accounts: 40}

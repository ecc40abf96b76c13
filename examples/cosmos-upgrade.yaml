# Upgrades a Cosmos SDK chain by governance: one validator proposes, the others vote, and each node gets the new version
# once it has halted. One validator is cut off just before the halt, so it upgrades late and has to catch up. This needs
# wasmd and wasmd-v2, or two versions of your own chain's program in their place (see docs/guides/cosmos.md).
#
#   netsplit run cosmos-upgrade.yaml
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: cosmos-upgrade}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  storage: 1Gi                                     # on Kubernetes, an upgrade to another image needs volumes
  nodes:
    - name: v
      count: 4
      image: registry.example/wasmd:v1
      patches:
        - file: config/genesis.json
          set:
            app_state.gov.params.voting_period: 20s              # at most 40 blocks
            app_state.gov.params.expedited_voting_period: 10s    # must be the shorter one
  load: {transfersPerSecond: 5}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: governance-upgrade}
spec:
  testnet: cosmos-upgrade
  baseline: 0s
  faults:
    - {name: split, height: 75, for: 25s, partition: [[v-0, v-1, v-2], [v-3]]}
    - name: upgrade
      halt: {height: 80, log: 'UPGRADE "v2" NEEDED at height: 80'}
      upgrade: [v]
      to: {program: wasmd-v2, image: registry.example/wasmd:v2}
  expect:
    - script:
        at: 0s
        in: [v-0]
        run: >-
          $(NETSPLIT_PROGRAM) tx upgrade software-upgrade v2 --upgrade-height 80 --no-validate
          --title v2 --summary v2 --deposit 10000000stake --gas auto --gas-adjustment 2
          --from $(NETSPLIT_NODE) --chain-id $(NETSPLIT_TESTNET) --home . --keyring-backend test --yes
    - script:
        afterPrevious: 2s
        in: [v-1, v-2, v-3]
        run: >-
          $(NETSPLIT_PROGRAM) tx gov vote 1 yes
          --from $(NETSPLIT_NODE) --chain-id $(NETSPLIT_TESTNET) --home . --keyring-backend test --yes
    - log: {seen: 'applying upgrade "v2"', within: 1m, after: upgrade}
    - recover: {within: 1m, after: upgrade}
    - agreement: {}
    - validity: {}
    - durability: {}

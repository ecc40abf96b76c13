#!/usr/bin/env bash
# Upgrades one release of CometBFT to the next under load, with a split while the versions are mixed, and rolls it back.
# Usage: upgrades.sh FOLDER_OF_BINARIES
# NETSPLIT_OLD_COMETBFT names a program to take instead of building the older release.
set -euo pipefail
bin=$(realpath "$1")
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# 0.39 and 0.40 are not compatible (docs/reference/findings.md).
old_release=0.39.3
new_release=0.39.4
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

old_cometbft=${NETSPLIT_OLD_COMETBFT:-$("$root/scripts/go-node.sh" cometbft "$old_release")}
new_cometbft=$("$root/scripts/go-node.sh" cometbft "$new_release")

cat >"$work/cometbft.yaml" <<EOF
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: cometbft}
spec:
  chain: {name: cometbft}
  consensus: {bft: {blockTime: 300ms, timeouts: {propose: 1s}}}
  nodes: [{name: v, role: validator, count: 4, program: "$old_cometbft"}]
  load: {transfersPerSecond: 50}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: cometbft}
spec:
  testnet: cometbft
  faults:
    - {name: first, height: 20, upgrade: [v-0, v-2], inTurn: 15s, to: {program: "$new_cometbft"}}
    - {name: split, at: 50s, for: 6s, partition: [[v-0, v-1], [v-2, v-3]]}
    - {name: rest, at: 75s, upgrade: [v-1, v-3], to: {program: "$new_cometbft"}}
    - {name: back, at: 95s, upgrade: [v], inTurn: 15s, to: {}}
  expect:
    - recover: {within: 15s, after: first}
    - stall: {within: 3s, after: split}
    - recover: {within: 15s, after: split}
    - recover: {within: 15s, after: rest}
    - recover: {within: 15s, after: back}
    - agreement: {}
    - validity: {}
EOF
NETSPLIT_STATE_DIR=$work/state "$bin/netsplit" run "$work/cometbft.yaml"

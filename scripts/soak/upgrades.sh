#!/usr/bin/env bash
# Upgrades real releases into each other under load, with a split while the versions are mixed, and takes them back:
# two releases of CometBFT, and the built-in node of an earlier commit against today's.
# Usage: upgrades.sh FOLDER_OF_BINARIES
# NETSPLIT_OLD_COMETBFT and NETSPLIT_OLD_NODE name programs to take instead of building them.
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
old_node=${NETSPLIT_OLD_NODE:-$("$root/scripts/old-node.sh")}

run() { # NAME FIELD_OF_THE_SPEC OLD NEW
    cat >"$work/$1.yaml" <<EOF
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: $1}
spec:
  $2
  consensus: {bft: {blockTime: 300ms, timeouts: {propose: 1s}}}
  nodes: [{name: v, role: validator, count: 4, program: "$3"}]
  load: {transfersPerSecond: 50}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: $1}
spec:
  testnet: $1
  faults:
    - {name: first, height: 20, upgrade: [v-0, v-2], inTurn: 15s, to: {program: "$4"}}
    - {name: split, at: 50s, for: 6s, partition: [[v-0, v-1], [v-2, v-3]]}
    - {name: rest, at: 75s, upgrade: [v-1, v-3], to: {program: "$4"}}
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
    NETSPLIT_STATE_DIR=$work/state "$bin/netsplit" run "$work/$1.yaml"
}

# In a ring, votes reach the validators only through full nodes: of today, and of the earlier commit.
ring() {
    cat >"$work/ring.yaml" <<EOF
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: ring}
spec:
  rules: 1
  consensus: {bft: {blockTime: 500ms}}
  topology: ring
  nodes:
    - {name: new, role: validator, count: 2}
    - {name: east, role: full, count: 3}
    - {name: old, role: validator, count: 2, program: "$old_node"}
    - {name: west, role: full}
    - {name: relic, role: full, program: "$old_node"}
    - {name: north, role: full}
  load: {transfersPerSecond: 20}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: ring}
spec:
  testnet: ring
  faults: [{at: 8s, for: 12s, pause: [east-1]}, {at: 30s, for: 12s, kill: [relic]}]
  expect: [{progress: {within: 8s}}, {recover: {within: 10s}}, agreement, validity]
EOF
    NETSPLIT_STATE_DIR=$work/state "$bin/netsplit" run "$work/ring.yaml"
}

code=0
run cometbft 'chain: {name: cometbft}' "$old_cometbft" "$new_cometbft" || code=1
run built-in 'rules: 1' "$old_node" "$bin/netsplit-node" || code=1
ring || code=1
exit $code

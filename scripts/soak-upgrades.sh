#!/usr/bin/env bash
# Upgrades real releases into each other under load, with a split while the versions are mixed, and takes them back:
# two releases of CometBFT, and the built-in node of an earlier commit against today's.
# Usage: soak-upgrades.sh FOLDER_OF_BINARIES
# NETSPLIT_OLD_COMETBFT and NETSPLIT_OLD_NODE name programs to take instead of building them.
set -euo pipefail
bin=$(realpath "$1")
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit
# 0.39 and 0.40 are not compatible (docs/findings.md).
old_release=0.39.3
new_release=0.39.4
commit=8a47f1d
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

old_cometbft=${NETSPLIT_OLD_COMETBFT:-$("$root/scripts/go-node.sh" cometbft "$old_release")}
new_cometbft=$("$root/scripts/go-node.sh" cometbft "$new_release")
old_node=${NETSPLIT_OLD_NODE:-$cache/old-node-$commit/netsplit-node}
if [ ! -x "$old_node" ]; then
    echo "building the node of $commit, once" >&2
    mkdir "$work/source"
    git -C "$root" archive "$commit" | tar -x -C "$work/source"
    [ ! -f "$root/.cargo/rocksdb.toml" ] || cp "$root/.cargo/rocksdb.toml" "$work/source/.cargo"
    (cd "$work/source" && CARGO_TARGET_DIR=$work/target "${CARGO:-cargo}" build --locked --release --package netsplit-node)
    install -D "$work/target/release/netsplit-node" "$old_node"
fi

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

code=0
run cometbft 'chain: {name: cometbft}' "$old_cometbft" "$new_cometbft" || code=1
run built-in 'rules: 1' "$old_node" "$bin/netsplit-node" || code=1
exit $code

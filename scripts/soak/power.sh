#!/usr/bin/env bash
# Cuts the power under etcd and under the built-in chain, of one node and of all nodes at once. Every run must pass.
# Usage: power.sh FOLDER_OF_BINARIES [LOSSES_PER_RUN [CHAIN...]]
#
# Each chain gets four runs for one node and four for all: with each rule for renames, with and without torn writes.
set -euo pipefail
netsplit=$(realpath "$1")/netsplit
losses=${2:-25}
chains=("${@:3}")
[ ${#chains[@]} != 0 ] || chains=(etcd netsplit)
work=$(mktemp -d)
export NETSPLIT_STATE_DIR=$work/state

# Short timeouts let etcd commit writes between two power losses. Its load is low, because each write is a block that
# netsplit must read from every member in that time.
declare -A testnets=(
    [etcd]='chain: {name: etcd}, blockTime: 1s, load: {transfersPerSecond: 5},
        nodes: [{name: v, count: 3, args: [--pre-vote, --heartbeat-interval=50, --election-timeout=500]}]'
    [netsplit]='blockTime: 200ms, load: {transfersPerSecond: 10}, nodes: [{name: v, count: 4}]'
)
declare -A victims=([one]=v-0 [all]=v)

run() { # CHAIN one|all RENAMES TORN
    local name=$1-$2-$3-torn-$4 faults='' start='at: 2s' loss
    # Each loss waits for the end of the previous one, so that the nodes get time to write on a busy machine, too.
    for ((loss = 1; loss <= losses; loss++)); do
        faults+="{name: loss-$loss, $start, for: 2s, powerOff: [${victims[$2]}], torn: $4}, "
        start="after: loss-$loss, wait: 2s"
    done
    cat >"$work/$name.yaml" <<YAML
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: $2}
spec: {${testnets[$1]}, interpose: {disk: true, renames: $3}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: power}
spec:
  testnet: $2
  faults: [$faults]
  expect: [{recover: {within: 1m, after: loss-$losses}}, {agreement: {}}, {durability: {}}, {log: {never: signed twice}}]
YAML
    "$netsplit" run "$work/$name.yaml" --json --report "$work/$name" >"$work/$name.json" 2>"$work/$name.log" ||
        { echo "$name did not pass: see $work/$name.log, and the report beside it" >&2; return 1; }
    python3 - "$name" "$losses" "$work/$name.json" <<'PYTHON'
import json, sys
name, losses, outcome = sys.argv[1], int(sys.argv[2]), json.load(open(sys.argv[3]))
effective = len({loss["fault"] for loss in outcome["powerLosses"] if loss["bytes"]})
height = min(node["finalHeight"] for node in outcome["nodes"])
print(f"{name}: passed at height {height}; {effective} of {losses} power losses took data back")
if effective < losses / 4 or height < 2 * losses:
    sys.exit(f"{name} proves too little, because its nodes hardly wrote: use a less busy machine")
PYTHON
}

code=0
for chain in "${chains[@]}"; do
    for renames in journal strict; do
        for torn in false true; do
            run "$chain" one $renames $torn &
            run "$chain" all $renames $torn || code=1
            wait $! || code=1
        done
    done
done
[ $code != 0 ] || rm -rf "$work"
exit $code

#!/usr/bin/env bash
# Runs searches for planted, published and new bugs, and prints for each whether it had the expected result.
# Usage: explore.sh FOLDER_OF_BINARIES [NAME...]
#
#   planted     seven defects of a test node, each of which must be found
#   clean       test-node, etcd-debian and etcd-3.5.4, in which nothing may be found
#   published   etcd-3.5.2, etcd-3.5.5 and etcd-3.4.16, whose known bugs must be found
#   points      test-node-points and builtin-points, in which nothing may be found at 200 crash points
#   slow        wasmd-0.60.11 and geth-1.17.10, whose known bugs must be found within 60 and 90 minutes
#   current     etcd, cometbft, wasmd, btcd, geth and geth-prysm, whose findings you have to judge yourself
#
# NAME is one of these groups, or one of their searches. The default is the first three groups.
# The searches gaiad and evmd are in no group, because they need that program on the PATH.
# The searches with Prysm need NETSPLIT_BEACON_CHAIN and NETSPLIT_VALIDATOR, built for the minimal preset.
# SEED, FOR and JOBS override the options of `netsplit explore`. REPORTS is a folder in which to keep the reports.
set -euo pipefail
netsplit=$(realpath "${1:?usage: explore.sh FOLDER_OF_BINARIES [NAME...]}")/netsplit
names=("${@:2}")
[ ${#names[@]} != 0 ] || names=(planted clean published)
reports=$(realpath -m "${REPORTS:-$(mktemp -d)}")
mkdir -p "$reports"
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# e2e/chains/flawed.py says what each needs.
declare -A faults_needed=([alone]=1 [torn]=1 [stuck]=1 [orphan]=2 [fragile]=2 [stale]=2 [frozen]=1)
hunts=scripts/soak/hunts
export NETSPLIT_STATE_DIR=$reports/state
code=0
keep=${REPORTS:-}

# Usage: search NAME CONDITION TIME JOBS ARGUMENT...
# The condition is Python, about `runs` that were judged, `crashes` at crash points, and the
# `sizes`, `reasons`, `signatures` and `folders` of the findings.
search() {
    local name=$1 condition=$2 result=ok
    "$netsplit" explore "${@:5}" --for "${FOR:-$3}" --jobs "${JOBS:-$4}" --seed "${SEED:-1}" \
        --report "$reports/$name" >"$reports/$name.log" 2>&1 || true
    python3 - "$reports/$name/explore.json" "$condition" <<'END' || { result=FAILED; code=1; keep=yes; }
import json, sys
search = json.load(open(sys.argv[1]))
runs = search["runs"]["passed"] + search["runs"]["failed"]
crashes = search.get("crashPoints", {}).get("counts", {}).get("crashes", 0)
sizes = [len(finding["faults"]) for finding in search["findings"]]
reasons = [finding["reason"] for finding in search["findings"]]
entries = [one for finding in search["findings"] for one in finding["signatures"]]
signatures = " ".join(one.get("check") or one.get("message") or f"{one['reason']} in {one.get('phase')}" for one in entries)
folders = " ".join(one.get("folder", "") for one in entries)
sys.exit(not eval(sys.argv[2]))
END
    printf '%-12s %-7s %s\n' "$name" "$result" "$(tail -n 1 "$reports/$name.log")"
}

# Usage: search_current NAME JOBS ARGUMENT...
search_current() {
    keep=yes
    search "$1" 'runs >= 20' 30m "$2" "$hunts/$1.yaml" "${@:3}"
}

# Usage: search_points NAME FILE
search_points() {
    search "$1" 'crashes >= 200 and not sizes' 40m 1 "$2" --kinds kill-points,power-off-points
}

hunt() {
    local name
    local -x NETSPLIT_ETCD NETSPLIT_COMETBFT NETSPLIT_WASMD NETSPLIT_BTCD NETSPLIT_GETH
    case $1 in
        planted)
            for name in "${!faults_needed[@]}"; do
                search "$name" "${faults_needed[$name]} in sizes" 10m 2 e2e/chains/flawed.yaml \
                    --set "spec.nodes[n].args=[--defect=$name]"
            done ;;
        clean) for name in test-node etcd-debian etcd-3.5.4; do hunt $name; done ;;
        points) for name in test-node-points builtin-points; do hunt $name; done ;;
        published) for name in etcd-3.5.2 etcd-3.5.5 etcd-3.4.16; do hunt $name; done ;;
        slow) for name in wasmd-0.60.11 geth-1.17.10; do hunt $name; done ;;
        current) for name in etcd cometbft wasmd btcd geth geth-prysm; do hunt $name; done ;;
        test-node) search "$1" 'runs >= 100 and not sizes' 20m 3 e2e/chains/flawed.yaml ;;
        test-node-points) search_points "$1" e2e/chains/flawed.yaml ;;
        builtin-points) search_points "$1" $hunts/builtin.yaml ;;
        etcd-debian)
            scripts/setup.sh chains
            search "$1" 'runs >= 100 and not sizes' 20m 3 examples/etcd.yaml --load 30 --known $hunts/etcd-known.yaml ;;
        etcd-3.5.4)
            NETSPLIT_ETCD=$(scripts/go-node.sh etcd 3.5.4)
            search "$1" 'runs and not sizes' 30m 2 $hunts/etcd.yaml --kinds kill --load 2000 ;;
        etcd-3.5.2)
            NETSPLIT_ETCD=$(scripts/go-node.sh etcd 3.5.2)
            search "$1" '{"Fork", "TransactionLost"} & set(reasons)' 30m 2 $hunts/etcd.yaml --kinds kill --load 2000 ;;
        etcd-3.5.5)
            NETSPLIT_ETCD=$(scripts/go-node.sh etcd 3.5.5)
            search "$1" '"Fork" in reasons' 20m 1 $hunts/etcd.yaml ;;
        etcd-3.4.16)
            local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/$1
            NETSPLIT_ETCD=$prefix/bin/etcd
            [ -x "$NETSPLIT_ETCD" ] || micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge etcd=3.4.16
            search "$1" '{"Fork", "TransactionLost"} & set(reasons)' 10m 1 $hunts/etcd-single.yaml --load 100 ;;
        wasmd-0.60.11)
            NETSPLIT_WASMD=$(scripts/wasmd.sh)/wasmd
            # A node that cannot repeat its state sync keeps running, so it has no crash message.
            local bugs='("height mismatch", "NotRecovered in join", "entry point", "pruning", "transactions")'
            search "$1" "sum(bug in signatures for bug in $bugs) >= 4" 60m 1 $hunts/wasmd.yaml ;;
        geth-1.17.10)
            NETSPLIT_GETH=$(scripts/geth.sh)/geth
            search "$1" '"ancient/chain" in folders' 90m 1 $hunts/geth-prysm.yaml ;;
        etcd)
            NETSPLIT_ETCD=$(scripts/go-node.sh etcd 3.7.5)
            search_current "$1" 1 --load 200 ;;
        cometbft)
            NETSPLIT_COMETBFT=$(scripts/go-node.sh cometbft 0.40.1)
            search_current "$1" 1 --load 50 ;;
        wasmd)
            NETSPLIT_WASMD=$(scripts/go-node.sh wasmd 0.70.4)
            search_current "$1" 1 --load 20 ;;
        gaiad | evmd) search_current "$1" 1 --load 20 --known $hunts/cosmos-known.yaml ;;
        btcd)
            NETSPLIT_BTCD=$(scripts/btcd.sh)/btcd
            search_current "$1" 1 ;;
        geth)
            NETSPLIT_GETH=$(scripts/go-node.sh geth 1.17.12)
            keep=yes
            search "$1" 'runs >= 20' 30m 1 e2e/chains/geth.yaml --load 10 ;;
        geth-prysm)
            NETSPLIT_GETH=$(scripts/go-node.sh geth 1.17.12)
            keep=yes
            # Each run waits for finality, so few of them fit into the time.
            search "$1" 'runs >= 5' 30m 1 "$hunts/$1.yaml" --load 10 ;;
        *) echo "there is no search $1: the first lines of $0 list them" >&2; exit 2 ;;
    esac
}

for name in "${names[@]}"; do hunt "$name"; done
if [ -z "$keep" ]; then rm -rf "$reports"; else echo "the reports are in $reports" >&2; fi
exit $code

#!/usr/bin/env bash
# What `netsplit explore` must find, and where it must find nothing. Prints a line for each search.
# Usage: explore.sh FOLDER_OF_BINARIES [planted] [clean] [published]
set -euo pipefail
netsplit=$(realpath "$1")/netsplit
parts=("${@:2}")
[ ${#parts[@]} != 0 ] || parts=(planted clean published)
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# e2e/chains/flawed.py says what each needs.
declare -A faults_needed=([alone]=1 [torn]=1 [stuck]=1 [orphan]=2 [fragile]=2 [stale]=2)
reports=$(mktemp -d)
export NETSPLIT_STATE_DIR=$reports/state
code=0

# NAME CONDITION ARGUMENT...: the condition is Python, about `runs` that were judged and the `sizes` and `reasons` of the findings.
search() {
    local name=$1 condition=$2 result=ok
    shift 2
    "$netsplit" explore "$@" --seed "${SEED:-1}" --report "$reports/$name" >"$reports/$name.log" 2>&1 || true
    python3 - "$reports/$name/explore.json" "$condition" <<'END' || { result=FAILED; code=1; }
import json, sys
search = json.load(open(sys.argv[1]))
runs = search["runs"]["passed"] + search["runs"]["failed"]
sizes = [len(finding["faults"]) for finding in search["findings"]]
reasons = [finding["reason"] for finding in search["findings"]]
sys.exit(not eval(sys.argv[2]))
END
    printf '%-8s %-7s %s\n' "$name" "$result" "$(tail -n 1 "$reports/$name.log")"
}

planted() {
    local defect
    for defect in "${!faults_needed[@]}"; do
        search "$defect" "${faults_needed[$defect]} in sizes" e2e/chains/flawed.yaml --for 10m --jobs 2 \
            --set "spec.nodes[n].args=[--defect=$defect]"
    done
}

clean() {
    scripts/setup.sh chains
    search none 'runs >= 100 and not sizes' e2e/chains/flawed.yaml --for 15m --jobs 2
    search etcd 'runs >= 100 and not sizes' examples/etcd.yaml --for 15m --jobs 3 --load 30
}

published() {
    local flawed mended options=(docs/reference/findings/etcd-diverges.yaml --for 30m --kinds kill --load 2000 --jobs 2)
    flawed=$(scripts/go-node.sh etcd 3.5.2)
    mended=$(scripts/go-node.sh etcd 3.5.4)
    NETSPLIT_ETCD=$flawed search 3.5.2 '"Fork" in reasons' "${options[@]}"
    NETSPLIT_ETCD=$mended search 3.5.4 'runs and not reasons' "${options[@]}"
}

for part in "${parts[@]}"; do
    case $part in
        planted) planted ;;
        clean) clean ;;
        published) published ;;
        *) echo "there is no part $part: write planted, clean or published" >&2; exit 2 ;;
    esac
done
if [ $code = 0 ]; then rm -rf "$reports"; else echo "the reports are in $reports" >&2; fi
exit $code

#!/usr/bin/env bash
# Runs all checks and tests in stages, then prints each stage's time, the slowest tests, and how many
# runs were repeated and how many tests passed.
#
#   test.sh [STAGE...]     gates, programs, build, tests: all of them in this order, unless some are named
#
# ONLY='test(cut)' runs those tests alone (https://nexte.st/docs/filtersets). SLOW=1 adds the scenarios
# that .config/nextest.toml leaves to `make soak`. CARGO and CARGO_TARGET_DIR are as for cargo.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo=${CARGO:-cargo}
target=${CARGO_TARGET_DIR:-target}
bin=$(realpath -m "$target")/debug
# Slots of .config/nextest.toml.
slots=$((4 * $(nproc)))
[ $# != 0 ] || set -- gates programs build tests

# Prepares what some tests need. If that fails, those tests fail with the reason and all others run.
programs() {
    local part
    for part in setup-cluster setup-observe setup-chains setup-dist cometbft; do
        make --no-print-directory "$part" || echo "*** make $part FAILED: TESTS THAT NEED IT WILL FAIL; ALL OTHERS RUN ***" >&2
    done
    # For the scenario on the oldest Kubernetes, which reports a failure itself.
    if command -v micromamba >/dev/null; then
        NETSPLIT_CLUSTER_VERSION=1.29 NETSPLIT_CLUSTER_HELM=3 e2e/cluster/programs.sh >/dev/null || true
    fi
}

gates() { make --no-print-directory check; }

build() { "$cargo" build --locked --workspace --all-targets; }

# One Kubernetes for all tests. Its script takes it down when its input closes, however this script ends.
hold_cluster() {
    local output
    # With `none`, tests that need a cluster fail and say why.
    export NETSPLIT_HELD_CLUSTER=none
    e2e/cluster/images.sh "$bin" "$bin/images" || return 0
    output=$(mktemp)
    exec {hold}> >(exec e2e/cluster/cluster.sh hold "$bin"/images/netsplit{,-node}.tar >"$output")
    holder=$!
    while kill -0 "$holder" 2>/dev/null && ! grep -q '^ready$' "$output"; do sleep 0.1; done
    if grep -q '^ready$' "$output"; then NETSPLIT_HELD_CLUSTER=$(sed -n 's/^kubeconfig=//p' "$output"); fi
    rm "$output"
}

tests() {
    local hold holder='' code=0 results=target/nextest/default/junit.xml
    rm -f "$results"
    exec {hold}>/dev/null
    [ -n "${NETSPLIT_KUBECONFIG-}" ] || hold_cluster
    # The tests do not inherit the pipe, or a process that outlives them would keep the cluster up.
    NETSPLIT_BIN=$bin "$cargo" nextest run --locked --workspace --test-threads "$slots" ${ONLY:+-E "$ONLY"} \
        ${SLOW:+--ignore-default-filter} {hold}>&- || code=$?
    exec {hold}>&-
    [ -z "$holder" ] || wait "$holder"
    [ -e "$results" ] || return $((code == 0 ? 1 : code))
    cp "$results" "$report"
    return "$code"
}

report=$(mktemp)
trap 'rm -f "$report"' EXIT
times=() failed=
for stage in "$@"; do
    began=$SECONDS
    printf '\n=== %s ===\n' "$stage"
    # In a subshell, in which a failed command still ends the stage.
    set +e
    (set -e; "$stage")
    code=$?
    set -e
    times+=("$(printf '%-10s %3d min %02d s' "$stage" $(((SECONDS - began) / 60)) $(((SECONDS - began) % 60)))")
    if [ $code != 0 ]; then failed=$stage; break; fi
done
printf '\n=== times ===\n'
printf '%s\n' "${times[@]}"
if [ -s "$report" ]; then scripts/results.py "$report"; fi
[ -z "$failed" ] || { echo "FAILED: $failed" >&2; exit 1; }

#!/usr/bin/env bash
# Runs the checks and tests of one tier in stages, then prints each stage's time, the slowest tests, and how many passed.
#
#   test.sh default|all [STAGE...]     programs, gates, build, tests: all of them in this order, unless some are named
#
# The tier is a profile of .config/nextest.toml: `default` for `make test`, and `all` for `make test-all`.
# ONLY='test(cut)' runs only those tests of the tier (https://nexte.st/docs/filtersets). SLOW=1 runs both tiers and the
# scenarios that are otherwise left to `make soak`. CARGO and CARGO_TARGET_DIR are as for cargo.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo=${CARGO:-cargo}
target=${CARGO_TARGET_DIR:-target}
bin=$(realpath -m "$target")/debug
# Slots of .config/nextest.toml.
slots=$((6 * $(nproc)))
tier=${1:?usage: test.sh default|all [STAGE...]}
shift
[ $# != 0 ] || set -- programs gates build tests
stages=$*

is_asked() { [[ " $stages " == *" $1 "* ]]; } # STAGE
refuse() { echo "$*" >&2; exit 2; }
[[ $tier =~ ^(default|all)$ ]] || refuse "there is no tier $tier: write default or all"
for stage in "$@"; do
    [[ $stage =~ ^(programs|gates|build|tests)$ ]] || refuse "there is no stage $stage: STAGES takes programs, gates, build and tests"
done
[[ ${SLOW-} =~ ^1?$ ]] || refuse "SLOW=$SLOW has no meaning: write SLOW=1, or leave it out"
# The scenarios of the soak need the programs of all tiers.
[ -z "${SLOW-}" ] || tier=all

# Installs the programs that some tests need. If that fails, those tests fail with the reason and all others run.
install_programs() {
    local part parts=(setup-cluster setup-chains setup-browser) code=0
    [ "$tier" != all ] || parts+=(setup-observe setup-images setup-dist cometbft)
    for part in "${parts[@]}"; do
        make --no-print-directory "$part" && continue
        echo "*** make $part FAILED: TESTS THAT NEED IT WILL FAIL; ALL OTHERS RUN ***"
        code=1
    done
    # For the scenario on the oldest Kubernetes, which reports a failure itself.
    if [ "$tier" = all ] && command -v micromamba >/dev/null; then
        NETSPLIT_CLUSTER_VERSION=1.29 NETSPLIT_CLUSTER_HELM=3 e2e/cluster/programs.sh >/dev/null || true
    fi
    return "$code"
}

# Downloads need little processor time, so they run beside the gates and the compiler.
start_installer() {
    install_programs >"$installer_log" 2>&1 </dev/null &
    installer=$!
}

# Prints the installer's output as it comes, until the installer has ended.
await_installer() {
    [ -n "$installer" ] || return 0
    tail --lines=+1 --follow --sleep-interval=0.2 --pid="$installer" "$installer_log" >&2
    wait "$installer" || is_installed=no
    installer=''
}

gates() { make --no-print-directory check; }

compile() { "$cargo" build --locked --workspace --all-targets; }

build() {
    compile
    CARGO=$cargo scripts/demo-build.py --check
}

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
    local hold holder='' code=0 results=target/nextest/$tier/junit.xml
    rm -f "$results"
    # The images are packed from these programs, so pods would otherwise run an earlier build.
    is_asked build || compile
    exec {hold}>/dev/null
    [ -n "${NETSPLIT_KUBECONFIG-}" ] || hold_cluster
    # The tests do not inherit the pipe, or a process that outlives them would keep the cluster up.
    NETSPLIT_BIN=$bin "$cargo" nextest run --locked --workspace --profile "$tier" --test-threads "$slots" ${ONLY:+-E "$ONLY"} \
        ${SLOW:+--ignore-default-filter} {hold}>&- || code=$?
    exec {hold}>&-
    [ -z "$holder" ] || wait "$holder" || code=1
    [ -e "$results" ] || return $((code == 0 ? 1 : code))
    cp "$results" "$report"
    return "$code"
}

duration() { printf '%-10s %3d min %02d s' "$1" $(($2 / 60)) $(($2 % 60)); } # NAME SECONDS

report=$(mktemp) installer_log=$(mktemp) installer='' is_installed=yes
trap 'rm -f "$report" "$installer_log"' EXIT
times=() failed=
for stage in "$@"; do
    if [ "$stage" = programs ]; then start_installer; continue; fi
    began=$SECONDS
    printf '\n=== %s ===\n' "$stage"
    [ "$stage" != tests ] || await_installer
    # In a subshell, in which a failed command still ends the stage.
    set +e
    (set -e; "$stage")
    code=$?
    set -e
    times+=("$(duration "$stage" $((SECONDS - began)))")
    if [ $code != 0 ]; then failed=$stage; break; fi
done
# Also after a failure: an installation that is cut short can leave the package manager in a broken state.
await_installer
# Without tests, nothing else reports a missing program.
[ "$is_installed" = yes ] || is_asked tests || failed=${failed:-programs}
times+=("$(duration total "$SECONDS")")
printf '\n=== times ===\n'
printf '%s\n' "${times[@]}"
if [ -n "${ONLY-}" ] || ! is_asked gates || ! is_asked tests; then
    printf '\n%s\n' "This was only a part of the tier: the stages $stages${ONLY:+, and the tests $ONLY}"
elif [ "$tier" != all ]; then
    printf '\n%s\n' "This was the first tier. \`make test-all\` also runs the tests in modules called \`extended\`."
fi
if [ -s "$report" ]; then scripts/results.py "$report" || failed=tests; fi
[ -z "$failed" ] || { echo "FAILED: $failed" >&2; exit 1; }

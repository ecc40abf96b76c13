#!/usr/bin/env bash
# Runs the parts of the soak that docs/internals/soak-tests.md describes, and stops at the first one that fails.
# Usage: run.sh FOLDER_OF_RELEASE_BINARIES [PART...]
#
# Without a part it runs all of them. SOAK is the duration of the part `hour`, and scales `busy`, `clean` and `leases`.
# SEED chooses the disturbances of `hour` and the searches of `explore`.
set -euo pipefail
bin=$(realpath -m "$1")
shift
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
cargo=${CARGO:-cargo}
all=(sim judge examples statistics power upgrades explore kernels dist install machines kubernetes hour busy clean leases)

# Runs parts of the program netsplit-soak. It is built together with the programs, so that it shares their dependencies.
on_real_testnets() { # PART[,PART...]
    [[ ,$1, != *,busy,* ]] || scripts/setup.sh chains
    scripts/release.sh "$cargo" build --release --locked --bins --package netsplit --package netsplit-node --package netsplit-e2e
    "$bin/netsplit-soak" --duration "${SOAK:-1h}" ${SEED:+--seed "$SEED"} --only "$1"
}

# The model spends its time in these crates, and takes many hours unless they are optimized.
soak_judge() {
    local crate options=()
    for crate in plan engine observe chain-api load backend; do
        options+=(--config "profile.dev.package.netsplit-$crate.opt-level=3")
    done
    NETSPLIT_WORLDS=500000 "$cargo" test --locked --workspace --test truth "${options[@]}" -- --nocapture --test-threads 1
}

run() { # PART
    printf '\n=== soak: %s ===\n' "$1"
    case $1 in
    sim) make --no-print-directory sim ;;
    judge) soak_judge ;;
    statistics) make --no-print-directory test-all STAGES=tests SLOW=1 ONLY='binary(scenarios) & test(/^soak::/)' ;;
    power)
        make --no-print-directory test-all STAGES=tests SLOW=1 ONLY='package(netsplit-interposer) & test(/^soak::/)'
        scripts/setup.sh chains
        scripts/soak/power.sh "$bin"
        ;;
    examples | upgrades | explore) "scripts/soak/$1.sh" "$bin" ;;
    kernels)
        scripts/setup.sh kernels
        scripts/soak/kernels.sh "$bin"
        ;;
    dist)
        make --no-print-directory dist
        make --no-print-directory dist-try
        ;;
    install) scripts/soak/install.sh ;;
    machines | kubernetes)
        scripts/setup.sh cluster
        "scripts/soak/$1.sh" "$bin"
        ;;
    *) on_real_testnets "$1" ;;
    esac
}

# Parts may be separated by commas, too.
read -ra parts <<<"${*//,/ }"
for part in "${parts[@]}"; do
    [[ " ${all[*]} " == *" $part "* ]] || { echo "the soak has no part $part: set SOAK_ONLY to one of ${all[*]}" >&2; exit 2; }
done
[ ${#parts[@]} != 0 ] || parts=("${all[@]}")

# netsplit-soak writes one report for all of its parts, so they run together, after the others.
together=''
for part in "${parts[@]}"; do
    case $part in
    hour | busy | clean | leases) together+=${together:+,}$part ;;
    *) run "$part" ;;
    esac
done
[ -z "$together" ] || run "$together"

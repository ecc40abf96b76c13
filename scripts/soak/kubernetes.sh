#!/usr/bin/env bash
# Tries every version of e2e/cluster/versions.txt: all scenarios of a cluster on the oldest and on the newest, and the
# main job with each Helm on those that conda-forge has. A version that cannot be installed here fails.
# Usage: kubernetes.sh FOLDER_OF_RELEASE_BINARIES
set -euo pipefail
bin=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Each version gets a cluster of its own, also if the environment names one for `make test`.
unset NETSPLIT_KUBECONFIG NETSPLIT_IMAGE_REGISTRY

results=() code=0
try() { # WHAT COMMAND...
    local what=$1
    shift
    printf '\n=== %s ===\n' "$what"
    if "$@"; then
        results+=("passed  $what")
    else
        results+=("FAILED  $what")
        code=1
    fi
}

mapfile -t versions < <(awk '!/^#/ {print $1}' e2e/cluster/versions.txt)
mapfile -t of_conda < <(awk '!/^#/ && $2 != "go" {print $1}' e2e/cluster/versions.txt)
for version in "${of_conda[@]}"; do
    for helm in 3 4; do
        try "the main job on $version with Helm $helm" \
            env NETSPLIT_CLUSTER_VERSION="$version" NETSPLIT_CLUSTER_HELM="$helm" scripts/demo-kubernetes.sh "$bin"
    done
done
for version in "${versions[0]}" "${versions[-1]}"; do
    try "all scenarios on $version" \
        env NETSPLIT_CLUSTER_VERSION="$version" make --no-print-directory test-all STAGES='programs build tests' SLOW=1 ONLY='binary(kubernetes)'
done
printf '\n=== versions ===\n'
printf '%s\n' "${results[@]}"
exit "$code"

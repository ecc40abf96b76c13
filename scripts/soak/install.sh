#!/usr/bin/env bash
# Installs the last commit with `cargo install --git`, which knows nothing of the Makefile or of its cache and so compiles
# RocksDB, then runs the main job with those programs.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
commit=$(git -C "$root" rev-parse HEAD)
# Outside the checkout, rustup would take the machine's default.
PATH=$(cd "$root" && rustc --print sysroot)/bin:$PATH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

env -u NETSPLIT_COMMIT -u ROCKSDB_LIB_DIR CARGO_TARGET_DIR="$work/target" \
    "${CARGO:-cargo}" install --locked --git "file://$root" --rev "$commit" --root "$work" netsplit netsplit-node
rm -rf target
for program in netsplit netsplit-node; do
    said=$("bin/$program" --version)
    [[ $said == *"(commit ${commit:0:12})" ]] || { echo "$program --version does not name $commit: $said" >&2; exit 1; }
done
"$root/scripts/demo.sh" bin report

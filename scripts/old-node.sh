#!/usr/bin/env bash
# Builds the built-in node of an earlier commit, once, and prints the program's path.
# Usage: old-node.sh [COMMIT]
set -euo pipefail
commit=${1:-8a47f1d}
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
program=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/old-node-$commit/netsplit-node

if [ ! -x "$program" ]; then
    echo "building the node of $commit, once" >&2
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    git -C "$root" archive "$commit" | tar -x -C "$work"
    [ ! -f "$root/.cargo/rocksdb.toml" ] || cp "$root/.cargo/rocksdb.toml" "$work/.cargo"
    (cd "$work" && CARGO_TARGET_DIR=$work/target "${CARGO:-cargo}" build --locked --release --package netsplit-node)
    install -D "$work/target/release/netsplit-node" "$program"
fi
echo "$program"

#!/usr/bin/env bash
# Compiles contracts/examples into contracts/wasm, which is committed: few toolchains have the target.
# With --check: fails if the sources have changed since.
set -euo pipefail
cd "$(dirname "$0")/../contracts"
sums() { LC_ALL=C; sha256sum src/*.rs examples/*.rs wasm/*.wasm; }

if [ "${1:-}" = --check ]; then
    sums | cmp -s - wasm/SHA256SUMS || { echo "contracts/wasm is older than its sources: run \`make contracts\`" >&2; exit 1; }
    exit
fi

# Each call gets new memory, and pays for it: Rust's own stack of 1 MiB would cost more than most methods.
RUSTFLAGS="-C link-arg=-zstack-size=32768"
for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do RUSTFLAGS+=" --remap-path-prefix=$registry="; done
export RUSTFLAGS CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/../target}/contracts
cargo build --examples --profile contract --target wasm32-unknown-unknown
for source in examples/*.rs; do
    name=$(basename "$source" .rs)
    # Cargo writes an underscore for a hyphen.
    install -D -m 644 "$CARGO_TARGET_DIR/wasm32-unknown-unknown/contract/examples/${name//-/_}.wasm" "wasm/$name.wasm"
done
sums > wasm/SHA256SUMS

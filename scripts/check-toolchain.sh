#!/usr/bin/env bash
# Says what to do if this machine cannot compile netsplit. It is separate from setup.sh, because root often installs the
# packages for another user, and has no Rust itself.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo=${CARGO:-cargo}
needed=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
advice="Install rustup from https://rustup.rs, open a new shell, and try again."
[ -z "${SUDO_USER-}" ] || advice="sudo hides the Rust toolchain of $SUDO_USER. Run make without sudo, or install rustup (https://rustup.rs) for root."
refuse() { printf '%s\n' "$@" >&2; exit 1; }

[ "$(uname -s)" = Linux ] \
    || refuse "netsplit builds and runs only on Linux." "Use a virtual machine, as docs/getting-started/install.md describes."
command -v "$cargo" >/dev/null || refuse "netsplit needs Rust $needed or newer, but \`$cargo\` is not in PATH." "$advice"
found=$("$cargo" --version | cut -d' ' -f2)
printf '%s\n' "$needed" "$found" | sort --version-sort --check=quiet \
    || refuse "netsplit needs Rust $needed or newer, but $(command -v "$cargo") has version $found." "$advice"

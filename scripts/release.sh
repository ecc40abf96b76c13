#!/usr/bin/env bash
# Runs a command that builds a release. Every such build of the Makefile goes through here, so that all have the same
# flags and share what is compiled.
# Usage: release.sh COMMAND [ARGUMENT...]
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)

# Messages of panics and assertions name source files. These get names that say nothing about this machine. Cargo names
# our own files from the root of the checkout already.
read -ra rust <<<"${RUSTFLAGS-}"
rename() { # FOLDER NAME
    rust+=("--remap-path-prefix=$1=$2")
    # The crate `cc` splits its flags at spaces, unless it is told to read them as a shell does.
    CFLAGS="${CFLAGS-} $(printf %q "-ffile-prefix-map=$1=$2")"
    CXXFLAGS="${CXXFLAGS-} $(printf %q "-ffile-prefix-map=$1=$2")"
}
rename "$(cd "$root" && rustc --print sysroot)" rust
rename "${CARGO_HOME:-$HOME/.cargo}" cargo
rename "$(realpath -ms "${CARGO_TARGET_DIR:-$root/target}")" target
CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${rust[*]}")
export CARGO_ENCODED_RUSTFLAGS CFLAGS CXXFLAGS CC_SHELL_ESCAPED_FLAGS=1

# version/build.rs finds the commit itself, but is not run again after an edit.
if [ -z "${NETSPLIT_COMMIT-}" ] && [ -e "$root/.git" ] \
    && [ -n "$(git -C "$root" --no-optional-locks status --porcelain --untracked-files=no)" ]; then
    NETSPLIT_COMMIT=$(git -C "$root" rev-parse --short=12 HEAD)-modified
    export NETSPLIT_COMMIT
fi
exec "$@"

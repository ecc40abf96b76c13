#!/usr/bin/env bash
# Installs Lodestar, a consensus client of Ethereum, once for each content of the folder `lodestar`, and prints the
# folder of its program. It needs npm, and either Node.js 20 anywhere on the PATH or micromamba to install that.
# Lodestar's version ranges admit packages that it no longer works with, which the `overrides` of package.json rule out.
# They also replace snappy with a version that comes compiled, and has the one function that Lodestar calls.
# After changing that file, run `npm install --package-lock-only --omit-lockfile-registry-resolved` in its folder.
# Run it twice if there was no lock file, because npm's first result does not pass `npm ci`.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)/lodestar
inputs=("$here"/{package.json,package-lock.json,lodestar.sh,node20.cjs})
cache=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit

die() { echo "$*" >&2; exit 1; }

# This release of Lodestar has a native module, blst, that was never built for the current Node.js.
node_20() {
    local candidate own=$cache/nodejs-20
    while read -r candidate; do
        [[ $("$candidate" --version) != v20.* ]] || { realpath "$candidate"; return; }
    done < <(PATH=$PATH:$own/bin type -ap node)
    command -v micromamba >/dev/null \
        || die "Lodestar $version needs Node.js 20: add it to the end of the PATH, or install micromamba, which then fetches it"
    echo "installing Node.js 20 from conda-forge, once" >&2
    micromamba create --quiet --yes --prefix "$own" --override-channels --channel conda-forge nodejs=20 >&2 || exit
    echo "$own/bin/node"
}

command -v npm >/dev/null || die "Lodestar is installed with npm, which is not on the PATH (https://nodejs.org)"
version=$(node -p 'require(process.argv[1]).dependencies["@chainsafe/lodestar"]' "$here/package.json")
folder=$cache/lodestar-$version-$(cat "${inputs[@]}" | sha256sum | cut -c1-16)

mkdir -p "$cache"
exec 9>"$cache/lodestar.lock"
flock 9
runtime=$(node_20)
if [ ! -d "$folder" ]; then
    echo "installing Lodestar $version, once (a minute or two)"
    partial=$(mktemp -d "$cache/lodestar.XXXXXX")
    trap 'rm -rf "$partial"' EXIT
    cd "$partial"
    cp "${inputs[@]}" .
    mv lodestar.sh lodestar
    # Some install scripts download programs that the lock file does not cover.
    npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
    mkdir runtime
    ln -s "$runtime" runtime/node
    ./lodestar --version >/dev/null
    chmod 755 .
    mv "$partial" "$folder"
fi >&2
# The Node.js that it was installed with may have been upgraded since.
[ "$(readlink "$folder/runtime/node")" = "$runtime" ] || ln -sf "$runtime" "$folder/runtime/node"
echo "$folder"

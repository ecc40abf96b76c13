#!/usr/bin/env bash
# Installs Lodestar, a consensus client of Ethereum, once for each content of the folder `lodestar`, and prints the
# folder of its program. It needs Node.js 20, npm, and what node-gyp needs: Python, make and a C++ compiler.
# Lodestar's version ranges admit packages that it no longer works with, which the `overrides` of package.json rule out.
# After changing that file, run `npm install --package-lock-only --omit-lockfile-registry-resolved` in its folder.
# Run it twice if there was no lock file, because npm's first result does not pass `npm ci`.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)/lodestar
inputs=("$here"/{package.json,package-lock.json,lodestar.sh,node20.cjs})
cache=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit

command -v npm >/dev/null || { echo "Lodestar needs Node.js 20 and npm, which are not installed" >&2; exit 1; }
version=$(node -p 'require(process.argv[1]).dependencies["@chainsafe/lodestar"]' "$here/package.json")
# A compiled module works only with the Node.js ABI that it was built for.
digest=$(node -p process.versions.modules | cat - "${inputs[@]}" | sha256sum | cut -c1-16)
folder=$cache/lodestar-$version-$digest

mkdir -p "$cache"
exec 9>"$cache/lodestar.lock"
flock 9
if [ ! -d "$folder" ]; then
    echo "installing Lodestar $version, once (a few minutes)"
    partial=$(mktemp -d "$cache/lodestar.XXXXXX")
    trap 'rm -rf "$partial"' EXIT
    cd "$partial"
    cp "${inputs[@]}" .
    mv lodestar.sh lodestar
    # Some install scripts download programs that the lock file does not cover. Only snappy has to be compiled.
    npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
    prefix=$(node -p 'path.resolve(process.execPath, "../..")')
    # Without this variable, node-gyp downloads the headers even if they are installed.
    [ ! -f "$prefix/include/node/node.h" ] || export npm_config_nodedir=$prefix
    npm_config_build_from_source=true npm rebuild --loglevel=error snappy
    ./lodestar --version >/dev/null
    chmod 755 .
    mv "$partial" "$folder"
fi >&2
echo "$folder"

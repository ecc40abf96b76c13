#!/usr/bin/env bash
# Runs Node.js with the @grafana/data of package-lock.json, which it installs the first time.
# After a change to package.json, in this folder: npm install --package-lock-only
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
home=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/observe-node
command -v node >/dev/null || { echo "these tests need Node.js 26 or newer, which is not on the PATH (https://nodejs.org)" >&2; exit 1; }
mkdir -p "$home"
(
    flock 9
    if ! cmp -s "$here/package-lock.json" "$home/installed.json"; then
        rm -f "$home/installed.json"
        cp "$here"/{package.json,package-lock.json,.npmrc} "$home"
        cd "$home"
        npm ci --loglevel=error
        cp package-lock.json installed.json
    fi
) 9>"$home/lock" >&2 </dev/null
NODE_PATH=$home/node_modules exec node "$@"

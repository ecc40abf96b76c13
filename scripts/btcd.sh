#!/usr/bin/env bash
# Builds btcd, an implementation of Bitcoin, once, and prints its folder. It needs Go.
set -euo pipefail
version=0.26.2
folder=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/btcd-$version

if [ ! -x "$folder/btcd" ]; then
    echo "building btcd $version, once (about a minute of processor time)"
    mkdir -p "$folder"
    partial=$(mktemp -d "$folder/partial.XXXXXX")
    trap 'rm -rf "$partial"' EXIT
    GOWORK=off GOGC=400 GOBIN=$partial go install -trimpath -ldflags '-s -w' "github.com/btcsuite/btcd@v$version"
    mv "$partial/btcd" "$folder"
fi >&2
echo "$folder"

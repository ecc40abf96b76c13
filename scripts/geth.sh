#!/usr/bin/env bash
# Builds geth, an execution client of Ethereum, once, and prints its folder. It needs Go and a C compiler.
set -euo pipefail
version=1.17.10
folder=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/geth-$version

if [ ! -x "$folder/geth" ]; then
    echo "building geth $version, once (about five minutes of processor time)"
    mkdir -p "$folder"
    partial=$(mktemp -d "$folder/partial.XXXXXX")
    trap 'rm -rf "$partial"' EXIT
    # Without cgo, geth checks signatures with a slower library.
    CGO_ENABLED=1 GOWORK=off GOGC=400 GOBIN=$partial \
        go install -trimpath -ldflags '-s -w' "github.com/ethereum/go-ethereum/cmd/geth@v$version"
    mv "$partial/geth" "$folder"
fi >&2
echo "$folder"

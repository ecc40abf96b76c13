#!/usr/bin/env bash
# Builds a release of another project's node from its Go module, once, and prints the program's path.
# Usage: go-node.sh cometbft|etcd|geth|wasmd VERSION
set -euo pipefail
[ $# = 2 ] || { echo "usage: go-node.sh cometbft|etcd|geth|wasmd VERSION" >&2; exit 2; }
name=$1 version=$2
case $name in
    cometbft) package=github.com/cometbft/cometbft/cmd/cometbft ;;
    etcd) package=go.etcd.io/etcd/server/v3 ;;
    geth) package=github.com/ethereum/go-ethereum/cmd/geth ;;
    wasmd) package=github.com/CosmWasm/wasmd/cmd/wasmd ;;
    *) echo "there is no node $name: write cometbft, etcd, geth or wasmd" >&2; exit 2 ;;
esac
program=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/$name-$version/$name

if [ ! -x "$program" ]; then
    echo "building $name $version, once (up to six minutes on two cores)" >&2
    module=$(mktemp -d)
    trap 'rm -rf "$module"' EXIT
    cd "$module"
    export CGO_ENABLED=0 GOWORK=off GOGC=400
    flags='-s -w -checklinkname=0'
    # `go install` refuses a module with `replace` lines.
    if [ "$name" = wasmd ]; then
        # wasmd needs its replacements, so it is built in a copy of its module.
        release=${package%/cmd/*}@v$version CGO_ENABLED=1
        go mod download "$release" >&2
        cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' "$release")/." .
        # The program loads this library when it starts, and must outlive Go's module cache.
        library=$(go list -deps -f '{{.Dir}}' "$package" | grep '/wasmvm.*/internal/api$')/libwasmvm.$(uname -m).so
        install -D -m 644 -t "$(dirname "$program")" "$library"
        flags+=" -r \$ORIGIN -X github.com/cosmos/cosmos-sdk/version.Version=$version"
    else
        # etcd's replacements name folders outside its module. They do not apply to a dependency of an empty module.
        go mod init node >&2
        go get -tool "$package@v$version" >&2
    fi
    go build -trimpath -ldflags "$flags" -o "$program" "$package" >&2
fi
echo "$program"

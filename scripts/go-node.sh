#!/usr/bin/env bash
# Builds a release of another project's node from its Go module, once, and prints the program's path.
# Usage: go-node.sh cometbft|etcd|geth VERSION
set -euo pipefail
[ $# = 2 ] || { echo "usage: go-node.sh cometbft|etcd|geth VERSION" >&2; exit 2; }
name=$1 version=$2
case $name in
    cometbft) package=github.com/cometbft/cometbft/cmd/cometbft ;;
    etcd) package=go.etcd.io/etcd/server/v3 ;;
    geth) package=github.com/ethereum/go-ethereum/cmd/geth ;;
    *) echo "there is no node $name: write cometbft, etcd or geth" >&2; exit 2 ;;
esac
program=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/$name-$version/$name

if [ ! -x "$program" ]; then
    echo "building $name $version, once (up to four minutes on two cores)" >&2
    # `go install` refuses a module with `replace` lines, as etcd's is, so it becomes a dependency of an empty one.
    module=$(mktemp -d)
    trap 'rm -rf "$module"' EXIT
    cd "$module"
    export CGO_ENABLED=0 GOWORK=off GOGC=400
    go mod init node >&2
    go get -tool "$package@v$version" >&2
    go build -ldflags '-s -w -checklinkname=0' -o "$program" "$package" >&2
fi
echo "$program"

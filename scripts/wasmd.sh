#!/usr/bin/env bash
# Builds wasmd, a Cosmos SDK chain, once, and prints the folder of its programs. It needs Go, patch and a C compiler.
#
#   wasmd         the released code
#   wasmd-v2      the version to which governance upgrades it (wasmd/v2.patch)
#   wasmd-faulty  a version that computes another app hash (wasmd/faulty.patch)
#   otherd        the released code with another name and address prefix, since the bundled chain may assume neither
set -euo pipefail
version=0.60.11
module=github.com/CosmWasm/wasmd
patches=$(cd "$(dirname "$0")/wasmd" && pwd)
recipe=$(cat "$0" "$patches"/*.patch | sha256sum | cut -c1-16)
folder=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/wasmd-$version-$recipe

# Usage: build NAME ADDRESS_PREFIX [PATCH]
build() {
    local sdk=github.com/cosmos/cosmos-sdk/version suffix=${3:+-$3}
    local flags="-s -w -checklinkname=0 -r \$ORIGIN -X $sdk.AppName=$1 -X $sdk.Version=$version$suffix"
    [ -z "$suffix" ] || patch --quiet --strip=1 --input="$patches/$3.patch"
    go build -trimpath -ldflags "$flags -X $module/app.Bech32Prefix=$2 -X $module/app.NodeDir=.$1" \
        -o "$folder/$1$suffix" ./cmd/wasmd
    [ -z "$suffix" ] || patch --quiet --strip=1 --input="$patches/$3.patch" --reverse
}

# Tests that start together wait for one build.
mkdir -p "$folder"
exec 9>"$folder/.lock"
flock 9
if [ ! -e "$folder/.complete" ]; then
    echo "building wasmd $version, once (about ten minutes of processor time)" >&2
    copy=$(mktemp -d)
    trap 'rm -rf "$copy"' EXIT
    cd "$copy"
    export CGO_ENABLED=1 GOWORK=off GOGC=400
    # `go install` refuses a module with `replace` lines, so the build runs in a copy of the module.
    go mod download "$module@v$version"
    cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' "$module@v$version")/." .
    # The programs load this library when they start, and must outlive Go's module cache.
    library=$(go list -f '{{.Dir}}' github.com/CosmWasm/wasmvm/v2/internal/api)/libwasmvm.$(uname -m).so
    install -D -m 644 -t "$folder" "$library"
    build wasmd wasm
    build wasmd wasm v2
    build wasmd wasm faulty
    build otherd other
    touch "$folder/.complete"
fi >&2
echo "$folder"

#!/usr/bin/env bash
# Builds wasmd, a Cosmos SDK chain, once, and prints the folder of its programs. It needs Go and a C compiler.
# The folder also has `otherd`: the same code with another name and address prefix, on which the tests show that
# the bundled chain assumes neither.
set -euo pipefail
version=0.60.11
module=github.com/CosmWasm/wasmd
folder=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/wasmd-$version

# Usage: build NAME ADDRESS_PREFIX
build() {
    local sdk=github.com/cosmos/cosmos-sdk/version
    local flags="-s -w -checklinkname=0 -r $folder -X $sdk.AppName=$1 -X $sdk.Version=$version"
    go build -trimpath -ldflags "$flags -X $module/app.Bech32Prefix=$2 -X $module/app.NodeDir=.$1" \
        -o "$folder/$1.partial" ./cmd/wasmd
    mv "$folder/$1.partial" "$folder/$1"
}

if [ ! -x "$folder/wasmd" ] || [ ! -x "$folder/otherd" ]; then
    echo "building wasmd $version, once (about eight minutes of processor time)" >&2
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
    build otherd other
fi >&2
echo "$folder"

#!/usr/bin/env bash
# Makes the images of netsplit from its release binaries, and the node shim.
# Usage: images.sh FOLDER_OF_BINARIES FOLDER_OF_IMAGES
# Their tag is the version, as in the chart and in the Dockerfile, unless $NETSPLIT_IMAGE_TAG is set.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
bin=$1 out=$2 tag=${NETSPLIT_IMAGE_TAG:-$(sed -n 's/^version = "\(.*\)"$/\1/p' "$here/../../Cargo.toml")}

mkdir -p "$out"
# The shim also runs in users' images, so it is linked statically. It has its own target folder: in a shared
# one, each build would replace the other's binary.
"$here/../../scripts/release.sh" \
    "${CARGO:-cargo}" rustc --quiet --release --locked --manifest-path "$here/../../Cargo.toml" --package netsplit-node-shim \
    --bin netsplit-keeper --target-dir "$out/static" -- -C target-feature=+crt-static

"$here/../../scripts/dist/notices.py" --system >"$out/notices.$$"
trap 'rm "$out/notices.$$"' EXIT
notices=("$here/../../LICENSE=/usr/share/doc/netsplit/LICENSE" "$out/notices.$$=/usr/share/doc/netsplit/THIRD-PARTY-NOTICES")

python3 "$here/image.py" "$out/netsplit.tar" "localhost/netsplit:$tag" --libraries --strip --user 65532:65532 \
    --entry /netsplit "$bin/netsplit=/netsplit" "$out/static/release/netsplit-keeper=/netsplit-keeper" "${notices[@]}"
python3 "$here/image.py" "$out/netsplit-node.tar" "localhost/netsplit-node:$tag" --libraries --strip --user 65532:65532 \
    --entry /netsplit-node "$bin/netsplit-node=/netsplit-node" "${notices[@]}"

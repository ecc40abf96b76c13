#!/usr/bin/env bash
# Lays netsplit out below a folder, which then works wherever it is moved: for `make install`, the archive and the .deb.
# Usage: install.sh FOLDER_OF_BINARIES PREFIX
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
bin=$1 prefix=$2
docs=$prefix/share/doc/netsplit
umask 022

install -D -m 0755 -t "$prefix/bin" "$bin/netsplit" "$bin/netsplit-node"
# No such line where RocksDB is compiled into the node.
library=$(ldd "$bin/netsplit-node" | sed -n 's/^\s*librocksdb\.so => \(.*\)/\1/p' | sed 's/ (0x[0-9a-f]*)$//')
[ "$library" != "not found" ] || { echo "$bin/netsplit-node finds no librocksdb.so: run \`make build\`" >&2; exit 1; }
if [ -n "$library" ]; then
    install -D -m 0644 -t "$prefix/lib/netsplit" "$library"
    "$here/relocate.py" "$prefix/bin/netsplit-node"
fi

completions() { # SHELL FILE
    "$bin/netsplit" completions "$1" | install -D -m 0644 /dev/stdin "$prefix/share/$2"
}
completions bash bash-completion/completions/netsplit
completions fish fish/vendor_completions.d/netsplit.fish
completions zsh zsh/site-functions/_netsplit

install -D -m 0644 -t "$docs" "$here"/../../{LICENSE,*.md}
# With what the pages link to.
linked=(docs examples charts contracts/examples contracts/src/abi.rs proto/proto operator/spec/wan scripts/dashboards.py)
(cd "$here/../.." && find "${linked[@]}" -type f -print0) | while IFS= read -rd '' page; do
    install -D -m 0644 "$here/../../$page" "$docs/$page"
done
"$here/notices.py" >"$docs/THIRD-PARTY-NOTICES"

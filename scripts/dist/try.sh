#!/usr/bin/env bash
# Tries what `make dist` wrote, as a new user would: the checksums, then the archive's main job in an empty folder with an
# empty environment, within a minute. Root does that as a user without an account.
# Usage: try.sh FOLDER
set -euo pipefail
limit=60
(cd "$1" && sha256sum --quiet --check SHA256SUMS)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$1"/netsplit-*-linux-*.tar.gz "$work/archive.tar.gz"
as_user=()
if [ "$(id -u)" = 0 ]; then
    chown -R 54321:54321 "$work"
    as_user=(setpriv --reuid=54321 --regid=54321 --clear-groups)
fi

cd "$work"
began=$SECONDS
"${as_user[@]}" env -i HOME="$work" PATH=/usr/bin:/bin timeout --verbose --kill-after=10 "$limit" sh -eu <<'END'
mkdir 'any where' empty
tar -xzf archive.tar.gz -C 'any where' --strip-components=1
PATH="$PWD/any where/bin:$PATH"
cd empty
netsplit --version
netsplit init
netsplit run split-brain.yaml
END
echo "from the archive to a verdict: $((SECONDS - began)) s of at most $limit"

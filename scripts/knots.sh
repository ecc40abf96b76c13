#!/usr/bin/env bash
# Unpacks Bitcoin Knots from Debian sid, once, and prints the folder of `bitcoind` and `bitcoin-cli`. It needs apt and
# Debian's archive keyring. It installs nothing, and changes neither apt's configuration nor its package lists.
# Sid keeps only the newest version of a package, so the libraries are not pinned. Once it has dropped this version of
# Knots, choose another one with NETSPLIT_KNOTS_VERSION.
set -euo pipefail
version=${NETSPLIT_KNOTS_VERSION:-29.4.knots20260508.3-1}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit
folder=$cache/knots-$version
keyring=/usr/share/keyrings/debian-archive-keyring.gpg

fail() {
    echo "$*" >&2
    exit 1
}

# Downloads Knots and its libraries into the current folder.
download() {
    local libraries
    mkdir -p lists/partial partial sources
    touch status
    echo "deb [signed-by=$keyring] http://deb.debian.org/debian sid main" >sources.list
    # The machine's proxy settings still apply. Its hooks do not, because they would act on its own lists.
    cat >apt.conf <<EOF
Dir::Etc { SourceList "$PWD/sources.list"; SourceParts "$PWD/sources"; };
Dir::State "$PWD" { status "$PWD/status"; };
Dir::Cache "$PWD" { archives "$PWD"; };
Acquire::Languages "none";
#clear APT::Update;
EOF
    apt-get -c apt.conf -qq --error-on=any update
    apt-get -c apt.conf -qq download "bitcoin-knots=$version" ||
        fail "cannot download Bitcoin Knots $version; if sid has dropped it, set NETSPLIT_KNOTS_VERSION to:" \
            "$(apt-cache -c apt.conf show bitcoin-knots | sed -n 's/^Version: //p')"
    # The other dependencies only set up a system service.
    libraries=$(dpkg-deb --field bitcoin-knots_*.deb Depends | tr , '\n' | grep '^ *lib' | paste -sd,)
    apt-get -c apt.conf -qq --download-only --no-install-recommends satisfy "$libraries"
}

# Usage: wrap PROGRAM. Sid's libraries need its C library, which works only with its own loader.
wrap() {
    local loaders=(root/usr/lib/*/ld-linux*.so.*)
    cat >"$1" <<EOF
#!/bin/sh
here=\$(dirname "\$(readlink -f "\$0")")
exec "\$here/${loaders[0]}" --library-path "\$here/${loaders[0]%/*}" "\$here/root/usr/bin/$1" "\$@"
EOF
    chmod 755 "$1"
}

mkdir -p "$cache"
exec 9>"$cache/knots.lock"
flock 9
if [ ! -d "$folder" ]; then
    command -v apt-get >/dev/null || fail "Bitcoin Knots is downloaded with apt-get, which is not installed"
    [ -f "$keyring" ] || fail "$keyring is missing: install the package debian-archive-keyring"
    echo "downloading Bitcoin Knots $version, once"
    packages=$(mktemp -d)
    partial=$(mktemp -d "$cache/knots.XXXXXX")
    trap 'rm -rf "$packages" "$partial"' EXIT
    chmod 755 "$packages" "$partial"
    cd "$packages"
    download
    cd "$partial"
    for package in "$packages"/*.deb; do
        dpkg-deb --extract "$package" root
    done
    wrap bitcoind
    wrap bitcoin-cli
    ./bitcoind -datadir="$packages" --version >/dev/null
    mv "$partial" "$folder"
fi >&2
echo "$folder"

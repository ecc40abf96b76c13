#!/usr/bin/env bash
# Fetches the library that the RocksDB project publishes, since compiling it takes a quarter of an hour on two
# cores. cargo links it in this checkout through .cargo/rocksdb.toml, which .cargo/config.toml includes.
# Prints the library's folder.
#
# Without one, or with NETSPLIT_COMPILE_ROCKSDB=1, it prints nothing and cargo compiles RocksDB.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Checksum of each tested version's archive; the crate in Cargo.lock selects the version.
declare -A sha256=([11.8.1]=826c39c35f6a59b7ec9833dd0a813188f310506129ef5e19518611ddbc67ad2d)
config=.cargo/rocksdb.toml
version=$(sed -n '/^name = "librocksdb-sys"$/{n;s/.*+\(.*\)"$/\1/p}' Cargo.lock)
machine=$(uname -m)
folder=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/rocksdb-$version-$machine

compile() { # WHY
    rm -f "$config"
    echo "RocksDB will be compiled, which takes a quarter of an hour on two cores: $1" >&2
    exit 0
}

fetch() {
    local inside work
    case $machine in
    x86_64) inside=librocksdbjni-linux64.so ;;
    aarch64) inside=librocksdbjni-linux-aarch64.so ;;
    *) compile "no library is published for $machine" ;;
    esac
    getconf GNU_LIBC_VERSION >/dev/null 2>&1 || compile "the published library needs glibc"
    [ -n "${sha256[$version]-}" ] || compile "scripts/rocksdb.sh does not know version $version"
    command -v mvn >/dev/null || compile "Maven, which would download it instead, is not installed.
To save that time, press Ctrl-C, run this, and try again:
  sudo apt-get update && sudo apt-get install -y maven"
    mkdir -p "$folder"
    work=$(mktemp -d "$folder.XXXXXX")
    # shellcheck disable=SC2064
    trap "rm -rf '$work'" EXIT
    mvn --quiet --batch-mode --color never dependency:copy -DoutputDirectory="$work" \
        -Dartifact="org.rocksdb:rocksdbjni:$version:jar:linux64" >&2 || compile "mvn could not fetch it"
    sha256sum --quiet --check <<<"${sha256[$version]}  $work/rocksdbjni-$version-linux64.jar" >&2 \
        || compile "the archive that mvn fetched has a wrong checksum"
    python3 -m zipfile --extract "$work/rocksdbjni-$version-linux64.jar" "$work"
    chmod 644 "$work/$inside"
    mv "$work/$inside" "$folder/librocksdb.so"
}

[ -z "${NETSPLIT_COMPILE_ROCKSDB-}" ] || compile "NETSPLIT_COMPILE_ROCKSDB is set"
[ -e "$folder/librocksdb.so" ] || fetch

text="# Written by scripts/rocksdb.sh.
[env]
ROCKSDB_LIB_DIR = \"$folder\""
[ "$(cat "$config" 2>/dev/null)" = "$text" ] || echo "$text" >"$config"
echo "$folder"

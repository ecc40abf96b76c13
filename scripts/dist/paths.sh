#!/usr/bin/env bash
# Fails if anything that pack.sh has packed names a folder of this machine's build.
# Usage: paths.sh FOLDER
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)

patterns=()
for folder in "$root" "$(realpath -ms "${CARGO_TARGET_DIR:-$root/target}")" "${CARGO_HOME:-$HOME/.cargo}" \
    "$(cd "$root" && rustc --print sysroot)" "${XDG_CACHE_HOME:-$HOME/.cache}/netsplit"; do
    # A folder such as /src is a part of many paths, and says nothing about a machine.
    [[ $folder != /*/* ]] || patterns+=(-e "$folder/")
done

contents() { # FILE
    case $1 in
    *.deb) dpkg-deb --fsys-tarfile "$1" ;;
    *gz) gzip -dc "$1" ;;
    # An image's layer is not compressed.
    *) cat "$1" ;;
    esac
}

code=0
for file in "$1"/*; do
    found=$(contents "$file" | { LC_ALL=C grep -aoF "${patterns[@]}" || [ $? = 1 ]; } | sort -u)
    [ -z "$found" ] || { echo "$file names folders of this machine: ${found//$'\n'/ }" >&2; code=1; }
done
exit $code

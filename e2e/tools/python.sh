#!/usr/bin/env bash
# Runs Python with the packages of requirements.txt, which it installs the first time.
set -euo pipefail
wanted=$(dirname "${BASH_SOURCE[0]}")/requirements.txt
home=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/observe
mkdir -p "$home"
(
    flock 9
    if ! cmp -s "$wanted" "$home/requirements.txt"; then
        python3 -m venv "$home"
        "$home/bin/pip" install --quiet --disable-pip-version-check --requirement "$wanted"
        cp "$wanted" "$home"
    fi
) 9>"$home/lock" >&2
exec "$home/bin/python" -B "$@"

#!/usr/bin/env bash
# Checks the workflows by actionlint, which it installs once: from conda-forge, or from its Go module. A workflow may run
# nothing but `make`, so that all it does can be tried on any machine.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=1.7.12
folder=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/tools/actionlint-$version

if grep -nE '^[ -]*run:' .github/workflows/*.yml | grep -vE 'run: (sudo )?make [^;&|`]*$' >&2; then
    echo "these steps run something else than one \`make\`: give it a target in the Makefile" >&2
    exit 1
fi

if [ ! -x "$folder/bin/actionlint" ]; then
    if command -v micromamba >/dev/null; then
        micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge "actionlint=$version"
    elif command -v go >/dev/null; then
        GOBIN=$folder/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
    else
        # As with the test cluster, which needs one of the two as well: all other checks and tests still run.
        echo "*** THE WORKFLOWS WERE NOT CHECKED: actionlint needs Go (https://go.dev/dl) or micromamba ***" >&2
        exit
    fi
fi
"$folder/bin/actionlint" .github/workflows/*.yml

#!/usr/bin/env bash
# Runs each experiment of examples/ several times, each time on a new testnet. Every run must end with the verdict that
# the example's comment says; nothing is repeated.
# Usage: examples.sh FOLDER_OF_BINARIES [RUNS [EXAMPLE...]]
set -euo pipefail
netsplit=$(realpath "$1")/netsplit
runs=${2:-5}
cd "$(dirname "${BASH_SOURCE[0]}")/../../examples"
examples=("${@:3}")
# swap.sh, not `netsplit run`, starts the experiments of swap.yaml.
[ ${#examples[@]} != 0 ] || mapfile -t examples < <(grep -l '^kind: Experiment' -- *.yaml | grep -vx swap.yaml)

declare -A fails=([majority]=1 [selfish]=1 [exposed]=1 [faulty-release]=1 [devnet-slashing]=1)
NETSPLIT_COMETBFT=$(../scripts/cometbft.sh)/cometbft
../scripts/setup.sh chains
if [[ " ${examples[*]} " = *" cosmos"* ]]; then
    PATH=$(../scripts/wasmd.sh):$PATH
fi
if [[ " ${examples[*]} " = *" ethereum"* ]]; then
    PATH=$(../scripts/geth.sh):$PATH
fi
if [[ " ${examples[*]} " = *" bitcoin.yaml "* ]]; then
    PATH=$(../scripts/knots.sh):$PATH
    PATH=$(../scripts/btcd.sh):$PATH
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
NETSPLIT_STATE_DIR=$work/state
NETSPLIT_ABCI_CLI=$(dirname "$NETSPLIT_COMETBFT")/abci-cli
export NETSPLIT_COMETBFT NETSPLIT_ABCI_CLI NETSPLIT_STATE_DIR

# release.yaml needs two different builds beside it. A byte at the end changes a program's digest, but not its behaviour.
cp -r . "$work/examples"
cd "$work/examples"
for version in old new; do install -D "$netsplit-node" "$version/netsplit-node"; done
echo >>new/netsplit-node

experiments() { awk '/^kind:/ {is = $2 == "Experiment"} is && sub(/^(metadata: *\{| +)name: */, "") {sub(/[},].*/, ""); print; is = 0}' "$1"; }

code=0
for example in "${examples[@]}"; do
    if [[ $example = ethereum-devnet* && -z ${NETSPLIT_BEACON_CHAIN-} ]]; then
        echo "skipped without Prysm (NETSPLIT_BEACON_CHAIN and NETSPLIT_VALIDATOR): $example"
        continue
    fi
    names=$(experiments "$example")
    [ -n "$names" ] || { echo "$example has no experiment" >&2; exit 2; }
    for name in $names; do
        right=0
        for ((run = 0; run < runs; run++)); do
            ended=0
            printed=$("$netsplit" run "$example" --name "$name" 2>&1) || ended=$?
            if [ $ended = "${fails[$name]-0}" ]; then
                right=$((right + 1))
            else
                echo "$printed" >&2
                code=1
            fi
        done
        echo "$right of $runs with exit code ${fails[$name]-0}: $example, $name"
    done
done
exit $code

#!/usr/bin/env bash
# Experiments on a cluster of two machines, with small packets, no fragments and cached names (e2e/cluster/second.sh).
# Usage: machines.sh FOLDER_OF_BINARIES [FOLDER_OF_IMAGES]
# Without the second folder it makes the images. It breaks its cluster, so that has a slot of its own.
set -euo pipefail
bin=$(realpath "$1")
images=$(realpath -m "${2:-$bin/images}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
cluster=e2e/cluster/cluster.sh
export NETSPLIT_CLUSTER_MACHINES=2 NETSPLIT_CLUSTER_SLOT=${NETSPLIT_CLUSTER_SLOT:-10}
namespace=machines
operators=app.kubernetes.io/name=netsplit
ports='26603, 26604 and 26605'
work=$(mktemp -d)

k() { kubectl --namespace "$namespace" "$@"; }
netsplit() { "$bin/netsplit" --on kubernetes --namespace "$namespace" "$@"; }
die() { echo "$*" >&2; exit 1; }
has() { [[ $1 == *"$2"* ]] || die "expected \"$2\" in: $1"; } # TEXT PART

until_ok() { # SECONDS WHAT COMMAND...
    local deadline=$((SECONDS + $1)) what=$2
    shift 2
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || die "not in time: $what"
        sleep 0.2
    done
}

# === Testnet, operator, experiments ===

# Two validators on each machine: neither has the votes for a block.
testnet() { # [FURTHER_FIELD]
    k delete experiments.netsplit.dev --all >/dev/null
    if k get testnets.netsplit.dev/across >/dev/null 2>&1; then netsplit down; fi
    cat >"$work/across.yaml" <<YAML
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: across}
spec:
  consensus: {bft: {blockTime: 500ms}}
  nodes:
    - {name: near, role: validator, count: 2, nodeSelector: {kubernetes.io/hostname: node-0}}
    - {name: far, role: validator, count: 2, nodeSelector: {kubernetes.io/hostname: node-1}}
  ${1-}
YAML
    netsplit up -f "$work/across.yaml" --detach >/dev/null
}

split() { echo "{at: 2s, for: $1, partition: [[near-0, near-1], [far-0, far-1]]}"; } # LASTS
rate() { echo "{at: 2s, for: $1, link: {from: [near], to: [far], rate: 10mbit}}"; }  # LASTS
stalls='{stall: {within: 5s}}, {recover: {within: 10s}}, {agreement: {}}'
goes_on='{progress: {within: 5s}}, {agreement: {}}'

begin() { # NAME FAULT EXPECTATIONS
    k apply -f - >/dev/null <<YAML
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: $1}
spec: {testnet: across, faults: [$2], expect: [$3]}
YAML
}

status_of() { k get "experiments.netsplit.dev/$1" --output "jsonpath={.status.$2}"; } # NAME FIELD
is_proven() { [ "$(status_of "$1" 'faults[*].state')" = proven ]; }
until_proven() { until_ok 90 "the fault of $1 is proven" is_proven "$1"; }

ends() { # NAME PHASE [FIRST_CODE PART_OF_FIRST_REASON]
    k wait "experiments.netsplit.dev/$1" --for=condition=Complete --timeout=3m >/dev/null
    status_of "$1" summary
    has "$(status_of "$1" phase)" "$2"
    has "$(status_of "$1" reason)" "${3-}"
    [ $# -lt 4 ] || has "$(status_of "$1" 'reasons[0]')" "$4"
}

leader() {
    local holder
    holder=$(k get lease/netsplit-operator --output 'jsonpath={.spec.holderIdentity}')
    echo "${holder%-*}"
}
leads_on() { [ "$(k get "pod/$(leader)" --output 'jsonpath={.spec.nodeName}')" = "$1" ]; }

# Runs the command while new pods can only be on this machine.
only_on() { # MACHINE COMMAND...
    local other=node-$((1 - ${1#node-}))
    shift
    kubectl cordon "$other" >/dev/null
    "$@"
    k rollout status deployment/netsplit --timeout=90s >/dev/null
    until_ok 60 "every operator has a machine" are_operators_placed
    kubectl uncordon "$other" >/dev/null
}
are_operators_placed() { [ -z "$(k get pods --selector "$operators" --field-selector spec.nodeName= --output name)" ]; }

no_pod_has() { [ -z "$(k get pods --selector "$1" --output name)" ]; } # LABEL

# Replaces the operators by one on this machine. Agents ask the DNS in between, which keeps that answer.
move_operator() { # MACHINE
    k scale deployment/netsplit --replicas=0 >/dev/null
    until_ok 60 "the operators are gone" no_pod_has "$operators"
    only_on "$1" k scale deployment/netsplit --replicas=1
    until_ok 90 "an operator on $1 leads" leads_on "$1"
}

is_waiting_for() { [ "$(k get testnets.netsplit.dev/across --output 'jsonpath={.status.conditions[?(@.type=="Ready")].reason}')" = "$1" ]; }

# === The scenarios ===

doctor_finds_the_way_open() {
    has "$(netsplit doctor | tee "$work/doctor")" 'UDP passes from node-'
    cat "$work/doctor"
    until_ok 30 "doctor's pods are gone" no_pod_has netsplit.dev/doctor
}

a_split_passes() {
    testnet 'links: {latency: 20ms}'
    begin split "$(split 10s)" "$stalls"
    ends split Passed
}

a_rate_is_proven_without_fragments() {
    begin rate "$(rate 10s)" "$goes_on"
    ends rate Passed
}

# The agents find the next leader while the DNS still gives them the old one.
a_split_outlasts_a_change_of_leader() {
    begin handed-over "$(split 40s)" "$stalls"
    until_proven handed-over
    move_operator node-1
    ends handed-over Passed
    has "$(k get events --output 'jsonpath={.items[*].reason}')" Resumed
    # The run may also pass with agents that come late, but only by luck.
    [[ $(k logs "$(leader)") != *'did not confirm the first table'* ]] || die "the agents were late to find the new leader"
}

# With a second operator: Kubernetes would replace the only one after five minutes.
the_loss_of_the_leaders_machine_is_invalid() {
    testnet
    move_operator node-1
    only_on node-0 k scale deployment/netsplit --replicas=2
    begin leader-lost "$(split 60s)" "$stalls"
    until_proven leader-lost
    "$cluster" stop node-1
    ends leader-lost Invalid MachineLost 'machine node-1 does not answer, and with it far-0, far-1'
}

# The two validators that are left finalize nothing, which is not the chain's fault.
the_loss_of_a_machine_is_invalid() {
    move_operator node-0
    testnet
    begin lost '{at: 2s, for: 60s, cut: {from: [near-0], to: [far-0]}}' "$goes_on"
    until_proven lost
    "$cluster" stop node-1
    ends lost Invalid MachineLost 'machine node-1 does not answer, and with it far-0, far-1'
    until_ok 30 "the testnet says why it is not ready" is_waiting_for MachineLost
    "$cluster" start node-1
    k wait testnets.netsplit.dev/across --for=condition=Ready --timeout=2m
    begin back "$(split 10s)" "$stalls"
    ends back Passed
}

a_firewall_is_named() {
    local code=0
    "$cluster" firewall on
    netsplit doctor >"$work/doctor" || code=$?
    cat "$work/doctor"
    [ "$code" = 2 ] || die "doctor ended with $code, not with 2"
    has "$(<"$work/doctor")" 'on ports 26600, 26603, 26604, 26605'

    testnet
    begin no-cut "$(split 20s)" "$stalls"
    ends no-cut Invalid FaultNotProven "UDP pass to ports $ports"
    begin no-rate "$(rate 20s)" "$goes_on"
    ends no-rate Invalid FaultNotProven "UDP pass to ports $ports"
    netsplit status --json | python3 -c '
import json, sys
unknown = [node["name"] for node in json.load(sys.stdin)["nodes"] if node["finalHeight"] is None]
assert unknown == ["far-0", "far-1"], unknown'

    # A kill needs no probe, but the run must not pass on links that were never measured.
    testnet 'links: {latency: 20ms}'
    begin no-links '{at: 2s, for: 10s, kill: [near-0]}' '{agreement: {}}'
    ends no-links Invalid LinkNotAsConfigured "UDP pass to ports $ports"
}

# === All of them ===

tidy() {
    if [ -n "${holder-}" ]; then
        exec {input}>&-
        wait "$holder" || true
    fi
    rm -r "$work"
}
trap tidy EXIT

[ $# = 2 ] || e2e/cluster/images.sh "$bin" "$images"
# The cluster is taken down when this script's end of the pipe closes, also when the script is killed.
exec {input}> >(exec "$cluster" hold "$images"/netsplit{,-node}.tar >"$work/held")
holder=$!
until grep -qsx ready "$work/held"; do
    kill -0 "$holder" 2>/dev/null || die "the cluster did not come up"
    sleep 0.1
done
KUBECONFIG=$(sed -n 's/^kubeconfig=//p' "$work/held")
PATH=$(sed -n 's/^programs=//p' "$work/held"):$PATH
export KUBECONFIG PATH
helm install netsplit charts/netsplit --namespace "$namespace" --create-namespace --wait --timeout 2m >/dev/null \
    --set "image.registry=localhost,image.tag=${NETSPLIT_IMAGE_TAG-},image.pullPolicy=Never"
move_operator node-0

results=() failed=0
for scenario in doctor_finds_the_way_open a_split_passes a_rate_is_proven_without_fragments a_split_outlasts_a_change_of_leader \
    the_loss_of_the_leaders_machine_is_invalid the_loss_of_a_machine_is_invalid a_firewall_is_named; do
    printf '\n=== %s ===\n' "${scenario//_/ }"
    began=$SECONDS
    "$cluster" start node-1 {input}>&-
    # In a subshell, in which a failed command still ends the scenario. A machine that it starts must not hold the pipe.
    set +e
    (set -e; exec {input}>&-; "$scenario")
    code=$?
    set -e
    if [ "$code" = 0 ]; then word=passed; else word=FAILED failed=1; fi
    [ "$code" = 0 ] || k get pods,testnets.netsplit.dev,experiments.netsplit.dev --output wide
    results+=("$(printf '%s  %3d s  %s' "$word" $((SECONDS - began)) "${scenario//_/ }")")
done
printf '\n=== two machines ===\n'
printf '%s\n' "${results[@]}"
[ "$failed" = 0 ]

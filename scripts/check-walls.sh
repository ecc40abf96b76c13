#!/usr/bin/env bash
# Refuses dependencies that cross a wall: pure crates decide, outer crates act.
set -euo pipefail

failed=0
# The normal dependencies of a package, one name a line (build and test tools may be anything).
deps() { cargo tree --locked --quiet --edges normal --prefix none --format '{p}' --package "$1" --all-features | awk '{print $1}' | sort -u; }
forbid() { # PACKAGE NAME...
    local package=$1 all found
    shift
    all=$(deps "$package") # Ends the script if there is no such package.
    found=$(<<<"$all" grep -Fx -f <(printf '%s\n' "$@") || true)
    if [ -n "$found" ]; then
        echo "wall broken: $package must not depend on ${found//$'\n'/ }" >&2
        cargo tree --locked --quiet --edges normal --package "$package" --all-features --invert "$(head -n1 <<<"$found")" 2>/dev/null | head -n 12 >&2 || true
        failed=1
    fi
}

forbid netsplit-core tokio tonic rocksdb prometheus
forbid netsplit-vm tokio tonic rocksdb prometheus
forbid netsplit-files tokio tonic rocksdb prometheus
forbid netsplit-discovery tokio tonic rocksdb prometheus
forbid netsplit-bft tonic rocksdb prometheus
forbid netsplit-pow tokio tonic prometheus
forbid netsplit-store netsplit-vm jmt tokio
forbid netsplit-chain tokio tonic prometheus
# An honest node's protocols know neither its API nor an attack.
for package in netsplit-node-{runtime,peers,relay,sync}; do
    forbid "$package" netsplit-node-api netsplit-node-attacks
done
forbid netsplit-spec tokio kube-client tonic
forbid netsplit-plan tokio kube-client tonic netsplit-config netsplit-core
forbid netsplit-patch tokio kube-client tonic
forbid netsplit-explore tokio kube-client tonic
forbid netsplit-outcome tokio kube-client tonic
forbid netsplit-signing tokio tonic netsplit-spec netsplit-core
# These know nothing else of this workspace, except the settings of a genesis.
# Images are fetched with blocking calls, and a genesis needs no I/O.
for package in netsplit-{images,ethereum-genesis,ethereum-settings}; do
    mapfile -t others < <(sed -n 's/^\(netsplit-[a-z-]*\) = { path.*/\1/p' Cargo.toml | grep -vx -e "$package" -e netsplit-ethereum-settings)
    forbid "$package" tokio "${others[@]}"
done
forbid netsplit-chain-api netsplit-ethereum-genesis
forbid netsplit-links netsplit-core netsplit-config netsplit-net netsplit-store netsplit-bft tonic
# These are linked statically into one small program, which runs in any image.
forbid netsplit-node-shim tokio tonic netsplit-proto netsplit-links netsplit-backend
# Their dependencies lead one way: shim, launcher, container, protocol, interposer.
forbid netsplit-container netsplit-launcher
forbid netsplit-shim-protocol netsplit-launcher netsplit-container
forbid netsplit-interposer netsplit-launcher netsplit-container netsplit-shim-protocol
# Only the local backend starts a node's processes itself.
for package in netsplit-{backend,backend-kubernetes,engine,controller}; do
    forbid "$package" netsplit-launcher netsplit-container
done
for package in netsplit-{spec,plan,explore,chain-api,ceremony,load,outcome,builtin,builtin-cli,declared,signing,links,observe,node-shim,interposer,backend,backend-local,backend-kubernetes,engine,live-view,web,controller,host,control,supervisor,report,cli-base,cli-kubernetes} netsplit; do
    forbid "$package" netsplit-net netsplit-store netsplit-chain netsplit-bft netsplit-pow netsplit-vm netsplit-files netsplit-discovery netsplit-node
done
# An experiment is driven without a command line, a report page and metrics: those belong to the crates above.
forbid netsplit-engine clap maud prometheus netsplit-report
# A report is made from an outcome alone.
forbid netsplit-report netsplit-engine
# These work on any backend, so they depend on neither implementation, and not on the client of Kubernetes.
for package in netsplit-{backend,engine,live-view,report}; do
    forbid "$package" kube kube-client netsplit-backend-local netsplit-backend-kubernetes
done
# What the two backends share belongs in operator/backend/api.
forbid netsplit-backend-local kube kube-client netsplit-backend-kubernetes
forbid netsplit-backend-kubernetes netsplit-backend-local
# Commands are written against a target, and the two targets do not know each other.
for package in netsplit-{control,cli-base,cli-kubernetes}; do
    forbid "$package" netsplit-supervisor netsplit-backend-local
done
# These parts of the command line compile while the crates for Kubernetes do.
for package in netsplit-{cli-base,builtin-cli}; do
    forbid "$package" kube kube-client netsplit-backend-kubernetes netsplit-controller
done

# What a crate must not name itself, though crates below it may.
forbid_in() { # FOLDER NAME...
    local manifest=$1/Cargo.toml name
    shift
    for name; do
        if grep -Eq "^$name(\.| *=)" "$manifest"; then
            echo "wall broken: $manifest must not name $name" >&2
            failed=1
        fi
    done
}
# The interface of a chain runs neither a load nor a ceremony, and a chain only provides the load's transactions.
forbid netsplit-chain-api netsplit-load netsplit-ceremony
for package in netsplit-{builtin,declared}; do
    forbid "$package" netsplit-load
done
# These know any chain by operator/chains/api alone.
for package in netsplit-{spec,plan,explore,chain-api,ceremony,load,outcome,observe,backend,backend-local,backend-kubernetes,engine,live-view,web,controller,host,control,supervisor,report,cli-base,cli-kubernetes}; do
    forbid "$package" netsplit-builtin netsplit-declared netsplit-signing netsplit-config netsplit-core
done
forbid netsplit-declared netsplit-builtin netsplit-config netsplit-core netsplit-backend
# Only the built-in chain may use its node's configuration and types.
forbid_in operator/cli netsplit-config netsplit-core
forbid_in operator/chains/builtin-cli netsplit-config
# What a chain can do is asked of its capabilities, never of its name.
if grep -rn --include='*.rs' 'Chain::Netsplit' operator/{spec/src/check,spec/src/topology,{plan,explore,observe,backend/{api,local,kubernetes},engine,live-view,web,controller,host,control,supervisor,report,cli-base}/src} >&2; then
    echo "wall broken: these lines branch on a chain's name" >&2
    failed=1
fi
# The command line reaches a cluster only through operator/cli-kubernetes.
forbid_in operator/cli kube k8s-openapi
# The engine drives any backend, by the Backend trait.
forbid_in operator/engine kube k8s-openapi nix tonic netsplit-proto
# A testnet looks the same on every backend.
forbid_in operator/live-view kube k8s-openapi axum netsplit-proto
forbid_in operator/web kube k8s-openapi netsplit-backend{,-local,-kubernetes} netsplit-proto
# The operator is controlled through the API server, not by the command line's protocol.
forbid_in operator/controller netsplit-proto
# Users get verdicts about their real host, and their runs are not recorded. The packages are those of `make build`.
features=$(cargo tree --locked --quiet --edges normal,build --prefix none --format '{f}' --package netsplit --package netsplit-node)
for feature in replaceable-host recording; do
    if grep -qE "(^|,)$feature(,| |\$)" <<<"$features"; then
        echo "wall broken: the programs of a release must not have the feature $feature" >&2
        failed=1
    fi
done
exit $failed

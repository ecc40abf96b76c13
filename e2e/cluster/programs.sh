#!/usr/bin/env bash
# Provides Kubernetes, CoreDNS and helm for the test cluster, once for each version. Prints their folder.
#
# NETSPLIT_CLUSTER_VERSION picks a line of versions.txt, NETSPLIT_CLUSTER_HELM=3|4 the Helm. By default it is 1.34 from
# conda-forge where micromamba is installed, and else 1.36, which Go builds.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/netsplit/cluster
say() { echo "$*" >&2; }
die() { say "$*"; exit 1; }

declare -A helm_release=([3]=3.19.0 [4]=4.2.0)
coredns_release=1.8.4

# Runs `MAKE FOLDER` unless the folder exists. What is interrupted leaves no folder of that name.
once() { # FOLDER MAKE
    mkdir -p "$cache"
    exec 9<"$cache"
    flock 9
    if [ ! -d "$1" ]; then
        new=$(mktemp -d "$cache/new.XXXXXX")
        trap 'rm -rf "$new"' EXIT
        mkdir "$new/programs"
        "$2" "$new/programs"
        # Programs of other versions are large: those not used for a month are removed.
        find "$cache" -maxdepth 1 -name 'programs-*' -mtime +30 -exec rm -rf {} +
        mv "$new/programs" "$1"
    fi
    touch "$1"
    echo "$1"
}

# === From conda-forge ===

# These programs need no library of their environment, so they are moved out of it.
install_from_conda() { # FOLDER
    command -v micromamba >/dev/null \
        || die "Kubernetes $minor comes from conda-forge, and micromamba is not installed: install it, or take 1.36, which Go builds"
    say "installing the test cluster's programs from conda-forge, once (Kubernetes $release, Helm ${helm_release[$helm]}: 0.6 GB)"
    micromamba create --quiet --yes --prefix "$new/conda" --override-channels --channel conda-forge \
        kubernetes-{server,node,client}"=$release" "kubernetes-helm=${helm_release[$helm]}" "coredns=$coredns_release" >&2
    mv "$new"/conda/bin/{kube-apiserver,kube-controller-manager,kube-scheduler,kube-proxy,kubelet,kubectl,coredns,helm} "$1/"
}

# === From Go modules ===

version_of=k8s.io/component-base/version
# The Kubernetes version that helm assumes when it has no cluster.
helm_for=helm.sh/helm/v3/pkg/chartutil

# Reports the progress of a long build: counts the packages that the compiler names, and prints other lines.
progress() { # WHAT
    local since=$SECONDS count=0 line
    while read -r line; do
        case $line in
        *' '*) case $line in 'go: downloading '*) ;; *) say "$line" ;; esac ;;
        *) ((++count % 250)) || say "  $1: $count packages compiled, $((SECONDS - since)) s" ;;
        esac
    done
    say "  $1: done, $((SECONDS - since)) s"
}

# All programs that a go.mod here names as tools.
build_module() { # MODULE FLAGS_OF_THE_LINKER FOLDER
    (cd "$here/$1" && go build -v -trimpath -o "$3/" -ldflags "$2" tool 2>&1) | progress "$1"
}

build_with_go() { # FOLDER
    command -v go >/dev/null \
        || die "Kubernetes $minor is built with Go 1.27 or newer, which is not installed (https://go.dev/dl); with micromamba, 1.34 needs no build"
    # Each compiler process ends within seconds, so it need not save memory.
    export CGO_ENABLED=0 GOWORK=off GOFLAGS=-buildvcs=false GOGC=400
    say "building the test cluster's programs, once (Kubernetes $release: about 10 minutes on two cores, 0.6 GB)"
    command -v micromamba >/dev/null || say "with micromamba installed, they are downloaded in seconds instead"
    build_module kubernetes "$kubernetes_flags" "$1"
    build_module tools "$tools_flags" "$1"
}

# === Which ===

if command -v micromamba >/dev/null; then default=1.34; else default=1.36; fi
wanted=${NETSPLIT_CLUSTER_VERSION:-$default}
read -r minor release helm < <(awk -v wanted="$wanted" '$1 == wanted ""' "$here/versions.txt") \
    || die "NETSPLIT_CLUSTER_VERSION is $wanted; it must be one of$(awk '!/^#/ {printf " %s", $1}' "$here/versions.txt")"
helm=${NETSPLIT_CLUSTER_HELM:-$helm}
[[ $helm == [34] ]] || die "NETSPLIT_CLUSTER_HELM is $helm; it must be 3 or 4"

if [ "$release" != go ]; then
    once "$cache/programs-$release-helm-${helm_release[$helm]}-coredns-$coredns_release" install_from_conda
    exit
fi
[ "$helm" = 3 ] || die "Kubernetes $minor is built with Helm 3 only: unset NETSPLIT_CLUSTER_HELM"
release=$(awk '$1 == "k8s.io/kubernetes" {print $2}' "$here/kubernetes/go.mod")
kubernetes_flags="-s -w -X $version_of.gitVersion=$release -X $version_of.gitMajor=1 -X $version_of.gitMinor=${minor#1.}"
tools_flags="-s -w -X $helm_for.k8sVersionMajor=1 -X $helm_for.k8sVersionMinor=${minor#1.}"
hash=$({ cat "$here"/{kubernetes,tools}/go.{mod,sum}; echo "$kubernetes_flags $tools_flags"; } | sha256sum | cut -c1-16)
once "$cache/programs-$hash" build_with_go

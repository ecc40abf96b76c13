#!/usr/bin/env bash
# Installs the Debian packages that the build needs; with `cluster` those of the Kubernetes test cluster, with
# `observe` Prometheus, and with `browser` Chromium.
# `chains` is for other chains' nodes, `images` for the tests and the benchmark of container images,
# `kernels` for the soak on Debian's kernels, `dist` for the .deb, `check` for the gates.
# Without root it prints the command to run.
set -euo pipefail

missing=()
# Daemons are in folders that not every user has in PATH.
need() { PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null 2>&1 || missing+=("$2"); }
has_libclang() { [ -n "${LIBCLANG_PATH:-}" ] || compgen -G '/usr/lib/llvm-*/lib/libclang.so' >/dev/null || compgen -G '/usr/lib*/libclang.so' >/dev/null; }

for_build() {
    need cc gcc
    need clang clang
    need python3 python3
    need xz xz-utils
    python3 -c 'import ensurepip, venv' 2>/dev/null || missing+=(python3-venv)
    # RocksDB's bindings need libclang, found by its name without a version.
    has_libclang || missing+=(libclang-dev)
}

# mvn fetches the published RocksDB; without it RocksDB is compiled, and scripts/rocksdb.sh says so. Only root gets it
# unasked. Other users are not stopped for it, but find it in any command that they have to run anyway.
for_rocksdb() {
    [ -z "${NETSPLIT_COMPILE_ROCKSDB-}" ] || return 0
    if [ "$(id -u)" = 0 ] || [ ${#missing[@]} != 0 ]; then need mvn maven; fi
}

# Kubernetes itself comes from conda-forge or from its Go modules (e2e/cluster/programs.sh).
for_cluster() {
    need containerd containerd
    need runc runc
    need etcd etcd-server
    need ip iproute2
    need nft nftables
    need iptables iptables
    need openssl openssl
    need curl curl
    need ps procps
    need cc gcc
    [ -x /usr/lib/cni/ptp ] || [ -x /opt/cni/bin/ptp ] || missing+=(containernetworking-plugins)
}

for_observe() {
    need prometheus prometheus
    # From Debian 13 on it is a package of its own.
    ! apt-cache show promtool 2>/dev/null | grep -q . || need promtool promtool
}

# The nodes of the chains that come with netsplit.
for_chains() {
    need etcd etcd-server
    need litecoind litecoind
}

for_images() {
    need docker-registry docker-registry
    need htpasswd apache2-utils
    need openssl openssl
    need buildah buildah
    need podman podman
    need skopeo skopeo
    need umoci umoci
    # The busybox of the package `busybox` needs the host's libraries, so it cannot run in an image.
    if ! command -v busybox >/dev/null || ldd "$(command -v busybox)" >/dev/null 2>&1; then missing+=(busybox-static); fi
    need musl-gcc musl-tools
}

for_kernels() {
    need qemu-system-x86_64 qemu-system-x86
    need cpio cpio
    need mkfs.ext4 e2fsprogs
    need depmod kmod
    need musl-gcc musl-tools
}

for_dist() {
    need dpkg-shlibdeps dpkg-dev
    need strip binutils
}

case ${1-build} in
build) for_build; for_rocksdb ;;
cluster) for_cluster ;;
observe) for_observe ;;
browser) need chromium chromium ;;
chains) for_chains ;;
images) for_images ;;
kernels) for_kernels ;;
dist) for_dist ;;
check) need shellcheck shellcheck ;;
*) echo "usage: setup.sh [build|cluster|observe|browser|chains|images|kernels|dist|check]" >&2; exit 2 ;;
esac
[ ${#missing[@]} -eq 0 ] && exit 0

if ! command -v apt-get >/dev/null; then
    echo "netsplit needs: ${missing[*]} (package names of Debian). Install them and run this again." >&2
    exit 1
fi
# Debian would start docker-registry on all interfaces, so its systemd unit is masked first. The tests start their own.
mask=()
if [[ " ${missing[*]} " == *" docker-registry "* && -d /etc/systemd/system ]]; then
    mask=(ln -sf /dev/null /etc/systemd/system/docker-registry.service)
fi
if [ "$(id -u)" != 0 ]; then
    echo "netsplit needs packages that are not installed. Run this, then try again:" >&2
    [ ${#mask[@]} = 0 ] || echo "  sudo ${mask[*]}" >&2
    echo "  sudo apt-get update && sudo apt-get install -y ${missing[*]}" >&2
    exit 1
fi
echo "installing ${missing[*]}"
# `make test` installs packages for its gates and for its tests at the same time, and apt-get would refuse the second.
exec 9<"${BASH_SOURCE[0]}"
flock 9
"${mask[@]}"
apt-get update -qq 9<&-
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null 9<&-

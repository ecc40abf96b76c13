#!/usr/bin/env bash
# Process 1 of a machine of the cluster: brings Kubernetes up inside the namespaces it was started in, then starts and
# stops parts of it on demand (cluster.sh start|stop). When it dies the kernel ends every process, mount and
# device of the machine with it.
# Usage: inside.sh FOLDER_OF_PROGRAMS MACHINE
set -euo pipefail
. "$(dirname "$0")/lib.sh"

built=$1
machine "$2"
began=${EPOCHREALTIME/./}
export KUBECONFIG=$KUBECONFIG_FILE HOME=/root

die() { echo "$*" >&2; exit 1; }
mark() { printf '%-22s %6d ms\n' "$1" $(((${EPOCHREALTIME/./} - began) / 1000)) | tee -a "$OWN/times"; }

# === The machine as the cluster sees it ===

# /run, /var and /tmp are the cluster's own, so that what containerd, kubelet and CNI write to fixed places
# stays with them.
hide_the_machine() {
    mkdir -p "$PROGRAMS" "$OWN/root/run/$NAME" "$OWN/root/tmp" "$OWN"/root/var/{lib,log,tmp}
    ln -sfn /run "$OWN/root/var/run"
    chmod 1777 "$OWN/root/tmp" "$OWN/root/var/tmp"
    mount --bind "$built" "$PROGRAMS"
    mount --rbind "$STATE" "$OWN/root/run/$NAME"
    mount --rbind "$OWN/root/run" /run
    mount --bind "$OWN/root/var" /var
    mount --bind "$OWN/root/tmp" /tmp
    cd /
    # kubelet and containerd hand mounts on to containers.
    mount --make-rshared /
}

# The kubelet changes these settings of the whole machine unless they have its values. These files have them,
# so the machine keeps its own.
pretend_kernel_settings() {
    local name value
    mkdir -p "$OWN/sysctl"
    while read -r name value; do
        echo "$value" >"$OWN/sysctl/${name//\//.}"
        mount --bind "$OWN/sysctl/${name//\//.}" "/proc/sys/$name"
    done <<'SETTINGS'
vm/overcommit_memory 1
vm/panic_on_oom 0
kernel/panic 10
kernel/panic_on_oops 1
kernel/keys/root_maxkeys 1000000
kernel/keys/root_maxbytes 25000000
SETTINGS
}

network() {
    # cluster.sh moves eth0 into this namespace.
    local left=500
    until ip link show eth0 >/dev/null 2>&1; do
        ((left-- > 0)) || die "no network device eth0 within 10 s"
        sleep 0.02
    done
    ip link set lo up
    ip address add "$NODE_ADDRESS/$LINK_BITS" dev eth0
    ip link set eth0 up
    if [ "$NODE" = "$SECOND" ]; then
        ip route add default via "$SECOND_GATEWAY"
    else
        ip address add "$DNS_ADDRESS/32" dev lo
    fi
    # A local connection to a service needs a route before its address is translated.
    ip route add "$SERVICES" dev eth0
    echo 1 >/proc/sys/net/ipv4/ip_forward
    [ -n "$DUAL" ] || return 0
    ip address add "$NODE_ADDRESS6/64" dev eth0 nodad
    ip route add "$SERVICES6" dev eth0
    echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
}

# === The parts, one function each; `start NAME` runs it as a process of its own ===

run_etcd() {
    exec etcd --name "$NODE" --data-dir "$STATE/etcd" --log-level warn \
        --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
        --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \
        --initial-cluster "$NODE=http://127.0.0.1:2380"
}

run_containerd() { exec containerd --config "$OWN/containerd.toml" --log-level warn; }

run_apiserver() {
    local pki=$STATE/pki
    exec kube-apiserver --etcd-servers=http://127.0.0.1:2379 --endpoint-reconciler-type=lease \
        --bind-address="$NODE_ADDRESS" --advertise-address="$NODE_ADDRESS" --secure-port=6443 \
        --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" --client-ca-file="$pki/ca.crt" \
        --service-account-issuer=https://kubernetes.default.svc.cluster.local \
        --service-account-key-file="$pki/accounts.pub" --service-account-signing-key-file="$pki/accounts.key" \
        --kubelet-client-certificate="$pki/admin.crt" --kubelet-client-key="$pki/admin.key" \
        --kubelet-certificate-authority="$pki/ca.crt" --kubelet-preferred-address-types=InternalIP \
        --authorization-mode=RBAC --service-cluster-ip-range="$SERVICES$(and6 "$SERVICES6")" --allow-privileged=true \
        --audit-policy-file="$STATE/audit.yaml" --audit-log-path="$STATE/log/audit.log" \
        --profiling=false --enable-priority-and-fairness=false
}

run_controllers() {
    exec kube-controller-manager --kubeconfig="$KUBECONFIG" --bind-address=127.0.0.1 --leader-elect=false \
        --root-ca-file="$STATE/pki/ca.crt" --service-account-private-key-file="$STATE/pki/accounts.key" \
        --enable-hostpath-provisioner=true --pvclaimbinder-sync-period=1s --flex-volume-plugin-dir="$STATE/volume-plugins" \
        --kube-api-qps=200 --kube-api-burst=400 --profiling=false
}

run_scheduler() {
    exec kube-scheduler --kubeconfig="$KUBECONFIG" --bind-address=127.0.0.1 --leader-elect=false --profiling=false
}

run_kubelet() {
    exec kubelet --config="$OWN/kubelet.yaml" --kubeconfig="$KUBECONFIG" --root-dir="$OWN/kubelet" \
        --cert-dir="$OWN/kubelet/pki" --hostname-override="$NODE" --node-ip="$NODE_ADDRESS$(and6 "$NODE_ADDRESS6")"
}

run_proxy() {
    # Before 1.31 the mode nftables is experimental, and writes rules that Debian 12's nft refuses.
    local mode=nftables
    case $(kube-proxy --version) in *v1.29.* | *v1.30.*) mode=iptables ;; esac
    # Limits of connection tracking belong to the machine.
    exec kube-proxy --kubeconfig="$KUBECONFIG" --hostname-override="$NODE" --proxy-mode="$mode" --cluster-cidr="$PODS$(and6 "$PODS6")" \
        --bind-address="$NODE_ADDRESS" --metrics-bind-address=127.0.0.1:10249 --healthz-bind-address=127.0.0.1:10256 \
        --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
}

run_dns() { exec coredns -conf "$STATE/Corefile"; }

PARTS=(etcd containerd apiserver controllers scheduler kubelet proxy dns)

declare -A pids=()

known() { [[ " ${PARTS[*]} " == *" $1 "* ]]; }
alive() { [ -n "${pids[$1]-}" ] && kill -0 "${pids[$1]}" 2>/dev/null; }

start() {
    known "$1" || { echo "no part is called $1: ${PARTS[*]}" >&2; return 1; }
    alive "$1" && return
    ( "run_$1" ) >>"$OWN/log/$1.log" 2>&1 </dev/null 3<&- &
    pids[$1]=$!
    echo $! >"$OWN/pid/$1"
}

# By SIGKILL, as in a crash.
stop() {
    known "$1" || { echo "no part is called $1: ${PARTS[*]}" >&2; return 1; }
    alive "$1" || return 0
    kill -KILL "${pids[$1]}"
    wait "${pids[$1]}" 2>/dev/null || true
    rm "$OWN/pid/$1"
}

# until_ok SECONDS WHAT COMMAND...: retries a command until it succeeds. Fails at the deadline, or when a part
# has ended.
until_ok() {
    local deadline=$((SECONDS + $1)) what=$2 part
    shift 2
    until "$@" >/dev/null 2>&1; do
        for part in "${!pids[@]}"; do
            alive "$part" || die "$part ended while waiting for $what; its log ends:"$'\n'"$(tail -n 12 "$OWN/log/$part.log")"
        done
        ((SECONDS < deadline)) || die "$what: not ready in time"
        sleep 0.05
    done
    mark "$what"
}

import() {
    local archive
    for archive in "$@"; do
        ctr --address "$SOCKET" --namespace k8s.io images import "$archive" >>"$OWN/log/import.log" 2>&1 \
            || die "cannot import $archive:"$'\n'"$(tail -n 5 "$OWN/log/import.log")"
    done
}

# A storage class, and a second node with a taint and no kubelet: the scheduler's messages name the taint.
common_objects() {
    kubectl apply -f - <<'YAML'
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: kubernetes.io/host-path
---
apiVersion: v1
kind: Node
metadata: {name: node-of-others}
spec:
  taints: [{key: dedicated, value: others, effect: NoSchedule}]
YAML
}

bring_up() {
    local part
    start etcd
    start containerd
    start apiserver
    until_ok 30 containerd ctr --address "$SOCKET" version
    import "$STATE"/images/*.tar
    mark "images"
    until_ok 120 "API server" curl -fsS --max-time 2 --cacert "$STATE/pki/ca.crt" --cert "$STATE/pki/admin.crt" \
        --key "$STATE/pki/admin.key" "$API/readyz"
    for part in controllers scheduler kubelet proxy dns; do start "$part"; done
    until_ok 60 "node" kubectl get "node/$NODE"
    until_ok 60 "node Ready" kubectl wait --for=condition=Ready "node/$NODE" --timeout=10s
    until_ok 60 "service account" kubectl --namespace default get serviceaccount/default
    until_ok 10 "common objects" common_objects
}

# The second machine runs pods only. It keeps its images and its kubelet's files when it is started again.
join() {
    start containerd
    until_ok 30 containerd ctr --address "$SOCKET" version
    [ ! -d "$STATE/images" ] || import "$STATE"/images/*.tar
    start kubelet
    start proxy
    until_ok 60 "kubelet" curl -fsS --max-time 2 http://127.0.0.1:10248/healthz
    until_ok 60 "node Ready" kubectl wait --for=condition=Ready "node/$NODE" --timeout=10s
}

hide_the_machine
pretend_kernel_settings
network
mark "network"
if [ "$NODE" = "$SECOND" ]; then join; else bring_up; fi
mkfifo "$OWN/control"
exec 3<>"$OWN/control"
touch "$OWN/ready"
while read -r -u 3 verb part; do
    case $verb in
    start) start "$part" || true ;;
    stop) stop "$part" || true ;;
    esac
done

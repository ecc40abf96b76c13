# shellcheck shell=bash
# Names, addresses and folders of the test cluster. Sourced by cluster.sh (outside) and inside.sh (inside).
# shellcheck disable=SC2034

# Clusters of different slots share nothing; tests and `make cluster-up` use slot 0.
SLOT=${NETSPLIT_CLUSTER_SLOT:-0}
[[ $SLOT =~ ^([0-9]|1[0-5])$ ]] || { echo "NETSPLIT_CLUSTER_SLOT is $SLOT; it must be 0 to 15" >&2; exit 2; }

NAME=netsplit-cluster-$SLOT
STATE=/run/$NAME          # a tmpfs: everything the cluster writes lies below it
PROGRAMS=$STATE/programs  # the built programs, as they are seen inside
KUBECONFIG_FILE=$STATE/kubeconfig
VETH=nscluster$SLOT       # the host's end

# 198.18.0.0/15 is reserved for network benchmarks (RFC 2544): no office network or VPN uses it.
PREFIX=198.18.$((SLOT * 16))
HOST_ADDRESS=$PREFIX.1
FIRST_ADDRESS=$PREFIX.2
LINK_BITS=30
DNS_ADDRESS=$PREFIX.10
PODS=198.18.$((SLOT * 16 + 4)).0/22
SERVICES=198.19.$((SLOT * 16)).0/20
FIRST_SERVICE=198.19.$((SLOT * 16)).1
API=https://$FIRST_ADDRESS:6443

# NETSPLIT_CLUSTER_MACHINES=2 adds a machine behind the first one, and makes the network as poor as real ones are:
# small packets, no fragments, cached names.
MACHINES=${NETSPLIT_CLUSTER_MACHINES:-1}
[[ $MACHINES == [12] ]] || { echo "NETSPLIT_CLUSTER_MACHINES is $MACHINES; it must be 1 or 2" >&2; exit 2; }
SECOND=node-1
SECOND_GATEWAY=$PREFIX.5  # the first machine's end of the link between them, its eth1
SECOND_ADDRESS=$PREFIX.6
SECOND_PODS=198.18.$((SLOT * 16 + 6)).0/23
SMALL_MTU=1280

# Sets what each machine has of its own: name, address, folder, control group, runtime and the addresses of its pods.
machine() { # node-0|node-1
    NODE=$1
    if [ "$NODE" = "$SECOND" ]; then
        NODE_ADDRESS=$SECOND_ADDRESS OWN=$STATE/$NODE GROUP=$NAME/$NODE OWN_PODS=$SECOND_PODS
    else
        NODE_ADDRESS=$FIRST_ADDRESS OWN=$STATE GROUP=$NAME OWN_PODS=${PODS%/*}/$((21 + MACHINES))
    fi
    SOCKET=$OWN/containerd.sock
}
machine node-0

# NETSPLIT_CLUSTER_IPV6=1 gives nodes, pods and services IPv6 addresses, too. Pods then start a second later:
# the kernel checks each such address for duplicates (RFC 4862).
DUAL=${NETSPLIT_CLUSTER_IPV6:+yes}
# Drawn at random, as RFC 4193 asks.
PREFIX6=fd19:3b1:fba0:$SLOT
HOST_ADDRESS6=${PREFIX6}00::1
NODE_ADDRESS6=${PREFIX6}00::2
PODS6=${PREFIX6}01::/64
SERVICES6=${PREFIX6}02::/112
# With a comma, for lists that begin with IPv4.
and6() { [ -z "$DUAL" ] || echo ",$1"; }

# The daemons live in /usr/sbin, which not every user has in the PATH.
PATH=$PROGRAMS:$PATH:/usr/sbin:/sbin

# A process as PID:START, unique even when the PID is reused. Prints nothing for one that has ended.
identity() {
    local stat
    { read -r stat <"/proc/$1/stat"; } 2>/dev/null || return 0
    # The name in parentheses may hold spaces; the start time is the 20th field after it.
    # shellcheck disable=SC2086
    set -- "$1" ${stat##*) }
    echo "$1:${21}"
}

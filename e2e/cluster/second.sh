# shellcheck shell=bash
# The second machine of the cluster, and the link to it. Sourced by cluster.sh.
#
#   host --- eth0 [node-0: control plane, DNS, pods] eth1 --- eth0 [node-1: pods]
#
# It has its own processes, mounts, network, containerd, kubelet and kube-proxy; kernel and clock are the host's. The
# first machine routes, so the host need not forward anything. Every rule here lies in the first machine's network.

has_second() { [ -d "$STATE/$SECOND" ]; }
demand_second() {
    is_up || die "no cluster is up ($STATE)"
    has_second || die "this cluster has one machine: bring one up with NETSPLIT_CLUSTER_MACHINES=2"
}

on_second() { (machine "$SECOND"; "$@"); } # COMMAND...
on_each() { # COMMAND...
    "$@"
    if has_second; then on_second "$@"; fi
}

in_first_network() { # COMMAND...
    local init
    init=$(<"$STATE/init")
    nsenter --target "${init%%:*}" --net -- "$@"
}

add_second() {
    on_second write_machine
    on_second make_cgroups
    ip route add "$SECOND_ADDRESS" via "$FIRST_ADDRESS"
    # While the machine is off its link is gone, and no error may tell a sender so.
    in_first_network ip route add blackhole "$SECOND_PODS" metric 1
    # Later fragments are dropped, as by some network plugins: before connection tracking (-400) joins them.
    in_first_network nft -f - <<'RULES'
table ip machines {
    chain fragments { type filter hook prerouting priority -450; ip frag-off & 0x1fff != 0 drop; }
    chain between { type filter hook forward priority 0; }
    chain from_control_plane { type filter hook output priority 0; }
}
RULES
    on_second power_on "$(recorded folder-of-programs)"
}

power_on() { # FOLDER_OF_PROGRAMS
    local init
    ! lives "$(recorded init)" || return 0
    # What a machine keeps in its memory only.
    rm -rf "$OWN"/{ready,control,containerd-run,addresses,root/run,pid/*}
    start_init "$1"
    init=$(recorded init)
    in_first_network ip link add eth1 mtu "$SMALL_MTU" type veth peer name eth0 mtu "$SMALL_MTU" netns "${init%%:*}"
    in_first_network ip address add "$SECOND_GATEWAY/$LINK_BITS" dev eth1
    in_first_network ip link set eth1 up
    in_first_network ip route add "$SECOND_PODS" via "$SECOND_ADDRESS"
    await_ready || exit 1
}

power_off() {
    lives "$(recorded init)" || return 0
    # The link goes first: the kernel closes the connections of a killed process, and its peers would learn of that.
    in_first_network ip link delete eth1
    end_machine
}

switch_second() { # start|stop
    demand_second
    if [ "$1" = start ]; then on_second power_on "$(recorded folder-of-programs)"; else on_second power_off; fi
}

# Like the security groups that the usual Terraform module gives a cluster on EKS.
firewall() { # on|off
    demand_second
    [[ ${1-} == on || ${1-} == off ]] || die "say 'firewall on' or 'firewall off'"
    in_first_network nft 'flush chain ip machines between; flush chain ip machines from_control_plane'
    [ "$1" = on ] || return 0
    in_first_network nft -f - <<RULES
add rule ip machines between iifname eth1 udp sport != 53 udp dport != 53 drop
add rule ip machines between oifname eth1 udp sport != 53 udp dport != 53 drop
add rule ip machines from_control_plane ip daddr $SECOND_PODS tcp flags syn / syn,ack drop
RULES
}

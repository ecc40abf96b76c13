#!/bin/sh
# Starts the guest's system, and runs the checks as CHECKED_USER, which comes from the kernel's command line.
set -eu
export PATH=/usr/bin:/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t cgroup2 none /sys/fs/cgroup
ln -s /proc/self/fd /dev/fd
ip link set lo up
chmod 1777 /tmp
chown user /home/user
# As on Ubuntu, a process may trace only its descendants.
echo 1 >/proc/sys/kernel/yama/ptrace_scope
if su - "$CHECKED_USER" -c /checks/checks.sh; then echo 'all checks have passed'; fi
poweroff -f

#!/usr/bin/env bash
# Boots Debian's kernels under emulation, and runs kernels/checks.sh in each: as a user and as root. Every check must pass.
# Usage: kernels.sh FOLDER_OF_BINARIES [KERNEL_PACKAGE...]
#
# Each user gets a boot of its own, so that no module has been loaded for it. The guest has no network, and its only
# disk is a temporary file. USERS selects the users.
set -euo pipefail
bin=$(realpath "$1")
packages=("${@:2}")
[ ${#packages[@]} != 0 ] || packages=(linux-image-amd64 linux-image-6.12-amd64)
read -ra users <<<"${USERS:-user root}"
repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
files=$repository/scripts/soak/kernels
PATH=$PATH:/usr/sbin:/sbin
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

unpack() { # PACKAGE FOLDER
    apt-get download -qq -o APT::Sandbox::User="$(id -un)" "$1"
    dpkg --extract "$1"_*.deb "$2"
    rm "$1"_*.deb
}

# Fills the folder `system` with all files of the guest that do not depend on its kernel.
make_system() {
    local applet library
    mkdir -p system/{bin,sbin,dev,etc,proc,sys,tmp,run,home/user,root,usr/bin,usr/lib}
    unpack busybox-static busybox
    cp "$(find busybox -type f -path '*bin/busybox')" system/bin
    for applet in $(system/bin/busybox --list); do
        [ "$applet" = busybox ] || ln -s busybox "system/bin/$applet"
    done
    # The kernel runs this program to load a module on demand.
    ln -s ../bin/busybox system/sbin/modprobe
    cp "$bin"/netsplit "$bin"/netsplit-node system/usr/bin
    for library in $(ldd "$bin"/netsplit "$bin"/netsplit-node | grep -o '\s/[^ ]*' | sort -u); do
        case $library in
        /lib* | /usr/lib*) cp -L --parents "$library" system ;;
        *) cp -L "$library" system/usr/lib ;;
        esac
    done
    printf '%s\n' root:x:0:0::/root:/bin/sh user:x:1000:1000::/home/user:/bin/sh >system/etc/passwd
    printf '%s\n' root:x:0: user:x:1000: >system/etc/group
    cp -r "$files" system/checks
    musl-gcc -static -DBUILD='"soak"' "$repository/e2e/tests/scenarios/images/extended/storing_node.c" -o system/usr/bin/storing
    python3 "$repository/e2e/cluster/image.py" system/checks/image.tar localhost/storing:v1 system/usr/bin/storing=/storing \
        --entry /unused --user 1234:1234 >/dev/null
    chmod -R a+rX system
}

# Writes `initrd`, which mounts the disk, and the folder `guest` with the disk's files.
make_guest() { # VERSION
    local modules=lib/modules/$1 module
    rm -rf guest first
    cp -a system guest
    mkdir -p guest/lib/modules
    mv "$(find kernel -type d -path "*/$modules")" "guest/$modules"
    # The guest has no such hardware, and the other modules unpack much sooner without these.
    find "guest/$modules/kernel/"{drivers,sound} -type f ! -name 'virtio*' ! -name 'veth*' -delete
    # BusyBox cannot load a module that is compressed as Debian's are.
    find "guest/$modules" -name '*.ko.xz' -exec xz --decompress {} +
    depmod --basedir guest "$1" 2>/dev/null
    mkdir -p first/{dev,disk}
    cp -a system/bin first
    cp "$files/initrd.sh" first/init
    for module in $(modprobe --dirname guest --set-version "$1" --show-depends --all virtio_pci virtio_blk crc32c_generic ext4 |
        awk '$1 == "insmod" && !seen[$2]++ {print $2}'); do
        cp "$module" first
        basename "$module" >>first/modules
    done
    (cd first && find . | cpio --quiet --create --format=newc) >initrd
}

# The guest's last line says how the checks have ended.
boot() { # VERSION USER
    rm -f disk.img
    mkfs.ext4 -q -d guest disk.img 4G >/dev/null
    timeout 20m qemu-system-x86_64 -accel tcg,thread=multi -cpu max -smp 2 -m 3G -nic none -no-reboot \
        -display none -monitor none -serial stdio -drive file=disk.img,format=raw,if=virtio \
        -kernel "kernel/boot/vmlinuz-$1" -initrd initrd \
        -append "console=ttyS0 loglevel=1 panic=-1 mitigations=off CHECKED_USER=$2" </dev/null | tee console
    grep -q '^all checks have passed' console
}

make_system
failed=()
for package in "${packages[@]}"; do
    image=$(apt-cache depends "$package" | awk '/Depends: linux-image/ {print $2; exit}')
    [ -n "$image" ] || { echo "apt knows no kernel $package: run apt-get update, or name another package" >&2; exit 2; }
    version=${image#linux-image-}
    echo "unpacking Linux $version"
    rm -rf kernel
    unpack "$image" kernel
    make_guest "$version"
    for user in "${users[@]}"; do
        boot "$version" "$user" || failed+=("$version as $user")
    done
done
[ ${#failed[@]} = 0 ] || { printf 'the checks have failed on Linux %s\n' "${failed[@]}" >&2; exit 1; }

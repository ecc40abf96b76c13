#!/usr/bin/env bash
# Packs built programs: the archive, the .deb, the chart, the images, and their checksums. The folder is made anew.
# Usage: pack.sh FOLDER_OF_BINARIES FOLDER
# NETSPLIT_GZIP=1 compresses quickly, for tests.
# NETSPLIT_MAINTAINER='NAME <ADDRESS>' sets the maintainer of the .deb. Debian requires an address; the default gets no mail.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(realpath "$here/../..")
bin=$(realpath "$1")
out=$(realpath -m "$2")
level=${NETSPLIT_GZIP:-9}
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
name=netsplit-$version-linux-$(uname -m)
umask 022

# Each file gets the time of the commit, so that the same programs give the same bytes.
if [ -z "${SOURCE_DATE_EPOCH-}" ]; then
    # In a CI job's container the checkout belongs to another user. It is trusted, since this script is part of it.
    SOURCE_DATE_EPOCH=$(git -c safe.directory="$root" -C "$root" log -1 --format=%ct 2>/dev/null || stat -c %Y "$root/Cargo.toml")
fi
export SOURCE_DATE_EPOCH

if [ -n "$(ls -A "$out" 2>/dev/null)" ] && [ ! -e "$out/SHA256SUMS" ]; then
    echo "$out holds other files than an earlier \`make dist\` wrote: name an empty folder" >&2
    exit 2
fi
mkdir -p "$(dirname "$out")"
work=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$work"' EXIT
new=$work/new
mkdir "$new"

compress() { # FILE ARGUMENT_OF_TAR...
    tar --create --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go-w,a+rX --mtime="@$SOURCE_DATE_EPOCH" "${@:2}" \
        | gzip "-$level" --no-name >"$new/$1"
}

pack_deb() {
    local package=$work/debian/netsplit architecture depends multiarch
    architecture=$(dpkg --print-architecture)
    mkdir -p "$package/DEBIAN"
    cp -al "$work/$name" "$package/usr"
    # Minimal systems install only this file of /usr/share/doc.
    (cd "$package/usr/share/doc/netsplit" && cat LICENSE THIRD-PARTY-NOTICES >copyright)
    mv "$package"/usr/share/zsh/{site-functions,vendor-completions}
    # dpkg-shlibdeps finds the oldest libraries that will do. It wants this file, and reads nothing of it.
    touch "$work/debian/control"
    # The package runs with Debian's libraries, even if the loader here prefers those of a newer GCC.
    multiarch=$(dpkg-architecture --query DEB_HOST_MULTIARCH)
    depends=$(cd "$work" && find "$package/usr" -name share -prune -o -type f -print0 \
        | xargs -0 dpkg-shlibdeps --warnings=0 -O -l{,/usr}/lib/"$multiarch")
    cat >"$package/DEBIAN/control" <<END
Package: netsplit
Version: ${version/-/\~}
Architecture: $architecture
Maintainer: ${NETSPLIT_MAINTAINER:-The netsplit authors <noreply@netsplit.invalid>}
Installed-Size: $(du -sk --apparent-size "$package/usr" | cut -f1)
Depends: ${depends#shlibs:Depends=}
Suggests: prometheus
Section: devel
Priority: optional
Description: test a blockchain network under faults
 netsplit launches a test network from one YAML file, breaks its links and
 nodes on purpose, proves each fault, and returns a verdict.
END
    (cd "$package" && find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    dpkg-deb --root-owner-group -Zgzip "-z$level" --build "$package" "$new/netsplit_${version}_$architecture.deb" >/dev/null
}

pack_images() {
    local image
    # The shim is compiled once, for these images and those of `make images`.
    mkdir -p "$bin/images/static" "$work/images"
    ln -s "$bin/images/static" "$work/images/static"
    "$root/e2e/cluster/images.sh" "$work/$name/bin" "$work/images" >/dev/null
    for image in netsplit netsplit-node; do
        mv "$work/images/$image.tar" "$new/$image-image-$version-linux-$(uname -m).tar"
    done
}

"$here/install.sh" "$bin" "$work/$name"
compress "$name.tar.gz" -C "$work" "$name"
pack_deb
# What `helm package` writes, without a helm.
compress "netsplit-$version.tgz" -C "$root/charts" --exclude-from="$root/charts/netsplit/.helmignore" netsplit
pack_images
(cd "$new" && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)

rm -rf "$out"
mv "$new" "$out"
du -h "$out"/*

#!/usr/bin/env bash
# Brings the archives of `make images` to where a cluster finds them, and prints the line that installs the chart.
#
#   deliver-images.sh FOLDER_OF_IMAGES registry.example/team     pushes them with skopeo, after `skopeo login`
#   deliver-images.sh FOLDER_OF_IMAGES kind[:CLUSTER]            loads them into the machines of kind
#   deliver-images.sh FOLDER_OF_IMAGES minikube[:PROFILE]        the same for minikube
#   deliver-images.sh --check TO                                 only checks TO and its program, as before a long build
#
# Their tag is the version, unless $NETSPLIT_IMAGE_TAG is set, as in images.sh.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
refuse() { echo "$*" >&2; exit 2; }
die() { echo "$*" >&2; exit 1; }
[ $# = 2 ] || refuse "usage: deliver-images.sh FOLDER_OF_IMAGES|--check REGISTRY|kind[:CLUSTER]|minikube[:PROFILE]"
folder=$1 to=${2%/}
tag=${NETSPLIT_IMAGE_TAG:-$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")}

# Without a host, skopeo would take the name for an account on Docker Hub.
registry='^(localhost(:[0-9]+)?|[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+(:[0-9]+)?|[A-Za-z0-9-]+:[0-9]+)(/[a-z0-9._-]+)*$'
if [[ $to =~ ^(kind|minikube)(:([A-Za-z0-9._-]+))?$ ]]; then
    program=${BASH_REMATCH[1]} name=${BASH_REMATCH[3]}
    command -v "$program" >/dev/null || refuse "$program is not installed, or not in the PATH"
elif [[ $to =~ $registry ]]; then
    program=skopeo
    command -v skopeo >/dev/null || refuse "skopeo, which pushes the images, is not installed: apt-get install skopeo"
else
    refuse "TO is '$to'; it must be kind, minikube, or a registry with its host and without https://, such as registry.example/team"
fi
[ "$folder" != --check ] || exit 0

by_skopeo() { # IMAGE
    local options=()
    # As for Docker, a registry on this machine needs no certificate.
    case $to in localhost | localhost[:/]* | 127.0.0.1 | 127.0.0.1[:/]*) options=(--dest-tls-verify=false) ;; esac
    skopeo copy --quiet "${options[@]}" "oci-archive:$folder/$1.tar" "docker://$to/$1:$tag" \
        || die "cannot push $to/$1:$tag: check the name, and that you are logged in (skopeo login ${to%%/*})"
    echo "pushed $to/$1:$tag"
}

by_kind() { kind load image-archive ${name:+--name "$name"} "$folder/$1.tar"; } # IMAGE

by_minikube() { # IMAGE
    minikube ${name:+--profile "$name"} image load "$folder/$1.tar"
    # It also ends with 0 when it has loaded nothing.
    [[ $(minikube ${name:+--profile "$name"} image ls) == *"localhost/$1:$tag"* ]] \
        || die "minikube has not loaded localhost/$1:$tag: 'minikube image load --alsologtostderr $folder/$1.tar' says why"
}

for image in netsplit netsplit-node; do
    [ -f "$folder/$image.tar" ] || refuse "$folder/$image.tar is missing: 'make images' makes it"
    "by_$program" "$image"
done
# The default pull policy finds loaded images. `Never` would also apply to the images of chains and scripts.
if [ "$program" = skopeo ]; then values=image.registry=$to; else values=image.registry=localhost; fi
echo "install with:"
echo "  helm install netsplit charts/netsplit --namespace netsplit --create-namespace --set $values --set-string image.tag=$tag"

#!/bin/sh
# Runs netsplit in the guest. It goes on after a failure, because a boot takes long.
set -u
code=0

# Runs netsplit, which must end with this exit code and print this text.
check() { # CODE TEXT ARGUMENT...
    expected=$1 text=$2
    shift 2
    began=$(date +%s)
    netsplit "$@" >output 2>&1
    ended=$?
    result=ok
    if [ "$ended" != "$expected" ] || ! grep -q -- "$text" output; then
        result="FAILED: exit code $ended, expected $expected with '$text'" code=1
        cat output
    fi
    echo "Linux $(uname -r), $(id -un), $(($(date +%s) - began)) s: netsplit $*: $result"
}

if grep -E '^(nf_tables|nfnetlink|veth|overlay) ' /proc/modules; then
    echo 'FAILED: these modules were loaded in advance'
    code=1
fi
sed 's/defect: none/defect: missing-sync/' /checks/disk.yaml >unsafe.yaml

check 0 'can run in its images' doctor
if grep -w limited output; then code=1; fi
check 0 PASSED run /checks/links.yaml
check 0 loaded images load /checks/image.tar
for images in never always; do
    check 0 'crashed before' run /checks/disk.yaml --images "$images"
    check 1 'was final' run unsafe.yaml --images "$images"
done
exit "$code"

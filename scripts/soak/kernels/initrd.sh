#!/bin/sh
# The guest's first process. It loads only the modules that its disk needs.
set -eu
mount -t devtmpfs dev /dev
while read -r module; do insmod "/$module"; done </modules
until [ -b /dev/vda ]; do sleep 0.1; done
mount -t ext4 /dev/vda /disk
exec switch_root /disk /checks/init.sh

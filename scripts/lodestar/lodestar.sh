#!/bin/sh
# Runs the Lodestar that is installed next to this file.
here=$(dirname "$(readlink -f "$0")")
# The native module of bcrypto is not compiled.
export NODE_BACKEND=js
# Links to Node.js 20. In a container image the link leads nowhere, and the image's own Node.js runs.
PATH=$here/runtime:$PATH
exec node --require "$here/node20.cjs" "$here/node_modules/.bin/lodestar" "$@"

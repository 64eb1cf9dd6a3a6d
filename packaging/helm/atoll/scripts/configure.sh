#!/bin/sh
# The init container: writes and checks this pod's node configuration.
set -eu

if [ ! -e "/etc/atoll/certs/$POD_NAME.crt" ]; then
    echo "error: the node Secret has no $POD_NAME.crt; issue it with 'atoll cert node', and add it with its key" >&2
    exit 2
fi
join=true
[ "${POD_NAME##*-}" -ge "$RACK_SEEDS" ] || join=false
case $POD_IP in
*:*) any='[::]' ;;
*) any=0.0.0.0 ;;
esac
printf %s "$CONFIG_TEMPLATE" | sed "s/@POD@/$POD_NAME/; s/@JOIN@/$join/; s/@ANY@/$any/" >/etc/atoll/node/atoll.toml
exec atoll config check /etc/atoll/node/atoll.toml

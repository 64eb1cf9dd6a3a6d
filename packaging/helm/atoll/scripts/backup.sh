#!/bin/sh
# The backup pod: runs the schedule with the given options, and serves metrics in the pod's address family.
set -eu

case $POD_IP in
*:*) any='[::]' ;;
*) any=0.0.0.0 ;;
esac
exec atoll backup create --metrics="$any:7490" "$@"

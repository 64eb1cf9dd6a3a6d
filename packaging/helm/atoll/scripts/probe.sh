#!/bin/sh
# The readiness probe, for the admin port at the URL $1.
answer=$(curl --silent --show-error --max-time 2 --noproxy '*' --write-out 'HTTP %{http_code}' "$1/trafficz")
echo "$answer"
[ "${answer##*HTTP }" = 200 ]

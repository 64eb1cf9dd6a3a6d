#!/bin/sh
# The readiness probe, for the admin port at the URL $1. An image without /trafficz is judged by /readyz.
for path in trafficz readyz; do
    answer=$(curl --silent --show-error --max-time 2 --noproxy '*' --write-out 'HTTP %{http_code}' "$1/$path")
    [ "${answer##*HTTP }" = 404 ] || break
done
echo "$answer"
[ "${answer##*HTTP }" = 200 ]

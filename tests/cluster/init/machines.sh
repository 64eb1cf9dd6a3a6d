# shellcheck shell=bash
# Replaces SSH and systemd in the tests of the manual. Each machine is a directory under `machines`.
# The nodes stop when the test closes the standard input of the shell that started them.
set -eo pipefail
echo 'retry = 5' >.curlrc
exec 3<&0

scp() {
  case $2 in
    *:/etc/atoll) cp "$1" "machines/${2%:*}/etc" "$3" ;;
    *) mkdir -p "machines/${3%:}/etc/certs" && cp "$1" "$2" "machines/${3%:}" ;;
  esac
}

# The file `pid` exists while the node runs.
start_node() {
  : >log
  touch pid
  (
    env atoll node --watch-stdin --config etc/atoll.toml <&3 >>log 2>&1 &
    echo $! >pid
    wait $! || true
    rm -f pid
  ) &
  until [ -s pid ] && [ -s log ]; do
    [ -e pid ] || { cat log; return 1; }
    sleep 0.05
  done
}

stop_node() {
  kill "-$1" "$(cat pid)"
  while [ -e pid ]; do sleep 0.05; done
}

ssh() (
  cd "machines/$1"
  shift
  case "$*" in
    'atoll install '*) "$@" --config-dir etc --data-dir "$PWD/data" ;;
    'systemctl start atoll') start_node ;;
    'systemctl stop atoll' | 'systemctl disable --now atoll') stop_node TERM ;;
    'systemctl restart atoll') stop_node TERM && start_node ;;
    'systemctl reload atoll') kill -HUP "$(cat pid)" ;;
    'find /var/lib/atoll '*) find data "${@:3}" ;;
    crash) stop_node KILL ;;
    *) exit 1 ;;
  esac
)

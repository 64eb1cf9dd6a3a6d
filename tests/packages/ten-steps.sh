#!/usr/bin/env bash
# Follows docs/deploy/machines.md: installs the package on bare machines and runs every `sh` block of the page as it stands.
#
# The machines are systemd containers, each with its own network namespace; their network leads nowhere else. They start
# from one Debian system, which is made once and kept in ~/.cache/atoll.
#
# usage: tests/packages/ten-steps.sh [PACKAGE]      needs root; PACKAGE is the one in target/dist unless given
set -euo pipefail
cd "$(dirname "$0")/../.."
page=docs/deploy/machines.md
machines=(desk:10.0.0.100 eu-1:10.0.0.1 eu-2:10.0.0.2 eu-3:10.0.0.3)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/atoll

missing=()
for tool in systemd-nspawn:systemd-container mmdebstrap:mmdebstrap ip:iproute2 nsenter:util-linux ssh-keygen:openssh-client; do
  command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
done
if [ "$(id -u)" != 0 ]; then exec .ci/skip ten-steps "only root can start containers"; fi
if ((${#missing[@]})); then exec .ci/skip ten-steps "it needs \`apt-get install ${missing[*]}\`"; fi

shopt -s nullglob
packages=("${1:-}" target/dist/atoll_*.deb)
for package in "${packages[@]}"; do [ -f "$package" ] && break; done
if [ ! -f "${package:-}" ]; then echo "ten-steps: there is no package; make one with \`cargo xtask dist\`" >&2; exit 1; fi

# Makes the system that all machines start from. What the page installs is there already: the network leads nowhere.
make_root() {
  local sources=(/etc/apt/sources.list.d/debian.sources) suite
  suite=$(. /etc/os-release && echo "${VERSION_CODENAME:-stable}")
  mkdir -p "$cache"
  rm -rf "$root.new"
  mmdebstrap --quiet --variant=minbase --dpkgopt=force-unsafe-io \
    --include=systemd,systemd-sysv,dbus,udev,iproute2,openssh-server,openssh-client,chrony,sudo,curl \
    $(printf -- '--aptopt=%s ' /etc/apt/apt.conf.d/*) "$suite" "$root.new" "${sources[@]}"
  rm -f "$root.new/etc/hostname"
  # chronyd in a container compares clocks, and sets none.
  mkdir -p "$root.new/etc/systemd/system/chrony.service.d"
  printf '[Unit]\nConditionCapability=\n' >"$root.new/etc/systemd/system/chrony.service.d/container.conf"
  echo 'DAEMON_OPTS="-x -F 0"' >"$root.new/etc/default/chrony"
  echo 'server desk iburst' >"$root.new/etc/chrony/sources.d/desk.sources"
  mv "$root.new" "$root"
}
root=$cache/machine-2
[ -d "$root" ] || make_root

run=$(mktemp -d) id=atoll$$
containers=()
cleanup() {
  for pid in "${containers[@]}"; do kill -TERM "$pid" 2>/dev/null || true; done
  for pid in "${containers[@]}"; do wait "$pid" 2>/dev/null || true; done
  for machine in switch "${machines[@]%:*}"; do ip netns del "$id-$machine" 2>/dev/null || true; done
  rm -rf "$run"
}
trap cleanup EXIT

# What the machines know of each other: names, and a key that opens them all.
mkdir -m 700 "$run/ssh" "$run/package"
ssh-keygen -q -t ed25519 -N '' -f "$run/ssh/id_ed25519"
cp "$run/ssh/id_ed25519.pub" "$run/ssh/authorized_keys"
printf 'StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n' >"$run/ssh/config"
printf '127.0.0.1 localhost\n' >"$run/hosts"
for machine in "${machines[@]}"; do echo "${machine#*:} ${machine%:*}" >>"$run/hosts"; done
printf 'local stratum 8\nallow\n' >"$run/desk.conf"
cp "$package" "$run/package/atoll.deb"

ip netns add "$id-switch"
ip -n "$id-switch" link add br0 type bridge
ip -n "$id-switch" link set br0 up
boot() {
  local name=$1 address=$2 net=$id-$1 binds=()
  ip netns add "$net"
  ip link add "$name" netns "$id-switch" type veth peer name eth0 netns "$net"
  ip -n "$id-switch" link set "$name" master br0 up
  ip -n "$net" addr add "$address/24" dev eth0
  ip -n "$net" link set eth0 up
  ip -n "$net" link set lo up
  if [ "$name" = desk ]; then
    binds=(--bind-ro="$run/desk.conf:/etc/chrony/conf.d/desk.conf" --bind-ro="$run/package:/package")
  fi
  SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 setsid systemd-nspawn --quiet --directory="$root" --volatile=overlay --boot \
    --register=no --keep-unit --network-namespace-path="/run/netns/$net" --machine="$id-$name" --hostname="$name" \
    --resolv-conf=off --bind-ro="$run/hosts:/etc/hosts" --bind-ro="$run/ssh:/root/.ssh" "${binds[@]}" \
    --console=passive </dev/null >"$run/$name.log" 2>&1 &
  containers+=($!)
  echo $! >"$run/$name.pid"
}
# Runs a command on a machine, for at most five minutes.
inside() {
  local name=$1 leader
  shift
  leader=$(pgrep -P "$(cat "$run/$name.pid")" | head -1)
  timeout --foreground 300 nsenter --target "$leader" --mount --uts --ipc --pid --net -- \
    env -i --chdir=/ HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 "$@"
}
for machine in "${machines[@]}"; do boot "${machine%:*}" "${machine#*:}"; done
for machine in "${machines[@]%:*}"; do
  for ((tries = 0; tries < 120; tries++)); do # a minute
    inside "$machine" systemctl is-active --quiet ssh.service 2>/dev/null && continue 2
    sleep 0.5
  done
  echo "ten-steps: $machine does not start:" >&2
  tail -30 "$run/$machine.log" >&2
  exit 1
done

# Prints the `sh` blocks between two headings of the page.
blocks() { awk -v from="$1" -v to="$2" '
  /^## / { on = ($2 + 0 >= from && $2 + 0 <= to) }
  /^```/ { code = on && $0 == "```sh"; next }
  code' "$page"; }
follow() {
  { echo 'set -exuo pipefail; cd /root/cluster; [ ! -d shop ] || export ATOLL_PROFILE=$PWD/shop/client.toml'
    blocks "$1" "$2"; } >"$run/package/steps"
  inside desk bash /package/steps </dev/null
}
inside desk sh -c 'mkdir /root/cluster && cp /package/atoll.deb /root/cluster'
follow 1 5

# The new package of step 6: the same programs as a later version.
inside desk sh -ec 'cd /tmp; dpkg-deb -R /package/atoll.deb new; sed -i "s/^Version: .*/&+next/" new/DEBIAN/control
  dpkg-deb -Znone -b new /root/cluster/atoll.deb'
follow 6 6

for node in eu-1 eu-2 eu-3; do
  version=$(inside "$node" dpkg-query -f '${Version}' -W atoll)
  case $version in *+next) ;; *) echo "ten-steps: $node still has $version" >&2; exit 1 ;; esac
  inside "$node" systemctl is-active --quiet atoll
  inside "$node" systemctl is-enabled --quiet atoll
done
value=$(inside desk atoll get hello -k web --profile /root/cluster/shop/client.toml -o raw)
if [ "$value" != world ]; then echo "ten-steps: after the upgrade, hello is \`$value\`" >&2; exit 1; fi
echo "ten-steps: three machines serve, and kept their data through an upgrade"

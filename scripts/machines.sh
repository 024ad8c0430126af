# shellcheck shell=bash
# Debian containers with systemd as PID 1, on a private network with an ACME server. Sourced by try-systemd.sh, in the
# repository's root. Machine N is 10.77.0.N; the caller, as publisher and viewer, is 10.77.0.254.

name=live.example.org
acme=https://acme.example.org:14000
system=target/debian-systemd.tar
declare -A init

fail() { echo "FAILED: $*" >&2 && exit 1; }

# eventually SECONDS COMMAND...
eventually() {
  local end=$((SECONDS + $1))
  until "${@:2}" >"$work/attempt" 2>&1; do
    [ $SECONDS -lt $end ] || { cat "$work/attempt" >&2 && fail "${*:2}: no success within $1 s"; }
    sleep 0.5
  done
}

# isolate COMMAND...: runs it without a route to the outside, and removes its processes, mounts and cgroups afterwards.
isolate() {
  if [ ! -e $system ]; then
    mmdebstrap --quiet --variant=apt --include=systemd-sysv,dbus,adduser,ca-certificates,libstdc++6,certbot \
      bookworm target/debian-systemd.part.tar
    mv target/debian-systemd.part.tar $system
  fi
  hierarchy=$(findmnt --noheadings --first-only --output TARGET --types cgroup2)
  group=$(sed -n 's/^0:://p' /proc/self/cgroup)/tidewater-$$
  work=$(mktemp -d)
  export hierarchy group work
  mkdir "$hierarchy$group"
  trap 'find "$hierarchy$group" -depth -type d -delete; rm -rf "$work"' EXIT
  unshare --net --mount --pid --fork --kill-child --mount-proc "$@"
}

# Starts the bridge and the ACME server. $work/roots.crt then has the CAs of that server and of what it issues.
start_network() {
  mount -t tmpfs tmpfs /run
  # systemd-nspawn then uses cgroup v2 alone, also on a host that has v1.
  mount --bind "$hierarchy" /sys/fs/cgroup
  ip link set lo up
  ip link add lan type bridge
  ip address add 10.77.0.254/24 dev lan
  ip link set lan up
  resolve_to 1
  mount --bind "$work/hosts" /etc/hosts

  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=acme-ca -keyout "$work/ca.key" -out "$work/roots.crt" 2>/dev/null
  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=acme -CA "$work/roots.crt" -CAkey "$work/ca.key" \
    -addext subjectAltName=DNS:acme.example.org -addext basicConstraints=CA:FALSE \
    -keyout "$work/acme.key" -out "$work/acme.pem" 2>/dev/null
  jq -n --arg work "$work" '{pebble: {listenAddress: ":14000", managementListenAddress: ":15000", httpPort: 80,
    tlsPort: 443, certificate: "\($work)/acme.pem", privateKey: "\($work)/acme.key"}}' >"$work/pebble.json"
  PEBBLE_VA_NOSLEEP=1 pebble -config "$work/pebble.json" >"$work/pebble.log" 2>&1 &
  eventually 30 curl --fail --cacert "$work/roots.crt" --output "$work/root.pem" "${acme%:*}:15000/roots/0"
  cat "$work/root.pem" >>"$work/roots.crt"
}

# resolve_to N...: sets the A records of $name, on all machines.
resolve_to() {
  local n
  {
    printf '127.0.0.1 localhost\n10.77.0.254 acme.example.org\n'
    for n in "$@"; do echo "10.77.0.$n $name"; done
  } >"$work/hosts"
}

# boot N: starts a machine, from its former disk if it has one. /mnt/recordings is shared by all, as with NFS.
boot() {
  local n=$1 root=$work/m$1 supervisor
  if [ ! -d "$root" ]; then
    mkdir -p "$root" "$work/recordings" "/sys/fs/cgroup$group/m$n"
    tar --extract --file $system --directory "$root" --exclude='./dev/*'
    echo "m$n" >"$root/etc/hostname"
    touch "$root/etc/hosts"
    : >"$root/etc/resolv.conf"
    cat "$work/roots.crt" >>"$root/etc/ssl/certs/ca-certificates.crt"
    cp "$work/roots.crt" "$root/etc/ssl/acme.pem"
    ip netns add "m$n"
    ip link add "m$n" master lan up type veth peer eth0 netns "m$n"
    ip -n "m$n" address add "10.77.0.$n/24" dev eth0
    ip -n "m$n" link set lo up
    ip -n "m$n" link set eth0 up
    ip -n "m$n" route add default via 10.77.0.254
  fi
  (
    echo 0 >"$(mktemp -d "/sys/fs/cgroup$group/m$n/boot-XXXX")/cgroup.procs"
    exec systemd-nspawn --quiet --boot --directory "$root" --machine "m$n" --register=no --keep-unit --console=passive \
      --network-namespace-path "/run/netns/m$n" --resolv-conf=off --link-journal=no \
      --bind-ro "$work/hosts:/etc/hosts" --bind "$work/recordings:/mnt/recordings"
  ) >"$work/m$n.console" 2>&1 &
  supervisor=$!
  disown
  eventually 30 pgrep --parent $supervisor --exact systemd
  init[$n]=$(cat "$work/attempt")
  eventually 90 inside "$n" 'systemctl is-active multi-user.target'
}

power_off() { kill -KILL "${init[$1]}" && unset "init[$1]"; }

# inside N COMMAND: runs a shell command as root on a machine.
inside() {
  nsenter --target "${init[$1]}" --all env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 \
    REQUESTS_CA_BUNDLE=/etc/ssl/acme.pem bash -o pipefail -ec "cd; $2" </dev/null
}

# on N COMMAND: the same, in the transcript. Its output is also in $work/output.
on() {
  printf '\nm%s# %s\n' "$1" "$2"
  inside "$1" "$2" 2>&1 | tee "$work/output" || fail "$2"
}

print_logs() {
  local n
  for n in "${!init[@]}"; do
    echo "--- journal of m$n"
    inside "$n" 'journalctl --no-pager --lines 40 --unit "tidewater*"; systemctl --failed --no-legend' || true
  done
}

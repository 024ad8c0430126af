#!/usr/bin/env bash
# Installs each package of a folder in a Debian system that has nothing else, runs `tidewater dev --demo` there, and
# waits for the player page and a picture. The .deb must also pass lintian. Needs root, or sudo.
#
#   scripts/try-packages.sh FOLDER
set -euo pipefail

if [ "$(id -u)" != 0 ]; then exec sudo --preserve-env=CARGO_TARGET_DIR "$0" "$@"; fi
folder=$(realpath "$1")
cd "$(dirname "$0")/.."
# Packed once: unpacking takes a second.
system=target/debian.tar
work=$(mktemp -d)
root=$work/root
node=
trap 'stop; rm -rf "$work"' EXIT

# Ends the node. unshare ignores SIGTERM while it waits for its child.
stop() {
  [ -n "$node" ] || return 0
  kill -KILL "$node" || true
  wait "$node" 2>/dev/null || true
  node=
}

if [ ! -e $system ]; then
  release=$(. /etc/os-release && echo "$VERSION_CODENAME")
  mmdebstrap --quiet --variant=essential --include=adduser,ca-certificates,libstdc++6 "$release" target/debian.part.tar
  mv target/debian.part.tar $system
fi

# Runs a command in the clean system. Everything it starts ends with it. No function: in the background that would be
# a shell of its own, and $! not the pid of unshare.
inside=(unshare --mount --pid --fork --kill-child --root="$root" --mount-proc)

# Waits until a URL answers, and prints the answer.
fetch() { curl --silent --show-error --fail --retry 60 --retry-delay 1 --retry-all-errors --max-time 90 "$1" 2>"$work/curl" || { cat "$work/curl" >&2; return 1; }; }

watch() {
  local name=$1 http page script
  mkfifo "$work/ready"
  "${inside[@]}" setpriv --reuid=65534 --regid=65534 --clear-groups --pdeathsig=keep \
    env -i PATH="$PATH:/usr/local/bin" tidewater dev --demo --json \
    --set rtmp.listen=127.0.0.1:0 --set http.listen=127.0.0.1:0 \
    --set admin.listen=127.0.0.1:0 --set cluster.listen=127.0.0.1:0 >"$work/ready" 2>"$work/log" &
  node=$!
  http=http://$(sed -nE 's/.*"http":\["([^"]+)".*/\1/p;q' "$work/ready")
  rm "$work/ready"
  page=$(fetch "$http/watch/live/demo")
  script=$(grep -oE 'assets/watch-[^"]+\.js' <<<"$page" | head -1)
  fetch "$http/$script" >/dev/null
  fetch "$http/live/demo.m3u8" >/dev/null
  ffmpeg -nostdin -loglevel error -i "$http/live/demo.m3u8" -frames:v 1 -y "$work/picture.png"
  test -s "$work/picture.png"
  stop
  echo "$name: installed, and shows the player page and a picture after $SECONDS s"
}

for package in "$folder"/*.deb "$folder"/*.tar.gz; do
  rm -rf "$root"
  mkdir "$root"
  tar --extract --file $system --directory "$root" --exclude='./dev/*'
  mkdir -p "$root/dev/shm" && cp -a /dev/null /dev/urandom "$root/dev/"
  cp "$package" "$root/tmp/"
  SECONDS=0
  case $package in
    *.deb)
      lintian --allow-root --fail-on error,warning "$package"
      first=$("${inside[@]}" dpkg --install "/tmp/${package##*/}")
      upgrade=$("${inside[@]}" dpkg --install "/tmp/${package##*/}")
      [[ $first == *'tidewater init'* && $upgrade != *'tidewater init'* ]] ||
        { echo "the first installation, and only that, must name the next step" >&2 && exit 1; }
      "${inside[@]}" id tidewater >/dev/null
      (cd "$root/usr/share" && ls tidewater/{prometheus/alerts.yml,grafana/fleet.json} doc/tidewater/deploy.md >/dev/null)
      ;;
    *) tar --extract --file "$package" --directory "$root/usr/local" --strip-components=1 ;;
  esac
  watch "${package##*/}"
done

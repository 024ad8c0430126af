#!/usr/bin/env bash
# Fetches the servers that `make compare` compares Tidewater with into target/compare: nginx, its RTMP module and nchan
# from Debian, MediaMTX from conda-forge, node-media-server and ws from npm, picows from PyPI. Packages are unpacked
# there, so no root is needed. A server that is unavailable is reported and left out of the comparison.
# Never part of `make test`.
set -euo pipefail
cd "$(dirname "$0")/.."

folder=target/compare
# The versions that RESULTS.md was taken with; its figures are theirs.
mediamtx=1.17.1
node_media_server=4.4.8
ws=8.23.4
picows=2.3.1
uvloop=0.24.0

say() { printf 'compare: %s\n' "$*" >&2; }
mkdir -p "$folder"
cd "$folder"

nginx() {
  [ -x usr/sbin/nginx ] && [ -e usr/lib/nginx/modules/ngx_rtmp_module.so ] &&
    [ -e usr/lib/nginx/modules/ngx_nchan_module.so ] && [ -s debian-versions ] && return
  command -v apt-get >/dev/null && command -v dpkg-deb >/dev/null || return 1
  say "fetching nginx, libnginx-mod-rtmp and libnginx-mod-nchan from Debian"
  rm -f ./*.deb
  apt-get download -qq nginx libnginx-mod-rtmp libnginx-mod-nchan 2>/dev/null ||
    { apt-get update -qq && apt-get download -qq nginx libnginx-mod-rtmp libnginx-mod-nchan 2>/dev/null; } || return 1
  : >debian-versions
  for package in ./*.deb; do
    dpkg-deb -x "$package" .
    dpkg-deb -f "$package" Package Version | sed 's/^[A-Za-z]*: //' | paste -sd ' ' >>debian-versions
  done
  usr/sbin/nginx -v 2>/dev/null
}

mediamtx() {
  [ -x mediamtx/bin/mediamtx ] && grep -qsxF "MediaMTX $mediamtx" conda-versions && return
  command -v micromamba >/dev/null || return 1
  say "fetching MediaMTX $mediamtx from conda-forge"
  micromamba create --yes --quiet --prefix "$PWD/mediamtx" --channel conda-forge "mediamtx=$mediamtx" || return 1
  # This build of MediaMTX reports v0.0.0.
  echo "MediaMTX $mediamtx" >conda-versions
}

node_media_server() {
  [ -e node_modules/node-media-server/package.json ] && return
  command -v npm >/dev/null || return 1
  say "fetching node-media-server $node_media_server from npm"
  npm install --prefix . --no-audit --no-fund --loglevel=error "node-media-server@$node_media_server" >/dev/null
}

npm_ws() {
  [ -e node_modules/ws/package.json ] && return
  command -v npm >/dev/null || return 1
  say "fetching ws $ws from npm"
  npm install --prefix . --no-audit --no-fund --loglevel=error "ws@$ws" >/dev/null
}

picows() {
  [ -e python/picows/__init__.py ] && [ -s python-versions ] && return
  command -v pip3 >/dev/null || return 1
  say "fetching picows $picows and uvloop $uvloop from PyPI"
  pip3 install --quiet --disable-pip-version-check --root-user-action ignore --target python \
    "picows==$picows" "uvloop==$uvloop" || return 1
  echo "picows $picows on uvloop $uvloop, $(python3 --version)" >python-versions
}

nginx || say "nginx with its modules cannot be had here; it is left out"
[ -d /var/lib/nginx ] || say "nchan is left out unless there is a folder /var/lib/nginx, which nginx wants with it"
mediamtx || say "MediaMTX is unavailable (it needs micromamba); it is left out"
node_media_server || say "node-media-server cannot be had here; it is left out"
npm_ws || say "npm ws cannot be had here; it is left out"
picows || say "picows cannot be had here; it is left out"

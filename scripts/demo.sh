#!/usr/bin/env bash
# `make demo`: runs the development build, and stops it when the terminal closes. The server itself reloads on SIGHUP.
set -uo pipefail
cd "$(dirname "$0")/.." || exit

"${CARGO_TARGET_DIR:-target}/debug/tidewater" dev --demo "$@" &
server=$!
trap 'kill $server' HUP INT TERM
# A signal interrupts the wait.
while kill -0 $server 2>/dev/null; do wait $server; done
wait $server && exit
status=$?
echo 'demo: to pass arguments, run make demo ARGS="--set KEY=VALUE"' >&2
exit $status

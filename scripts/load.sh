#!/usr/bin/env bash
# Loads a fresh cluster on free ports: builds, starts `tidewater dev --demo`, runs bench against it, stops
# it. Arguments go to `bench run`. Exits as bench does, or 1 if the cluster did not stop cleanly.
#
#   scripts/load.sh --flv 100 --secs 20
#   SOAK_SECONDS=3600 scripts/load.sh     one load after the other; 1 if memory or open files kept growing, too
#
# PROFILE=dev uses the build that `make test` made; figures of such a build mean nothing.
set -euo pipefail
cd "$(dirname "$0")/.."

profile=${PROFILE:-release}
# Loads of a soak test, in turn: few, a crowd at once with chat, players that reload, encoders that come and go.
loads=(
  "--room live/demo --flv 20"
  "--publishers 1 --flv 150 --arrivals spike --members 50 --chat-rate 5"
  "--room live/demo --llhls 40 --hls 40"
  "--flv 40 --publishers 4 --flap-every 10"
)
load_s=${SOAK_LOAD_SECONDS:-60}
# Allocators keep some of what was freed; a leak of one buffer for each segment or viewer passes this within an hour.
growth_percent=${SOAK_GROWTH_PERCENT:-15}

if [ "$profile" = dev ]; then make build-tests; else cargo build --locked --profile "$profile" -p tidewater -p bench; fi
case $profile in dev) folder=debug ;; *) folder=$profile ;; esac
bin=${CARGO_TARGET_DIR:-target}/$folder
work=$(mktemp -d)
dev=
cleanup() {
  if [ -n "$dev" ]; then kill -TERM "$dev" 2>/dev/null || true; fi
  rm -rf "$work"
}
trap cleanup EXIT

"$bin/tidewater" dev --demo --json --edges "${EDGES:-1}" \
  --set rtmp.listen=127.0.0.1:0 --set http.listen=127.0.0.1:0 \
  --set admin.listen=127.0.0.1:0 --set cluster.listen=127.0.0.1:0 \
  --set log.filter=warn >"$work/ready" 2>"$work/log" &
dev=$!
for _ in $(seq 300); do
  [ -s "$work/ready" ] && break
  kill -0 "$dev" 2>/dev/null || { cat "$work/log" >&2; exit 1; }
  sleep 0.1
done
port() { sed -E "s/.*\"$1\":\[?\"([^\"]+)\".*/\1/" "$work/ready"; }

load() { "$bin/bench" run --target "http://$(port http)" --rtmp "rtmp://$(port rtmp)" --pid "$dev" "$@"; }
rss_kib() { awk '/^VmRSS:/{print $2}' "/proc/$dev/status"; }
open_files() { find "/proc/$dev/fd" -mindepth 1 | wc -l; }

# Says whether a figure of the last round is above that of the second, when caches and windows were full.
grew() {
  local what=$1 before=$2 after=$3
  echo "soak: $what: $before after the second round, $after after the last"
  [ $((after * 100)) -gt $((before * (100 + growth_percent))) ]
}

soak() {
  local round=0 turn code=0 memory=() files=()
  while [ $round -lt 3 ] || [ $SECONDS -lt "$SOAK_SECONDS" ]; do
    for turn in "${loads[@]}"; do
      # shellcheck disable=SC2086 # several arguments
      load --secs "$load_s" $turn || code=1
    done
    # Connections of the last load are still being closed.
    sleep 5
    memory+=("$(rss_kib)") files+=("$(open_files)")
    round=$((round + 1))
    echo "soak: round $round after $SECONDS s: ${memory[-1]} KiB, ${files[-1]} open files"
  done
  if grew "memory in KiB" "${memory[1]}" "${memory[-1]}"; then code=1; fi
  if grew "open files" "${files[1]}" "${files[-1]}"; then code=1; fi
  return $code
}

code=0
if [ -n "${SOAK_SECONDS:-}" ]; then
  SECONDS=0
  soak || code=$?
else
  load "$@" || code=$?
fi

kill -TERM "$dev"
wait "$dev" || { echo "the cluster did not stop cleanly" >&2; code=1; }
dev=
if [ -s "$work/log" ]; then
  echo "warnings and errors of the cluster:" >&2
  head -50 "$work/log" >&2
fi
exit $code

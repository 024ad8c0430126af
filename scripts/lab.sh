#!/usr/bin/env bash
# Runs real encoders and players against a cluster and prints a table of what they did. Needs root.
#
#   sudo scripts/lab.sh network [PATTERN]   bad networks; PATTERN chooses rows, as in 'viewer.*loss'
#   sudo scripts/lab.sh mobile [PATTERN]    the watch page on a phone's links, as in '^auto.*loss'; LAB_RUNS=3
#   sudo scripts/lab.sh webrtc [PATTERN]    WHIP and WHEP on real links, beside MediaMTX, as in 'loss|slides'; LAB_RUNS=3
#   sudo scripts/lab.sh players [PATTERN]   codecs and mid-stream changes × players, as in 'Opus|slate' or '^change'
#
# The run has namespaces of its own for network, mounts and processes: it reaches no other host and leaves nothing
# behind. LAB_GROUP=pages runs only Firefox and WebKitGTK, LAB_GROUP=others only the other players.
# LAB_GROUP=own runs `webrtc` without MediaMTX.
# LAB_MEDIA=1080p gives `mobile` a source of 6 Mbit/s with key frames of 300 kB, and an MTU of 1280.
# PROFILE=dev uses the build that `make test` made. Clips, logs and samples stay in LAB_DIR if that is set.
set -euo pipefail
cd "$(dirname "$0")/.."

case ${1:-} in network | mobile | webrtc | players) ;; *) echo "usage: $0 network|mobile|webrtc|players [PATTERN]" >&2; exit 2 ;; esac
if [ "$(id -u)" != 0 ]; then
  echo "lab: needs root, for network namespaces" >&2
  exit 1
fi
profile=${PROFILE:-release}
case $profile in dev) folder=debug ;; *) folder=$profile ;; esac
if [ -z "${NO_BUILD:-}" ]; then
  scripts/setup.sh lab
  [ "$1" != mobile ] || scripts/compare.sh
  if [ "$profile" = dev ]; then make build-tests; else cargo build --locked --profile "$profile" -p tidewater -p netlab; fi
fi
if [ -z "${LAB_DIR:-}" ]; then
  LAB_DIR=$(mktemp -d)
  trap 'rm -rf "$LAB_DIR"' EXIT
fi
mkdir -p "$LAB_DIR" /run/netns
LAB_DIR=$(realpath "$LAB_DIR")
LAB_SERVER=$(realpath "${CARGO_TARGET_DIR:-target}/$folder/tidewater")
LAB_FFMPEG=$(realpath "${LAB_FFMPEG:-target/ffmpeg/bin}")
export LAB_DIR LAB_SERVER LAB_FFMPEG

cd web
unshare --net --mount --pid --mount-proc --kill-child \
  bash -ec 'mount -t tmpfs lab /run/netns; ip link set lo up; node "$@"; exit' lab "e2e/lab/$1.ts" "${2:-}"

#!/usr/bin/env bash
# Measures how long viewers wait after each single failure (tests/it/chaos/single.rs). Needs root, to give each
# control node a small disk that can be filled and slowed down.
#
#   sudo scripts/faults.sh                    every failure, 10 runs each: about half an hour
#   sudo RUNS=3 scripts/faults.sh home edge   some of them: home ingest leader edge stop mute disk slow drain rolling
#
# PROFILE=dev uses the build that `make demo` made. Logs stay in FAULTS_DIR if that is set.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "$(id -u)" = 0 ] || { echo "faults: needs root, to mount the nodes' disks" >&2 && exit 1; }
cargo=(--locked --profile "${PROFILE:-release}" --workspace)
[ -n "${NO_BUILD:-}" ] || cargo build "${cargo[@]}" --bin tidewater --test it

work=$(realpath -m "${FAULTS_DIR:-$(mktemp -d)}")
clean_up() {
  for node in o1 o2 o3; do
    if mountpoint -q "$work/data/$node"; then
      fsfreeze --unfreeze "$work/data/$node" 2>/dev/null || true
      umount --lazy "$work/data/$node"
    fi
    rm -f "$work/$node.disk"
  done
  [ -n "${FAULTS_DIR:-}" ] || rm -rf "$work"
}
trap clean_up EXIT
for node in o1 o2 o3; do
  mkdir -p "$work/data/$node"
  truncate -s 96M "$work/$node.disk"
  mkfs.ext4 -q -m 0 "$work/$node.disk"
  mount -o loop "$work/$node.disk" "$work/data/$node"
done

FAULTS="$*" FAULTS_DIR=$work cargo test "${cargo[@]}" --quiet --test it -- --ignored --no-capture chaos::single::

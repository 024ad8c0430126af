#!/usr/bin/env bash
# Upgrades a cluster of the released build under load, one node at a time, takes it back again, and prints what a viewer
# saw. An argument selects other tests that use the release.
# Builds the release from its commit into target/released, once; that is too slow for CI.
set -euo pipefail
cd "$(dirname "$0")/.."

# The latest release; RELEASE names the commit of another.
release=${RELEASE:-393b417f}
folder=$PWD/target/released/$release
binary=$folder/target/debug/tidewater
if [ ! -x "$binary" ]; then
  mkdir -p "$folder/source"
  git archive "$release" | tar --extract -C "$folder/source"
  (cd "$folder/source" && cargo build --locked --workspace --bin tidewater --target-dir "$folder/target")
fi
TIDEWATER_RELEASED=$binary cargo nextest run --locked --workspace --run-ignored all --no-capture \
  -E "package(tests) & test(${1:-release_is_upgraded})"

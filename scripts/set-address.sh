#!/usr/bin/env bash
# Sets the repository's address: `repository` in Cargo.toml, and the files that cannot read it from there.
#
#   scripts/set-address.sh https://git.example.com/video/tidewater
#
# Alerts link to ADDRESS/docs/runbook.md.
set -euo pipefail
cd "$(dirname "$0")/.."

if [[ $# != 1 || ! $1 =~ ^https?://[A-Za-z0-9._~:/-]+$ ]]; then
  echo "usage: $0 URL" >&2
  exit 2
fi
old=$(sed -n 's/^repository = "\(.*\)"$/\1/p' Cargo.toml)
git grep -lzF "$old" -- Cargo.toml deploy | xargs -0 sed -i -E "s#${old//./\\.}#${1%/}#g"

#!/usr/bin/env bash
# Writes the manual's screenshots to docs/images. Gifts and emotes need an emoji font: `scripts/setup.sh lab`.
set -euo pipefail
cd "$(dirname "$0")/.."

work=$(mktemp -d)
trap 'kill "${node:-}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
"${CARGO_TARGET_DIR:-target}/debug/tidewater" dev --demo --json --data "$work/data" \
  --set rtmp.listen=127.0.0.1:0 --set http.listen=127.0.0.1:0 --set admin.listen=127.0.0.1:0 \
  --set cluster.listen=127.0.0.1:0 >"$work/ready" 2>"$work/log" &
node=$!
until [ -s "$work/ready" ]; do
  kill -0 $node || { cat "$work/log" >&2; exit 1; }
  sleep 0.2
done

mkdir -p docs/images
cd web
node e2e/screenshots.ts "http://$(jq -r '.http[0]' "$work/ready")" "http://$(jq -r .admin "$work/ready")" ../docs/images

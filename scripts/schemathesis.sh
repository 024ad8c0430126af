#!/usr/bin/env bash
# Holds the API of a real node against its own OpenAPI document: every answer has a status, a type and a form that
# it promises, and nothing fails. Given a time, also: what the document allows is taken, what it forbids refused.
#
#   scripts/schemathesis.sh               the same calls every time, a minute and a half: `make schemathesis`
#   scripts/schemathesis.sh SECONDS       others every time, for so long in each of the two rounds
#
# The first round calls everything with made-up names, the second the rooms' paths with a room that is live.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ $# = 0 ]; then
  seconds=40 seed=1 same=true examples=20 strict=false
else
  seconds=$1 seed=$RANDOM same=false examples=10000 strict=true
fi
tidewater=${CARGO_TARGET_DIR:-target}/debug/tidewater
tool=target/schemathesis/bin/schemathesis
work=$(mktemp -d)
trap 'kill "${node:-}" 2>/dev/null || true; wait 2>/dev/null || true; rm -rf "$work"' EXIT

# An address of its own: other nodes on this machine keep theirs.
ip=127.$((RANDOM % 200 + 20)).$((RANDOM % 250 + 1)).1
"$tidewater" dev --demo --json --data "$work/data" \
  --set rtmp.listen=$ip:0 --set http.listen=$ip:0 --set admin.listen=$ip:0 --set cluster.listen=$ip:0 \
  --set auth.token_secret="a secret of thirty-two bytes, here" --set admin.token="of this run alone" \
  >"$work/ready" 2>"$work/log" &
node=$!
for _ in $(seq 300); do
  admin=$(sed -n 's/.*"admin":"\([^"]*\)".*/\1/p' "$work/ready")
  [ -n "$admin" ] && curl -fs "http://$admin/api/v1/rooms/live/demo" 2>/dev/null | grep -q '"stream"' && break
  kill -0 $node || { cat "$work/log" >&2; exit 1; }
  sleep 0.2
done

# What is refused for its sense and not its form is 422; 409 and 412 say that something stands in the way, and 503
# that it is not to be had now, as the talk in a room where nobody has come.
cat >"$work/all.toml" <<TOML
max-time = $seconds
workers = 1
seed = $seed
[cache]
enabled = false
[generation]
database = "none"
allow-x00 = false
deterministic = $same
max-examples = $examples
[phases]
stateful.enabled = $strict
[checks]
# 503 is for what is not to be had now, as a room's 65th key.
not_a_server_error.expected-statuses = ["2xx", "3xx", "4xx", "503"]
positive_data_acceptance.enabled = $strict
negative_data_rejection.enabled = $strict
positive_data_acceptance.expected-statuses = ["2xx", "404", "409", "412", "422", "429"]
negative_data_rejection.expected-statuses = ["400", "404", "405", "412", "415", "422"]
# Whoever calls from this machine needs no token; the access tests hold the guard.
ignored_auth.enabled = false
TOML
{ cat "$work/all.toml"; printf '[parameters]\n"path.app" = "live"\n"path.name" = "demo"\n'; } >"$work/live.toml"

# Targets and sources are not set: the node would connect to the made-up hosts. Nor does it read made-up files as
# backups of its ledger.
round() {
  local config=$1
  shift
  PYTHONPATH=target/schemathesis "$tool" --config-file "$config" run "http://$admin/api/v1/openapi.json" --no-color --continue-on-failure \
    --exclude-operation-id delete_cluster_nodes_id --exclude-operation-id post_cluster_nodes_id_drain \
    --exclude-operation-id put_rooms_app_name_targets_id --exclude-operation-id put_rooms_app_name_source \
    --exclude-operation-id post_cluster_members --exclude-operation-id post_cluster_ledger_restore "$@" || failed=1
}
failed=0
round "$work/all.toml"
# Moving and ending the room would leave the others nothing to look at.
round "$work/live.toml" --include-path-regex '^/api/v1/rooms/' --exclude-path-regex '(kick|place|stop|forbid)$'
kill -0 $node || { echo "the node has ended" >&2; failed=1; }
if grep -E 'panicked|"level":"ERROR"| ERROR ' "$work/log" >&2; then failed=1; fi
exit $failed

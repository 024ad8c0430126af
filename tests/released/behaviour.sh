#!/usr/bin/env bash
# behaviour.sh BINARY RELEASE: starts the cluster in the current folder, which is that release's unpacked archive. Prints
# the release whose behaviour it keeps, and the response to a moderator who ends a mode that the release has stored.
# Then finishes the upgrade, restarts the cluster, and prints both again.
# shellcheck disable=SC1091,SC2016,SC2034,SC2086 # lib.sh of the archive defines and reads the variables
set -u
TW=$1
. ./lib.sh
trap stop_all EXIT
case $2 in
  6562e98) clock "2026-12-25 12:00" && nodes=(o1 o2 e1) hosts=(1 2 11) ;;
  393b417f) clock 23:00 && certificates && nodes=(n1 n2) hosts=(1 2) ;;
esac

for round in 1 2; do
  for node in "${nodes[@]}"; do run "$node"; done
  ready "${hosts[@]}"
  moderator=$(tw token create live/rules --user mo --role mod --json $C | jq -r .token)
  end_mode='{"t":"mod","c":"'$round'","a":"mode","mode":{}}'
  within 30 'api PUT rooms/live/rules "{\"open\":true}"; frame live/rules "$moderator" "$end_mode" >response
    grep -E "\"ok\"|forbidden" response'
  echo "$(tw cluster upgrade status --json $C | jq -r .compat_release) $(jq -r '.code // .t' response)"
  within 30 'tw cluster upgrade finish $C'
  stop "${nodes[@]}"
done

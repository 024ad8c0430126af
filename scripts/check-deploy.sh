#!/usr/bin/env bash
# Checks the files of deploy/ with the tools they are for. Run by `make check`.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PWD/target/servers/usr/bin:$PATH

for tool in promtool amtool; do
  command -v "$tool" >/dev/null || {
    echo "check: $tool is missing; make setup installs it" >&2
    exit 1
  }
done

for file in deploy/prometheus/*; do
  case $file in
    *test*.yml) promtool test rules "$file" ;;
    *alerts*.yml | *rules*.yml) promtool check rules "$file" ;;
    *.yml) promtool check config --syntax-only "$file" ;;
  esac
done

amtool check-config deploy/alertmanager/alertmanager.yml
# severity of an alert -> who must hear of it
for route in page:on-call ticket:tickets; do
  amtool config routes test --config.file deploy/alertmanager/alertmanager.yml \
    --verify.receivers "${route#*:}" "severity=${route%:*}" >/dev/null 2>&1 || {
    echo "check: alertmanager.yml does not send severity ${route%:*} to ${route#*:}" >&2
    exit 1
  }
done

#!/usr/bin/env bash
# Lints every shell, TypeScript, JavaScript and Python file that .config/lint-ignore does not name.
set -euo pipefail
cd "$(dirname "$0")/.."

for tool in shellcheck web/node_modules/.bin/oxlint target/ruff/bin/ruff; do
  command -v "$tool" >/dev/null || { echo "lint: $tool is missing; run make setup" >&2 && exit 1; }
done

shell=() script=() python=()
while read -r file; do
  case $file in
    *.sh) shell+=("$file") ;;
    *.ts | *.tsx | *.mts | *.js | *.mjs) script+=("$file") ;;
    *.py) python+=("$file") ;;
    *) if read -r -n 40 first <"$file" && [[ $first == '#!'*sh ]]; then shell+=("$file"); fi ;;
  esac
done < <(
  find . \( -name .git -o -name target -o -name node_modules -o -name dist -o -name corpus -o -path ./data \) -prune \
    -o -type f -printf '%P\n' | grep -vxFf .config/lint-ignore
)

shellcheck "${shell[@]}"
web/node_modules/.bin/oxlint --config web/.oxlintrc.json --deny-warnings "${script[@]}"
target/ruff/bin/ruff check --quiet --no-cache --isolated "${python[@]}"

#!/usr/bin/env bash
# `make test`: runs `cargo test` with its arguments, hides the tests that pass, and ends with what was left out.
set -euo pipefail
cd "$(dirname "$0")/.."

# With an empty PATH, a test that starts an external program fails on every machine, not only on a newcomer's.
runner='target."cfg(unix)".runner = ["/usr/bin/env", "PATH=/nonexistent"]'
cargo=("${CARGO:-cargo}" test --locked --tests --no-fail-fast --color never --config "$runner")

# Processes that tests kill, and interrupted tests, leave their temporary files.
TMPDIR=$(mktemp -d -t tests.XXXX)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT

summarise() {
  local line reason binary="" passes failures passed=0 failed=0 names=()
  local -A left=()
  while IFS= read -r line; do
    case $line in
      '' | 'running '*' test'* | *'... ignored, child process') ;;
      *' Running '*'('*')') binary=$line$'\n' ;;
      'test result: ok. 0 passed'* | 'test '*' ... ok') ;;
      'test result: '*)
        read -r _ _ _ passes _ failures _ <<<"$line"
        passed=$((passed + passes)) failed=$((failed + failures))
        echo "$binary$line" && binary=""
        ;;
      'test '*' ... FAILED') names+=("$line") && echo "$binary$line" && binary="" ;;
      'test '*' ... ignored'*) reason=${line#*... ignored, } && left[$reason]=$((${left[$reason]:-0} + 1)) ;;
      *) printf '%s\n' "$binary$line" && binary="" ;;
    esac
  done
  local rows
  rows=$(for reason in "${!left[@]}"; do printf '%6d  %s\n' "${left[$reason]}" "$reason"; done | sort -rn)
  printf '\n%s\n' "Left out; make test-all runs these:"
  grep -E '  (needs|slow)' <<<"$rows" || true
  echo "        the linters, the web tests, the packages and more seeds of the control plane"
  if rows=$(grep -vE '  (needs|slow)|^$' <<<"$rows"); then
    printf '%s\n' "Left out; these long runs have their own commands:" "$rows"
  fi
  printf '%s\n' "" "${names[@]}" "$passed tests passed and $failed failed in $SECONDS s"
  [ $((passed + failed)) != 0 ] || { echo "test: no test ran; check the name, or use make test-system if it was left out" >&2 && return 1; }
}

case " $* " in
  *' --list '* | *' --no-run '* | *' --help '*) "${cargo[@]}" "$@" ;;
  *) "${cargo[@]}" "$@" 2>&1 | summarise ;;
esac

#!/usr/bin/env bash
# `make test-all`: checks the prerequisites, runs every stage even if one fails, and ends with their results and times.
#
# The system tests mostly wait in real time, so the stages that only compute run beside them at the lowest priority.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "test-all: $*" >&2 && exit 1; }
scripts/setup.sh --check
unshare -rmn true ||
  fail "user namespaces are denied; run as root, or on Ubuntu set kernel.apparmor_restrict_unprivileged_userns=0"
[ -w /dev/net/tun ] || fail "/dev/net/tun is not writable; load the module tun, or give the container this device"

logs=target/test-all
rm -rf $logs
mkdir -p $logs
# Each background job is a process group, so that its children end with it.
background() { set -m; "$@" & set +m; }
stop_jobs() { for job in $(jobs -p); do kill -- "-$job" 2>/dev/null || true; done; }
trap stop_jobs EXIT

renew_sudo() { while sleep 60; do sudo --non-interactive true; done; }
if [ "$(id -u)" != 0 ]; then
  sudo true || fail "sudo is needed to install tools, and to try the packages in a clean Debian; make test needs none"
  background renew_sudo
fi

# stage NAME COMMAND...
stage() {
  local start=$SECONDS result=passed
  "${@:2}" || result=FAILED
  printf '%-14s %s %5d s\n' "$1" $result $((SECONDS - start)) >>$logs/results
}

make_each() { for target; do stage "$target" make "$target"; done; }
# beside TARGET...: makes the targets in the background. `collect` waits for all such jobs and prints their output.
jobs_beside=()
beside() {
  background make_each "$@" >"$logs/beside-$1" 2>&1 </dev/null
  jobs_beside+=($!)
}
# The same with the CPU time that is left over. The kernel divides that time equally between sessions, and each browser
# starts one, so a priority alone would leave a browser half of the machine. The pause lets the next stage pass Cargo's lock
# first.
beside_when_idle() {
  export logs
  export -f stage make_each
  setsid nice -n 19 bash -c '[ ! -e /proc/self/autogroup ] || echo 19 >/proc/self/autogroup; sleep 15; make_each "$@"' - "$@" \
    >"$logs/beside-$1" 2>&1 </dev/null &
  jobs_beside+=($!)
}
collect() {
  wait "${jobs_beside[@]}"
  cat $logs/beside-* && rm $logs/beside-*
  jobs_beside=()
}

beside build-tests
stage setup make setup
echo "test-all: building"
collect
if ! grep -q FAILED $logs/results; then
  # With this list, nextest does not wait for clippy's lock on the build folder.
  "${CARGO:-cargo}" nextest list --locked --list-type binaries-only --message-format json >$logs/binaries.json
  TIDEWATER_SEEDS=500 beside_when_idle check-rust check-static simulation-control
  stage test make test
  stage test-system make test-system BUILT="--binaries-metadata $logs/binaries.json"
  beside package-dev
  background stage schemathesis scripts/schemathesis.sh >$logs/beside-schemathesis 2>&1 </dev/null
  jobs_beside+=($!)
  stage test-web make test-web
  collect
fi

printf '\n%s\ntest-all took %d s\n' "$(cat $logs/results)" $SECONDS
! grep -q FAILED $logs/results

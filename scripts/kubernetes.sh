#!/usr/bin/env bash
# Runs the chart and the commands of docs/operate/kubernetes.md against a real kube-apiserver. Run by `make kubernetes`.
#
# Needs root. The run has namespaces of its own for network, mounts and processes: it reaches no other host and leaves
# no process behind. Logs stay in target/tmp/kubernetes. TIDEWATER_BINARY names another binary than the debug build.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "kubernetes: $*" >&2 && exit 1; }
[ "$(id -u)" = 0 ] || fail "needs root, for network namespaces"
for tool in ffmpeg ip openssl python3 setpriv; do
  command -v "$tool" >/dev/null || fail "$tool is missing; run make setup"
done

tools=$PWD/target/kube-tools
if [ ! -x "$tools/bin/kube-apiserver" ]; then
  command -v micromamba >/dev/null || fail "micromamba is missing; it installs Kubernetes from conda-forge"
  echo "kubernetes: installing Kubernetes, etcd, Helm and bubblewrap from conda-forge into target/kube-tools"
  micromamba create --yes --quiet --prefix "$tools" --channel conda-forge \
    kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16 kubernetes-helm=4.2.0 bubblewrap=0.11.1
fi

binary=$(realpath "${TIDEWATER_BINARY:-${CARGO_TARGET_DIR:-target}/debug/tidewater}")
rm -rf target/tmp/kubernetes
mkdir -p target/tmp/kubernetes /run/netns
exec unshare --net --mount --pid --mount-proc --kill-child \
  python3 -B -u tests/kubernetes/run.py "$tools/bin" "$binary" "$PWD/target/tmp/kubernetes"

#!/usr/bin/env bash
# Have controller-runtime's envtest start our binaries as its etcd and kube-apiserver, and exercise
# what a controller's tests use: a CRD, a webhook, a manager with a reconciler, users and kubectl.
#
# The test is built once with Go and cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in
# the user's cache directory).
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

module=tests/interop/peers/envtest
version=$(sed -n 's|.*sigs.k8s.io/controller-runtime v\([0-9.]*\).*|\1|p' "$module/go.mod")
program=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/envtest-$version

command -v kubectl >/dev/null || { echo "missing: kubectl"; exit 77; }
if [[ ! -x $program ]]; then
  command -v go >/dev/null || { echo "missing: go, to build envtest $version"; exit 77; }
  echo "envtest: building $version, once" >&2
  mkdir -p "$(dirname "$program")"
  # Build under a temporary name, so that an interrupted build does not look finished.
  nice -n 19 go build -C "$module" -o "$program.new" . ||
    { echo "missing: the Go module proxy, or a Go new enough for $module/go.mod"; exit 77; }
  mv "$program.new" "$program"
fi
KUBEBUILDER_ASSETS=$(.venv/bin/kvstore kube assets --version 1.33) "$program" "$module/crds"

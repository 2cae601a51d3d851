#!/usr/bin/env bash
# Have setup-envtest find our assets without a download, as kubebuilder's `make test` calls it.
#
# It is built once with Go and cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the
# user's cache directory).
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

version=v0.25.3
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/setup-envtest-$version
if [[ ! -x $cache/setup-envtest ]]; then
  command -v go >/dev/null || { echo "missing: go, to build setup-envtest $version"; exit 77; }
  GOBIN=$cache nice -n 19 go install "sigs.k8s.io/controller-runtime/tools/setup-envtest@$version" ||
    { echo "missing: the Go module proxy, or a Go new enough for setup-envtest"; exit 77; }
fi
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
export XDG_DATA_HOME=$directory

assets() { "${PYTHON:-.venv/bin/python}" -m kvstore.cli.umbrella kube assets "$@"; }
# Without a usable index, any attempt to download fails.
found() { "$cache/setup-envtest" use --index=none -p path "$@"; }

written=$(assets --bin-dir "$directory/bin" --version 1.35)
[[ $(found 1.35 --bin-dir "$directory/bin") == "$written" ]] || exit 1
written=$(assets --setup-envtest --version 1.34.1)
[[ $(found 1.34.1) == "$written" ]] || exit 1
"$written/kube-apiserver" --version | grep -F v1.34.

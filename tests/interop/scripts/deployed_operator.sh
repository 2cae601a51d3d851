#!/usr/bin/env bash
# Load JobSet, a kubebuilder operator with webhooks, and deploy it with its unchanged manifests.
#
# It is built once, and cached in KVSTORE_INTEROP_CACHE.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

version=v0.12.0
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/jobset-$version
[ "$(id -u)" = 0 ] || { echo "missing: root"; exit 77; }
if ! [[ -x $cache/manager && -d $cache/source ]]; then
  command -v go >/dev/null || { echo "missing: go"; exit 77; }
  source=$(go mod download -json sigs.k8s.io/jobset@$version | sed -n 's|.*"Dir": "\(.*\)",|\1|p') ||
    { echo "missing: JobSet $version at the Go module proxy"; exit 77; }
  mkdir -p "$cache"
  ln -sfn "$source" "$cache/source"
  CGO_ENABLED=0 GOWORK=off go build -C "$source" -trimpath '-gcflags=all=-N -l -dwarf=false' \
    -ldflags='-s -w' -o "$cache/manager.new" . || { echo "missing: what JobSet needs to build"; exit 77; }
  mv "$cache/manager.new" "$cache/manager"
fi
KVSTORE_JOBSET=$cache exec bash tests/interop/scripts/containers.sh -k operator "$@"

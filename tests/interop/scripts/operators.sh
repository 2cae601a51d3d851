#!/usr/bin/env bash
# Run cert-manager, prometheus-operator and a Java operator, with 60 CRDs installed, while the API
# server and members of the store are killed. Every requested object must be created exactly once.
#
# The first two are built once with Go and cached, with their CRDs, in KVSTORE_INTEROP_CACHE
# (default: kvstore-interop in the user's cache directory).
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

module=$PWD/tests/interop/peers/operators
prometheus=github.com/prometheus-operator/prometheus-operator
written=$(cat "$module/go.mod" "$module/certmanager/main.go" | cksum | cut -d ' ' -f 1)
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/operators-$written

missing() {
  echo "missing: $1"
  exit 77
}

# Disabling inlining and debug data halves the compile time; speed does not matter here.
build() {
  local place options=()
  for place in k8s.io sigs.k8s.io github.com golang.org google.golang.org go.opentelemetry.io; do
    options+=("-gcflags=$place/...=-l -dwarf=false")
  done
  CGO_ENABLED=0 GOGC=500 nice -n 10 go build -C "$module" -trimpath "${options[@]}" -ldflags "-s -w" \
    -o "$cache.new/$1" "$2" || missing "what $1 needs to build"
}

definitions_of() {
  cp "$(go list -C "$module" -m -f '{{.Dir}}' "$1")"/$2 "$cache.new/definitions"
}

jars=$(bash tests/interop/peers/fabric8/jars.sh) || exit $?
if [[ ! -d $cache ]]; then
  command -v go >/dev/null || missing "go, to build cert-manager and prometheus-operator"
  go mod download -C "$module" "$prometheus" github.com/cert-manager/cert-manager ||
    missing "the Go module proxy, or a Go new enough for $module/go.mod"
  echo "operators: building them, once" >&2
  rm -rf "$cache.new"
  mkdir -p "$cache.new/definitions"
  build prometheus-operator "$prometheus/cmd/operator"
  build cert-manager ./certmanager
  definitions_of github.com/cert-manager/cert-manager 'deploy/crds/crd-*'
  definitions_of "$prometheus" 'example/prometheus-operator-crd/monitoring*'
  definitions_of sigs.k8s.io/gateway-api 'config/crd/experimental/gateway*'
  mv "$cache.new" "$cache"
fi
KVSTORE_OPERATORS=$cache KVSTORE_FABRIC8=$jars PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -s -p no:cacheprovider tests/interop/test_operators.py "$@"

#!/usr/bin/env bash
# Compare our JSON and protobuf encodings of every kind with the round-trip fixtures in the Go
# modules k8s.io/api and k8s.io/apiextensions-apiserver, for each served release.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing() {
  echo "missing: $1"
  exit 77
}
command -v go >/dev/null || missing go
directory() {
  go mod download -json "$1@$version" | sed -n 's|.*"Dir": "\(.*\)",|\1|p'
}
versions=$(.venv/bin/python -c 'from tools.generate_kubernetes_data import PATCHES
print(*(f"v0.{minor}.{patch}" for minor, patch in PATCHES.items()))')
for version in $versions; do
  api=$(directory k8s.io/api) || missing "k8s.io/api $version at the Go module proxy"
  extensions=$(directory k8s.io/apiextensions-apiserver) ||
    missing "k8s.io/apiextensions-apiserver $version at the Go module proxy"
  KVSTORE_KUBERNETES_MINOR=$(cut -d. -f2 <<<"$version") \
    KVSTORE_KUBERNETES_TESTDATA="$api/testdata/HEAD:$extensions/pkg/apis/testdata/HEAD" \
    .venv/bin/python -m pytest -q -p no:cacheprovider tests/interop/test_kube_wire.py
done

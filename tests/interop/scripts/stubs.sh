#!/usr/bin/env bash
# Generate Python and Go stubs with the commands of the manual, and call a member with them.
#
# protoc is the one in grpcio-tools, which is installed from PyPI into a temporary environment.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing() {
  echo "missing: $1"
  exit 77
}

command -v go >/dev/null || missing go
python=${PYTHON:-$PWD/.venv/bin/python}
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
{ "$python" -m venv "$tools" && "$tools/bin/pip" install --quiet --disable-pip-version-check grpcio-tools; } ||
  missing "grpcio-tools from PyPI"
GOBIN=$tools/bin go install -C tests/interop/peers/stubs tool || missing "the Go module proxy"
printf '#!/bin/sh\nexec python -m grpc_tools.protoc "$@"\n' >"$tools/bin/protoc"
chmod +x "$tools/bin/protoc"
# The tests have their own home directory.
GOENV=$(go env GOENV) GOPATH=$(go env GOPATH) \
  KVSTORE_PROTOC=$tools/bin "$python" -m pytest -q tests/interop/test_stubs.py

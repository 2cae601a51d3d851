#!/usr/bin/env bash
# Run the conformance data of the CEL specification, which Go downloads, on our CEL.
#
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
module=cel.dev/expr@v0.25.1

command -v go >/dev/null || { echo "missing: go"; exit 77; }
go mod download "$module" || { echo "missing: the Go module $module"; exit 77; }
KVSTORE_CEL_SPEC="$(go env GOMODCACHE)/$module/tests/simple/testdata" \
  exec "${PYTHON:-$PWD/.venv/bin/python}" -m pytest -q tests/interop/test_cel_spec.py

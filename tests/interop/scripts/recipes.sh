#!/usr/bin/env bash
# Test the client's recipes on kvstore and on etcd 3.7: against etcdctl, Go's `concurrency` and the
# Lock and Election services, and under `kvstore chaos` (KVSTORE_CHAOS_SEEDS, default: "1 2 3", one
# minute each).
# Arguments go to pytest, such as `-k "not chaos"`.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

program="$PWD/.interop/bin/concurrency"
if ! command -v go >/dev/null; then
  echo "missing: go"
  exit 77
fi
go build -C tests/interop/peers/concurrency -buildvcs=false -o "$program" . ||
  { echo "missing: the Go module proxy"; exit 77; }
KVSTORE_ETCD=$(tools/build_etcd.sh etcd etcdctl)
export KVSTORE_ETCD KVSTORE_GO_CONCURRENCY=$program
exec "${PYTHON:-$PWD/.venv/bin/python}" -m pytest -q -rsP -p no:cacheprovider "$@" \
  tests/interop/test_recipes.py

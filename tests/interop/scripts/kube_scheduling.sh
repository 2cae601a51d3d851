#!/usr/bin/env bash
# Check the recorded decisions that `make test-all` uses against a real kube-scheduler, built with Go.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-scheduler) || exit $?
KVSTORE_KUBERNETES=$programs PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider tests/interop/test_kube_scheduling.py "$@"

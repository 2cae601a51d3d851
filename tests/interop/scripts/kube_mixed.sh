#!/usr/bin/env bash
# Run our controllers, scheduler and nodes with a real kube-apiserver, and the reverse.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-apiserver kube-controller-manager kube-scheduler) || exit $?
KVSTORE_KUBERNETES=$programs PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider tests/interop/test_kube_mixed.py "$@"

#!/usr/bin/env bash
# Our controllers, scheduler and nodes around a real kube-apiserver, and the real ones around ours.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-apiserver kube-controller-manager kube-scheduler) || exit $?
KVSTORE_KUBERNETES=$programs PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider tests/interop/test_kube_mixed.py "$@"

#!/usr/bin/env bash
# Run a real kube-apiserver, built with Go, with a kvstore cluster over mTLS as its only store.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-apiserver kubectl) || exit $?
KVSTORE_KUBERNETES=$programs PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider -rP tests/interop/test_kube_apiserver.py \
  tests/interop/test_kube_protections.py "$@"

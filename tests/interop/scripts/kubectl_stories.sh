#!/usr/bin/env bash
# kubectl tells its stories with a real kube-apiserver, both built with Go, and then with ours.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-apiserver kubectl) || exit $?
KVSTORE_KUBERNETES=$programs KVSTORE_KUBECTL=$programs/kubectl PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider \
  tests/interop/test_kubectl_stories.py tests/e2e/kube/test_kubectl.py "$@"

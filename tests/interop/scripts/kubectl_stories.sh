#!/usr/bin/env bash
# Run the recorded kubectl sessions against a real kube-apiserver, and then against ours.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-apiserver kubectl) || exit $?
KVSTORE_KUBERNETES=$programs KVSTORE_KUBECTL=$programs/kubectl PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider \
  tests/interop/test_kubectl_stories.py tests/e2e/kube/test_kubectl.py "$@"

#!/usr/bin/env bash
# Kubernetes' conformance specs that need no more than an API server: a real kube-apiserver is asked
# again what `make test` asks our own. KVSTORE_RECORD=1 runs the specs, and records them anew.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=(kube-apiserver)
[[ -z ${KVSTORE_RECORD:-} ]] || programs+=(e2e.test)
built=$(tools/build_kubernetes.sh "${programs[@]}") || exit $?
KVSTORE_KUBERNETES=$built PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider tests/interop/test_kube_specs.py "$@"

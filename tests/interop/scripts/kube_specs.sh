#!/usr/bin/env bash
# Replay the recorded conformance specs that need only an API server against a real kube-apiserver.
# `make test-all` replays them against ours. KVSTORE_RECORD=1 runs the specs and updates the recording.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=(kube-apiserver)
[[ -z ${KVSTORE_RECORD:-} ]] || programs+=(e2e.test)
built=$(tools/build_kubernetes.sh "${programs[@]}") || exit $?
KVSTORE_KUBERNETES=$built PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider tests/interop/test_kube_specs.py "$@"

#!/usr/bin/env bash
# `kubectl top`, and an autoscaler under load, on real nodes. Needs kubectl.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

command -v "${KVSTORE_KUBECTL:-kubectl}" >/dev/null || { echo "missing: kubectl"; exit 77; }
KVSTORE_INTEROP=1 "${PYTHON:-.venv/bin/python}" -m pytest -q tests/interop/test_kube_autoscaling.py "$@"

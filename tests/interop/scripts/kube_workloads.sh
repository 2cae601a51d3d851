#!/usr/bin/env bash
# All controllers, the scheduler and idle nodes in the API server's process.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

KVSTORE_INTEROP=1 "${PYTHON:-.venv/bin/python}" -m pytest -q tests/interop/test_kube_workloads.py "$@"

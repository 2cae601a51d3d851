#!/usr/bin/env bash
# Install the Helm chart on our own nodes, and disrupt it under a load that the checker judges.
#
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

[ "$(id -u)" = 0 ] || { echo "missing: root"; exit 77; }
for program in helm "${KVSTORE_KUBECTL:-kubectl}" runc skopeo umoci ip nft; do
  command -v "$program" >/dev/null || { echo "missing: $program"; exit 77; }
done
KVSTORE_INTEROP=1 exec "${PYTHON:-.venv/bin/python}" -m pytest -q -rs tests/interop/test_helm_chart.py "$@"

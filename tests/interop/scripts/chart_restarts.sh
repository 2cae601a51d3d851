#!/usr/bin/env bash
# Take a chart with init containers and volumes through ten rounds of `stop` and `up`.
#
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

[ "$(id -u)" = 0 ] || { echo "missing: root"; exit 77; }
for program in helm "${KVSTORE_KUBECTL:-kubectl}" runc skopeo umoci ip nft busybox; do
  command -v "$program" >/dev/null || { echo "missing: $program"; exit 77; }
done
KVSTORE_INTEROP=1 exec bash tests/support/own_network.sh \
  "${PYTHON:-.venv/bin/python}" -m pytest -q -rs tests/interop/test_chart_restarts.py "$@"

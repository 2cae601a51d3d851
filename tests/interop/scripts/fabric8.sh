#!/usr/bin/env bash
# Run a Java operator with fabric8's client: it watches a custom resource over WebSockets, and
# writes its status.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

jars=$(bash tests/interop/peers/fabric8/jars.sh) || exit $?
KVSTORE_FABRIC8=$jars PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -s -p no:cacheprovider tests/interop/test_fabric8.py "$@"

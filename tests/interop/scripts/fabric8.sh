#!/usr/bin/env bash
# An operator in Java, with fabric8's client: it watches over WebSockets, follows a custom kind, and
# writes its status.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

jars=$(bash tests/interop/peers/fabric8/jars.sh) || exit $?
KVSTORE_FABRIC8=$jars PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -s -p no:cacheprovider tests/interop/test_fabric8.py "$@"

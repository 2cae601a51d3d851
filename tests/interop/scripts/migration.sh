#!/usr/bin/env bash
# Move data and a real kube-apiserver from a live etcd to kvstore, and the data back to etcd.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

programs=$(tools/build_kubernetes.sh kube-apiserver) || exit $?
.venv/bin/python -c "from tests.support.clusters.etcd import *; exit(not etcd_program())" ||
  { echo "etcd 3.7 is missing: run make etcd"; exit 77; }
KVSTORE_KUBERNETES=$programs PATH="$PWD/.venv/bin:$PATH" \
  python -m pytest -q -p no:cacheprovider -rP tests/interop/test_{migration,takeover}.py "$@"

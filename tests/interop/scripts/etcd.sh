#!/usr/bin/env bash
# A real etcd 3.7, server and client, beside ours.
#
# tools/build_etcd.sh finds or builds both. The comparison covers:
#   1. etcdctl 3.7 against each endpoint of a cluster of three, theirs and ours; kvstorectl beside it;
#   2. who may do what, locks and elections, JSON and HTTP;
#   3. generated operations into both, every answer compared (KVSTORE_DIFFERENTIAL_OPS, 20,000),
#      with one member and with three; over quota; without a quorum; hashes.
# Arguments go to pytest: `-k etcdctl`, for one part. KVSTORE_CANDIDATE=etcd tests the tests.
# Exit status: 0 all equal, 1 something differs, 77 it cannot be built (the reason is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

python=${PYTHON:-$PWD/.venv/bin/python}
KVSTORE_ETCD=$(tools/build_etcd.sh)
export KVSTORE_ETCD
export KVSTORE_FULL=1
"$python" -m pytest -q -rsP -p no:cacheprovider "$@" \
  tests/interop \
  tests/conformance/test_differential.py \
  tests/conformance/test_hashkv.py \
  tests/conformance/test_quota.py \
  tests/conformance/test_auth_decisions.py \
  tests/conformance/test_gateway.py \
  tests/conformance/test_locks.py \
  tests/conformance/test_metrics.py \
  tests/conformance/test_without_quorum.py

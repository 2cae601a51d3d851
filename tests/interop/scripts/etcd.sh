#!/usr/bin/env bash
# Compare kvstore with etcd 3.7 and kvstorectl with etcdctl; tools/build_etcd.sh finds or builds
# them.
#
# This covers etcdctl against each endpoint of a three-member cluster; authorization, locks,
# elections and the JSON gateway; and generated operations (KVSTORE_DIFFERENTIAL_OPS, default:
# 20,000) whose responses are all compared, with one member and with three, over quota and without a
# quorum.
# Arguments go to pytest, such as `-k etcdctl`. KVSTORE_CANDIDATE=etcd compares etcd with itself.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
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

#!/usr/bin/env bash
# Run the test suites of the Python clients etcd3, etcd3gw and aetcd against a three-member cluster.
#
# Each client is installed from PyPI, with its tests, into a temporary environment. Skipped tests
# are listed with their reasons in peers/python_clients/not_run.tsv.
# Arguments: the clients to test. `--server DIRECTORY` tests the etcd and etcdctl in that directory
# instead.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.python_clients.run "$@"

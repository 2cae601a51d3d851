#!/usr/bin/env bash
# The suites of the Python clients etcd3, etcd3gw and aetcd against a cluster of three.
#
# Each client comes from PyPI with its own tests, into an environment that is removed at the end. What
# is not run stands in python_clients/not_run.tsv, each with its cause.
# Arguments: names of clients, for some of them; `--server DIRECTORY` takes etcd and etcdctl from there
# instead of ours, to see what the suites say of those.
# Exit status: 0 all passed, 1 a test failed, 77 something is missing (it is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.python_clients.run "$@"

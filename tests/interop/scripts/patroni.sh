#!/usr/bin/env bash
# Two PostgreSQL servers that Patroni keeps over a cluster of three of ours: bootstrap, a switchover,
# every member of the store killed in turn, the primary killed. After each there is one primary, and no
# row that was committed is lost.
#
# Patroni comes from PyPI, into an environment that is removed at the end; PostgreSQL has to be here.
# Exit status: 0 all held, 1 something did not, 77 something is missing (it is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.patroni.run "$@"

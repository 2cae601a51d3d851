#!/usr/bin/env bash
# Run two PostgreSQL servers under Patroni on a three-member cluster: bootstrap, a switchover,
# killing each member of the store, and killing the primary. After each step there must be one
# primary, and no committed row may be lost.
#
# Patroni is installed from PyPI into a temporary environment; PostgreSQL must be installed.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.patroni.run "$@"

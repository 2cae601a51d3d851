#!/usr/bin/env bash
# Run released libraries, unmodified, in the simulation under faults, and replay each plan in a new
# process. Then search for four known bugs of theirs; KVSTORE_SEARCH chooses other searches. The
# libraries are installed from PyPI into a temporary environment.
#
# Arguments: the programs to run (default: all). `--installed` uses this Python's packages instead.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.simulated_clients.run "$@"

#!/usr/bin/env bash
# Use a member through grpcurl: by reflection, and with the .proto files.
#
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

command -v grpcurl >/dev/null || { echo "missing: grpcurl"; exit 77; }
KVSTORE_GRPC_TOOLS=1 exec "${PYTHON:-$PWD/.venv/bin/python}" -m pytest -q tests/interop/test_grpcurl.py

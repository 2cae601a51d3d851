#!/usr/bin/env bash
# Send a trace of an instrumented client and a member to otel-tui, which is built on the
# OpenTelemetry Collector.
#
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

command -v otel-tui >/dev/null || { echo "missing: otel-tui, which conda-forge has"; exit 77; }
KVSTORE_OTEL_TUI=1 exec "${PYTHON:-$PWD/.venv/bin/python}" -m pytest -q tests/interop/test_tracing.py

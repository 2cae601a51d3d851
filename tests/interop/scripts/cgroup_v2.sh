#!/usr/bin/env bash
# Run containers on Debian's kernel with cgroup v2 and systemd, in an emulated machine.
#
# It takes five minutes. Arguments: tests to run instead of the default ones.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

for program in runc skopeo umoci catatonit ip; do
  command -v $program >/dev/null || { echo "missing: $program"; exit 77; }
done
(($#)) || set -- tests/interop/test_cgroup_v2.py tests/unit/kubelet/test_runc_runtime.py
exec bash tests/interop/peers/virtual_machine.sh env KVSTORE_VIRTUAL_MACHINE=1 \
  "${PYTHON:-.venv/bin/python}" -m pytest -q -rs "$@"

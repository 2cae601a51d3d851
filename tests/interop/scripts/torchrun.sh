#!/usr/bin/env bash
# Run PyTorch's torchrun on kvstore and on etcd: with the leader killed, with restarts and a joining
# node, and with TLS and a user. Also compare the store with PyTorch's TCPStore.
#
# KVSTORE_TORCH_PYTHON is a Python that has PyTorch, and is left unchanged. Without it, PyTorch is
# installed from conda-forge, once, into KVSTORE_INTEROP_CACHE (default: kvstore-interop in the
# user's cache directory). Arguments are passed to pytest.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing() {
  echo "missing: $1"
  exit 77
}

torch=${KVSTORE_TORCH_PYTHON:-}
if [[ -z $torch ]]; then
  cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/pytorch
  torch=$cache/bin/python
  if [[ ! -e $cache/complete ]]; then
    conda=$(type -P micromamba || type -P mamba || type -P conda) ||
      missing "PyTorch: set KVSTORE_TORCH_PYTHON, or install micromamba, mamba or conda"
    rm -rf "$cache"
    "$conda" create --quiet --yes --prefix "$cache" --override-channels --channel conda-forge \
      python=3.12 pytorch-cpu >/dev/null || missing "pytorch-cpu from conda-forge"
    touch "$cache/complete"
  fi
fi
packages=$("$torch" -c 'import importlib.util as u; print(u.find_spec("torch").origin)') ||
  missing "PyTorch in $torch"
KVSTORE_ETCD=$(tools/build_etcd.sh etcd)
export KVSTORE_ETCD

# A real installation, because PyTorch finds the backend by its entry point.
environment=$(mktemp -d)
trap 'rm -rf "$environment"' EXIT
{ "$torch" -m venv "$environment" &&
  PYTHONPATH='' "$environment/bin/pip" install --quiet --disable-pip-version-check --editable .; } ||
  missing "kvstore's dependencies from PyPI"
site=("$environment"/lib/python*/site-packages)
echo "${packages%/torch/*}" >"${site[0]}/pytorch.pth"
printf '#!/bin/sh\nexec python -m torch.distributed.run "$@"\n' >"$environment/bin/torchrun"
chmod +x "$environment/bin/torchrun"
KVSTORE_TORCH=$environment/bin "${PYTHON:-$PWD/.venv/bin/python}" -m pytest -q tests/interop/test_torchrun.py "$@"

#!/usr/bin/env bash
# nginx, Redis and PostgreSQL from a registry, in runc, on a cluster in a network of its own.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

[ "$(id -u)" = 0 ] || { echo "missing: root"; exit 77; }
# redis-check-rdb, from redis-tools, is the server under another name.
for program in kubectl runc skopeo umoci docker-registry busybox ip nft curl nginx redis-check-rdb \
  catatonit newuidmap slirp4netns; do
  command -v $program >/dev/null || { echo "missing: $program"; exit 77; }
done
compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || { echo "missing: postgresql"; exit 77; }
exec bash tests/support/own_network.sh \
  "${PYTHON:-.venv/bin/python}" -m pytest -q tests/interop/test_containers.py "$@"

#!/usr/bin/env bash
# nginx, Redis and PostgreSQL from a registry, in runc, on a cluster in a network of its own.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

[ "$(id -u)" = 0 ] || { echo "missing: root"; exit 77; }
# redis-check-rdb, from redis-tools, is the server under another name.
for program in kubectl runc skopeo umoci docker-registry busybox ip nft curl nginx redis-check-rdb; do
  command -v $program >/dev/null || { echo "missing: $program"; exit 77; }
done
compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || { echo "missing: postgresql"; exit 77; }
KVSTORE_OWN_NETWORK=1 unshare --net --mount bash -euc '
  mkdir -p /run/netns
  mount -t tmpfs own /run/netns
  # sysfs shows the network of whoever mounts it. The cgroups below it must stay.
  mkdir /run/netns/sys
  mount -t sysfs own /run/netns/sys
  mount --bind /run/netns/sys/class/net /sys/class/net
  mount --bind /run/netns/sys/devices/virtual/net /sys/devices/virtual/net
  umount /run/netns/sys
  rmdir /run/netns/sys
  ip link set lo up
  exec "$@"' - "${PYTHON:-.venv/bin/python}" -m pytest -q tests/interop/test_containers.py "$@"

#!/usr/bin/env bash
# Runs one member of a cluster on arm64 under qemu: on Debian's Python, with the aarch64 wheels of
# the dependencies. It needs neither root nor a binfmt handler.
#
# Arguments go to pytest. Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing() {
  echo "missing: $1"
  exit 77
}

qemu=$(type -P qemu-aarch64 || type -P qemu-aarch64-static) || missing "qemu (Debian: qemu-user)"
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/arm64
root=$cache/root
if [ ! -e "$root" ]; then
  # With a state of its own, apt leaves this machine's packages and architectures alone.
  state=$cache/apt
  mkdir -p "$state"/{lists,archives}/partial "$state/root/usr/lib"
  ln -sfn usr/lib "$state/root/lib"
  apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64
    -o Dir::State="$state" -o Dir::State::status="$state/status" -o Dir::Cache="$state")
  touch "$state/status"
  { "${apt[@]}" update && "${apt[@]}" install --download-only --no-install-recommends python3 libstdc++6; } ||
    missing "Debian's packages for arm64"
  for package in "$state"/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar --extract --keep-directory-symlink -C "$state/root"
  done
  mv "$state/root" "$root"
  rm -r "$state"
fi
# The wrapper passes its own path, and so becomes `sys.executable`.
python=$root/usr/bin/python
printf '#!/bin/bash\nexec %q -L %q -0 "$0" %q "$@"\n' "$qemu" "$root" "${python}3" >"$python"
chmod +x "$python"
version=$(readlink "${python}3")
.venv/bin/python -m tests.interop.peers.foreign_packages "$root/usr/lib/python3/dist-packages" \
  "${version#python}" manylinux2014_aarch64,manylinux_2_28_aarch64 uvloop

KVSTORE_ARM64_PYTHON=$python .venv/bin/python -m pytest -q tests/interop/test_arm64.py "$@"

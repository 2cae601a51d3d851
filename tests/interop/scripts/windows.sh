#!/usr/bin/env bash
# Runs the clients, kvstorectl, the checker and the simulation under Wine, against a Linux member:
# on conda-forge's Python for Windows, with the Windows wheels of the dependencies.
#
# Arguments go to pytest. Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing() {
  echo "missing: $1"
  exit 77
}

command -v wine >/dev/null || missing "Wine (Debian: wine wine64)"
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/windows
if [ ! -e "$cache/python/python.exe" ]; then
  micromamba create --quiet --yes --prefix "$cache/python" --platform win-64 --override-channels \
    --channel conda-forge python=3.13 >/dev/null || missing "micromamba, and its Python for win-64"
fi
# pip evaluates markers for Linux, so it misses two.
.venv/bin/python -m tests.interop.peers.foreign_packages "$cache/python/Lib/site-packages" \
  3.13 win_amd64 colorama tzdata

# Wine 8 crashes in the WMI queries of Python's `platform`, which has another way.
export WINEPREFIX=$cache/prefix WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml,wbemprox,winedbg.exe=
# Started here, Wine's services neither restart for each command nor hold its pipes open.
mkdir -p "$WINEPREFIX"
wineserver --persistent
trap 'wineserver --kill' EXIT # only that of this prefix
wine winecfg -v win10
# grpcio's TLS and bcrypt take random numbers from a library that Wine 8 lacks. An older one has them.
random=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
if [ ! -e "$random" ]; then
  printf 'EXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$cache/random.def"
  ld -m i386pep --shared --entry 0 -o "$random" "$cache/random.def" || missing "ld (Debian: binutils)"
fi
KVSTORE_WINDOWS_PYTHON=$cache/python/python.exe \
  .venv/bin/python -m pytest -q tests/interop/test_windows.py "$@"

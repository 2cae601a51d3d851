#!/usr/bin/env bash
# CoreDNS with its etcd plugin over a cluster of three of ours: names are answered as keys say, change
# with them and go with them; with TLS, with users, and with a member killed.
#
# CoreDNS is built with Go from the module beside this script, once, and kept in KVSTORE_INTEROP_CACHE
# (default: kvstore-interop in the user's cache directory).
# Exit status: 0 all answers were right, 1 one was not, 77 it cannot be built (the reason is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

module=tests/interop/peers/coredns
version=$(sed -n 's|.*github.com/coredns/coredns v\([0-9.]*\).*|\1|p' "$module/go.mod")
program=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/coredns-$version

if [[ ! -x $program ]]; then
  command -v go >/dev/null || { echo "missing: go, to build CoreDNS $version"; exit 77; }
  echo "coredns: building $version, once" >&2
  # Into a name of its own first: an interrupted build leaves nothing that looks finished.
  nice -n 19 go build -C "$module" -o "$program.new" . ||
    { echo "missing: the Go module proxy, or a Go new enough for $module/go.mod"; exit 77; }
  mv "$program.new" "$program"
fi
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.coredns.run "$program"

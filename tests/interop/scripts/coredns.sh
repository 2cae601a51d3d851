#!/usr/bin/env bash
# Run CoreDNS with its etcd plugin on a three-member cluster. DNS records must follow the keys as
# they are created, changed and deleted, also with TLS, with authentication, and with a member
# killed.
#
# CoreDNS is built once with Go and cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the
# user's cache directory).
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

module=tests/interop/peers/coredns
version=$(sed -n 's|.*github.com/coredns/coredns v\([0-9.]*\).*|\1|p' "$module/go.mod")
program=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/coredns-$version

if [[ ! -x $program ]]; then
  command -v go >/dev/null || { echo "missing: go, to build CoreDNS $version"; exit 77; }
  echo "coredns: building $version, once" >&2
  # Build under a temporary name, so that an interrupted build does not look finished.
  nice -n 19 go build -C "$module" -o "$program.new" . ||
    { echo "missing: the Go module proxy, or a Go new enough for $module/go.mod"; exit 77; }
  mv "$program.new" "$program"
fi
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.coredns.run "$program"

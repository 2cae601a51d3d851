# Sourced by hosts.sh and robustness.sh, at the repository's root.

cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}

missing() {
  printf 'missing: %s\n' "$@"
  exit 77
}

# require PROGRAM:DEBIAN_PACKAGE...: check for these, and for the tools that all multi-host tests need.
require() {
  local lacking=() program
  ((UID == 0)) || lacking+=("root's rights, to make networks")
  command -v go >/dev/null || lacking+=("go, to build etcd's client")
  for program in ip:iproute2 nft:nftables unshare:util-linux "$@"; do
    command -v "${program%:*}" >/dev/null || lacking+=("${program%:*} (Debian: ${program#*:})")
  done
  ((${#lacking[@]} == 0)) || missing "${lacking[@]}"
  unshare --mount --net --pid --fork sh -c 'ip link add type bridge && ip link add type veth && nft add table t' ||
    missing "a kernel that allows namespaces, bridges, veth and nftables"
}

# Sets `driver` and `etcd`. KVSTORE_REFERENCE_ETCD selects an existing etcd.
build_programs() {
  driver=$cache/hosts-driver
  go list -C tests/interop/peers/hosts/driver -deps >/dev/null ||
    missing "the Go module proxy, or a Go new enough for tests/interop/peers/hosts/driver/go.mod"
  # The dependencies are available, so a build error is a failure and not a skip.
  nice go build -C tests/interop/peers/hosts/driver -buildvcs=false -o "$driver" .
  etcd=${KVSTORE_REFERENCE_ETCD:-}
  [[ -z $etcd ]] || return 0
  etcd=$(nice tools/build_etcd.sh etcd)/etcd || exit
}

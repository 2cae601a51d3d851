#!/usr/bin/env bash
# Print a directory that contains binaries of etcd 3.7, and build them with Go if necessary.
#
#   tools/build_etcd.sh [etcd] [etcdctl] [etcdutl] [benchmark]     default: the first three
#
# The directory is KVSTORE_ETCD, or that of the etcd on PATH, if it has all the requested binaries.
# Otherwise they are built once into KVSTORE_INTEROP_CACHE (default: kvstore-interop in the user's
# cache directory), where the tests and `kvstore bench` also look.
# Exit status: 0, or 77 if a binary cannot be built (the reason goes to standard error).
set -euo pipefail

module=$(dirname "${BASH_SOURCE[0]}")/../tests/interop/peers/etcd
version=$(sed -n 's|.*go.etcd.io/etcd/server/v3 v\([0-9.]*\).*|\1|p' "$module/go.mod")
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/etcd-$version
declare -A packages=(
  [etcd]=go.etcd.io/etcd/server/v3
  [etcdctl]=go.etcd.io/etcd/etcdctl/v3
  [etcdutl]=go.etcd.io/etcd/etcdutl/v3
  [benchmark]=go.etcd.io/etcd/v3/tools/benchmark
)
(($#)) || set -- etcd etcdctl etcdutl

missing() {
  echo "missing: $1; or put etcd ${version%.*} on PATH, or set KVSTORE_ETCD to its directory" >&2
  exit 77
}

is_complete() {
  local directory=$1 name
  shift
  [[ $("$directory/etcd" --version 2>/dev/null) == "etcd Version: ${version%.*}."* ]] || return 1
  for name; do [[ -x $directory/$name ]] || return 1; done
}

on_path=$(type -P etcd || true)
for directory in "${KVSTORE_ETCD:-}" "${on_path%/*}"; do
  if [[ -n $directory ]] && is_complete "$directory" "$@"; then
    CDPATH='' cd -- "$directory" && pwd
    exit
  fi
done

mkdir -p "$cache"
cache=$(CDPATH='' cd -- "$cache" && pwd)
for name; do
  package=${packages[$name]}
  [[ -x $cache/$name ]] && continue
  command -v go >/dev/null || missing "go, to build $name $version"
  echo "building $name $version (only once)" >&2
  # Build under a temporary name, so that an interrupted build does not look finished.
  # The linker drops debug data, so the compiler need not produce any.
  go build -C "$module" -buildvcs=false -gcflags=all=-dwarf=false -ldflags='-s -w' \
    -o "$cache/$name.$$" "$package" ||
    missing "the Go module proxy, or a Go new enough to build $name $version"
  mv "$cache/$name.$$" "$cache/$name"
done
echo "$cache"

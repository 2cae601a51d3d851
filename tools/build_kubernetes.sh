#!/usr/bin/env bash
# Build the real Kubernetes binaries once, and print their directory.
#
# Everything comes through the Go module proxy. The module k8s.io/kubernetes replaces its libraries
# with directories of its own repository, but each is also published as a module, so one `replace`
# per library makes it build. KUBERNETES_VERSION selects the release (default: 1.33). The binaries
# are cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the user's cache directory).
# Arguments: the binaries to build, by default the four that run a cluster. `e2e.test` contains
# Kubernetes' conformance specs, `ginkgo` runs them, and their pods run `agnhost`, `nnp` and
# `sample-apiserver`.
# Exit status: 0, or 77 if they cannot be built (the reason is printed).
set -euo pipefail

version=${KUBERNETES_VERSION:-1.33.13}
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/kubernetes-$version
minor=$(cut -d . -f 2 <<<"$version")
specs=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)/../tests/interop/peers/conformance/specs
programs=("$@")
((${#programs[@]})) ||
  programs=(kube-apiserver kube-controller-manager kube-scheduler kubectl)

missing() {
  echo "missing: $1" >&2
  exit 77
}

all_built() {
  local program
  for program in "${programs[@]}"; do
    [[ -x $cache/$program ]] || return 1
  done
}

# A module of our own that requires Kubernetes, with its libraries at the same release.
write_module() {
  local module=$1 library downloaded
  downloaded=$(go mod download -json "k8s.io/kubernetes@v$version") ||
    missing "k8s.io/kubernetes $version at the Go module proxy"
  cp "$(sed -n 's|.*"GoMod": "\(.*\)",|\1|p' <<<"$downloaded")" "$module/kubernetes.mod"
  (
    cd "$module"
    go mod init kvstore.interop/kubernetes 2>/dev/null
    go mod edit -require "k8s.io/kubernetes@v$version"
    sed -n 's|^[[:space:]]*\(k8s.io/[a-z-]*\) => ./staging/.*|\1|p' kubernetes.mod |
      while read -r library; do
        go mod edit -replace "$library=$library@v0.${version#1.}"
      done
  )
}

# Not every proxy has each release of this library; use the newest of the minor version.
choose_sample_apiserver() {
  local module=$1 library=k8s.io/sample-apiserver found
  found=$(go list -C "$module" -m -f '{{.Version}}' "$library@v0.$minor") ||
    missing "$library 0.$minor at the Go module proxy"
  go mod edit -C "$module" -replace "$library=$library@$found"
}

build() {
  local program=$1 module=$2 verb=build package flags options=()
  [[ -x $cache/$program ]] && return
  echo "building $program $version, once" >&2
  flags="-s -w"
  for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
    flags+=" -X $package.gitVersion=v$version -X $package.gitMajor=1 -X $package.gitMinor=$minor"
  done
  package=k8s.io/kubernetes/cmd/$program
  case $program in
    e2e.test)
      verb=test
      options+=(-c)
      package=./conformance
      cp -r "$specs" "$module/conformance"
      choose_sample_apiserver "$module"
      ;;
    ginkgo) package=github.com/onsi/ginkgo/v2/ginkgo ;;
    agnhost) package=k8s.io/kubernetes/test/images/agnhost ;;
    nnp) package=k8s.io/kubernetes/test/images/nonewprivs ;;
    sample-apiserver)
      package=k8s.io/sample-apiserver
      choose_sample_apiserver "$module"
      ;;
  esac
  # The tests compile twice as fast without inlining and debug data. The libraries keep the default
  # flags, so that all programs share them in the build cache.
  options+=("-gcflags=k8s.io/kubernetes/test/...=-l -dwarf=false")
  # Build under a temporary name, so that an interrupted build does not look finished.
  go $verb -C "$module" -mod=mod -trimpath "${options[@]}" -ldflags "$flags" \
    -o "$cache/$program.new" "$package" >&2 || missing "what $program $version needs to build"
  mv "$cache/$program.new" "$cache/$program"
}

if ! all_built; then
  command -v go >/dev/null || missing "go, to build Kubernetes $version"
  mkdir -p "$cache"
  module=$(mktemp -d)
  trap 'rm -rf "$module"' EXIT
  write_module "$module"
  for program in "${programs[@]}"; do
    build "$program" "$module"
  done
fi
echo "$cache"

#!/usr/bin/env bash
# Run those test suites of controller-runtime that start a control plane, with our binaries.
#
# They are compiled from the module's source with the Kubernetes libraries of peers/envtest/go.mod,
# and cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the user's cache directory). They
# run in namespaces without network access, and no process outlives its suite.
# CONTROLLER_RUNTIME_VERSION selects another release, such as 0.25.3, with its own library versions.
# Skipped tests are listed with their reasons in peers/controller_runtime/not_run.tsv.
# Arguments: the suites to run, such as `client cache`.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

suites=("$@")
((${#suites[@]})) || suites=(builder cache client client/apiutil cluster controller
  controller/controllerutil envtest handler internal/controller internal/recorder
  internal/testing/controlplane manager manager/internal/integration metrics/filters reconcile source
  webhook)
versions=tests/interop/peers/envtest/go.mod
not_run=tests/interop/peers/controller_runtime/not_run.tsv
name=sigs.k8s.io/controller-runtime
own_version=$(sed -n "s|.*$name v||p" "$versions")
version=${CONTROLLER_RUNTIME_VERSION:-$own_version}
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}
sources=$cache/controller-runtime-$version
places=(k8s.io sigs.k8s.io github.com golang.org google.golang.org go.opentelemetry.io go.etcd.io
  go.uber.org go.yaml.in gopkg.in cel.dev)
apart=(unshare --map-root-user --net --pid --fork --kill-child --mount-proc
  sh -c 'ip link set lo up && exec "$@"' sh)

missing() {
  echo "missing: $1"
  exit 77
}

copy_sources() {
  local source release library
  source=$(go mod download -json "$name@v$version" | sed -n 's|.*"Dir": "\(.*\)",|\1|p') ||
    missing "$name $version at the Go module proxy"
  rm -rf "$sources.new"
  mkdir -p "$cache"
  cp -r "$source" "$sources.new"
  chmod -R u+w "$sources.new"
  # Go modules omit binaries; these scripts stand in for the fixtures of old API servers.
  chmod +x "$sources.new"/pkg/internal/testing/controlplane/testdata/*.sh
  if [[ $version == "$own_version" ]]; then
    release=$(sed -n 's|.*k8s.io/client-go v||p' "$versions")
    for library in api apiextensions-apiserver apimachinery apiserver client-go component-base; do
      go mod edit -C "$sources.new" -require "k8s.io/$library@v$release"
    done
  fi
  mv "$sources.new" "$sources"
}

build() {
  local suite=$1 place options=()
  [[ -x $sources/pkg/$suite/suite.test ]] && return
  command -v go >/dev/null || missing "go, to build the tests of controller-runtime $version"
  [[ -d $sources ]] || copy_sources
  echo "controller_runtime: building $suite $version, once" >&2
  # The same flags as in tools/build_kubernetes.sh, to share its build cache.
  for place in "${places[@]}"; do options+=("-gcflags=$place/...=-l -dwarf=false"); done
  # Build under a temporary name, so that an interrupted build does not look finished.
  CGO_ENABLED=0 GOGC=500 nice -n 10 go test -C "$sources" -mod=mod -c -trimpath "${options[@]}" \
    -o "pkg/$suite/suite.new" "./pkg/$suite" >&2 ||
    missing "the Go module proxy, or a Go new enough for controller-runtime $version"
  mv "$sources/pkg/$suite/suite.new" "$sources/pkg/$suite/suite.test"
}

run() {
  local suite=$1 log=$logs/${1//\//_}.log skipped started=$SECONDS
  skipped=$(awk -F '\t' -v suite="$suite" '$1 == suite { print $2 }' "$not_run" | paste -sd '|')
  if (cd "$sources/pkg/$suite" && TMPDIR=$files "${apart[@]}" ./suite.test -test.v \
    -test.skip="$skipped" --ginkgo.no-color) >"$log" 2>&1; then
    echo "passed $suite ($((SECONDS - started)) s)"
  else
    echo "FAILED $suite ($((SECONDS - started)) s); $log says why:"
    grep -E '^ *(\[(FAIL|PANIC|TIME)|--- FAIL)' "$log" || tail -n 5 "$log"
    failed+=("$suite")
  fi
}

command -v kubectl >/dev/null || missing kubectl
"${apart[@]}" true 2>/dev/null || missing "unshare and ip, and the right to make namespaces"
for suite in "${suites[@]}"; do build "$suite"; done

# The pinned release of controller-runtime belongs to Kubernetes 1.33; others get the newest.
release=()
[[ $version != "$own_version" ]] || release=(--version 1.33)
KUBEBUILDER_ASSETS=$(.venv/bin/kvstore kube assets "${release[@]}")
export KUBEBUILDER_ASSETS
logs=$(mktemp -d)
files=$(mktemp -d)
trap 'rm -rf "$files"' EXIT
failed=()
for suite in "${suites[@]}"; do run "$suite"; done
echo "$((${#suites[@]} - ${#failed[@]})) of ${#suites[@]} suites passed; $logs has their output"
((${#failed[@]} == 0))

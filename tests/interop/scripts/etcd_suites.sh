#!/usr/bin/env bash
# Run etcd's own black-box suites (tests/common and tests/e2e) against our binaries.
#
# The tests are compiled from etcd's module and cached, with its fixtures, in KVSTORE_INTEROP_CACHE
# (default: kvstore-interop in the user's cache directory). They start `etcd`, `etcdctl` and
# `etcdutl` from a directory, which here holds launchers of kvstored and kvstorectl. kvstorectl runs
# through a fork server, because many tests start dozens of commands within a 10 s deadline. On a
# machine too busy for that, KVSTORE_SUITES_ETCDCTL=real uses the real etcdctl. Timing-sensitive
# tests (peers/etcd_suites/alone.tsv) run alone at the end, prefixed by KVSTORE_SUITES_ALONE_BY,
# such as `nice -n -10`. Skipped tests are listed with their reasons in
# peers/etcd_suites/not_run.tsv. Logs go to the directory KVSTORE_SUITES_LOGS.
# Arguments: a pattern of suite/Test that selects tests.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

module=tests/interop/peers/etcd_suites
python=${PYTHON:-$PWD/.venv/bin/python}
version=$(sed -n 's|.*go.etcd.io/etcd/tests/v3 v\([0-9.]*\).*|\1|p' "$module/go.mod")
cache=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/etcd-$version
suites=$cache/suites
sample=etcd.conf.yml.sample
sample_version=3.7.3

missing() {
  echo "missing: $1"
  exit 77
}

build() {
  local suite=$1
  [[ -x $suites/$suite.test ]] && return
  command -v go >/dev/null || missing "go, to build etcd's tests $version"
  echo "etcd_suites: building $suite $version, once" >&2
  mkdir -p "$suites"
  # Build under a temporary name, so that an interrupted build does not look finished.
  nice -n 19 go test -C "$module" -mod=mod -c -tags e2e -o "$suites/$suite.new" \
    "go.etcd.io/etcd/tests/v3/$suite" >&2 ||
    missing "the Go module proxy, or a Go new enough for $module/go.mod"
  mv "$suites/$suite.new" "$suites/$suite.test"
}

build common
build e2e
if [[ ! -d $suites/tests ]]; then
  source=$(go mod download -json "go.etcd.io/etcd/tests/v3@v$version" |
    sed -n 's|.*"Dir": "\(.*\)",|\1|p') || missing "etcd's tests $version"
  cp -r "$source" "$suites/tests.new"
  chmod -R u+w "$suites/tests.new"
  mv "$suites/tests.new" "$suites/tests"
fi
if [[ ! -f $suites/$sample ]]; then
  # This file is in etcd's root module, which the proxy has only for some versions.
  source=$(go mod download -json "go.etcd.io/etcd/v3@v$sample_version" |
    sed -n 's|.*"Dir": "\(.*\)",|\1|p') || missing "etcd's $sample"
  cp "$source/$sample" "$suites"
fi

programs=$(mktemp -d)
trap 'rm -rf "$programs"' EXIT
launcher() {
  local name=$1
  shift
  # The suites' processes see nothing of the environment but PATH and etcd's variables.
  printf '#!/bin/sh\nPYTHONPATH=%q exec %q %s "$@"\n' "$PWD" "$python" "$*" >"$programs/$name"
  chmod +x "$programs/$name"
}
launcher etcd -m kvstore.cli.server
# The fork server for kvstorectl; it exits when this script does.
exec 9> >(PYTHONPATH=$PWD exec "$python" "$module/control_server.py" "$programs/control")
until [[ -S $programs/control ]]; do sleep 0.1; done
control="-ISs $PWD/$module/control_client.py $programs/control"
launcher etcdutl "$control"
if [[ ${KVSTORE_SUITES_ETCDCTL:-ours} == real ]]; then
  real=$(tools/build_etcd.sh etcdctl)
  ln -s "$real/etcdctl" "$programs/etcdctl"
else
  launcher etcdctl "$control"
fi

"$python" "$module/run.py" --binaries "$suites" --sources "$suites/tests" --programs "$programs" \
  --logs "${KVSTORE_SUITES_LOGS:-$(mktemp -d)}" --not-run "$module/not_run.tsv" \
  --alone "$module/alone.tsv" \
  --alone-by "${KVSTORE_SUITES_ALONE_BY:-}" "$@"

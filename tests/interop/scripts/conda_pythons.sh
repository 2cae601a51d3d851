#!/usr/bin/env bash
# An end-to-end test on conda-forge's Pythons, which are built against an old C library and lack
# parts of `os`: install the package, start three members, run the manual's examples with etcdctl
# and the Python clients, and kill and restart members.
#
# Each Python gets a temporary environment. PLAIN=1 skips compiling the package.
# Arguments: conda specifications (default: python=3.12, and the newest).
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing() {
  echo "missing: $1"
  exit 77
}

conda=$(type -P micromamba || type -P mamba || type -P conda) || missing "micromamba, mamba or conda"
command -v gcc >/dev/null || missing "gcc, to build lmdb for the newest Python"
KVSTORE_ETCD=$(tools/build_etcd.sh etcd etcdctl)
export KVSTORE_ETCD
(($#)) || set -- python=3.12 python
package=("$PWD[test]")
[[ -z ${PLAIN:-} ]] || package=(--editable "${package[@]}")
unset PYTHONPATH # what is tested is what was installed

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
status=0
for specification; do
  environment=$scratch/environment
  rm -rf "$environment"
  "$conda" create --quiet --yes --prefix "$environment" --override-channels --channel conda-forge \
    "$specification" pip >/dev/null || missing "$specification from conda-forge"
  python=$environment/bin/python
  echo "conda-forge's $("$python" --version)"
  "$python" -m pip install --quiet --disable-pip-version-check --root-user-action ignore \
    "${package[@]}" pytest-asyncio pytest-timeout &&
    "$environment/bin/kvstore" --version | tee "$scratch/version" &&
    { [[ -n ${PLAIN:-} ]] || grep -qF '(compiled)' "$scratch/version"; } &&
    "$python" -m pytest -q -p no:cacheprovider \
      tests/e2e/test_readme.py tests/e2e/test_client_failover.py tests/e2e/test_any_python.py ||
    status=1
done
exit $status

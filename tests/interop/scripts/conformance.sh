#!/usr/bin/env bash
# Kubernetes' own conformance specs against `kvstore local up --kube --nodes 2 --network namespaces`.
#
# The specs and what their pods run are built with Go, once, which takes half an hour on two cores, and
# kept in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the user's cache directory). They run in
# namespaces, with a view of this machine's files of their own: nothing that they write stays, but for
# the logs in KVSTORE_CONFORMANCE_LOGS. KVSTORE_CONFORMANCE_JOBS says how many run at once (2).
# Pods run this machine's programs: on Debian, those named below are in the packages bind9-dnsutils,
# busybox, curl, iproute2, kubernetes-client, netcat-openbsd, nftables, openssl, perl, util-linux and wget.
# What is not run stands in conformance/not_run.tsv, each with its cause.
# Arguments: a pattern of names, for a part.
# Exit status: 0 all passed, 1 a spec failed, 77 something is missing (which is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing=()
((UID == 0)) || missing+=("root's rights, to give pods networks of their own")
for program in busybox curl dig ip kubectl nc nft openssl perl unshare wget; do
  command -v "$program" >/dev/null || missing+=("$program")
done
if ((${#missing[@]})); then
  printf 'missing: %s\n' "${missing[@]}"
  exit 77
fi
programs=$(tools/build_kubernetes.sh agnhost e2e.test ginkgo nnp sample-apiserver) || exit $?

export KVSTORE_CONFORMANCE_LOGS=${KVSTORE_CONFORMANCE_LOGS:-$(mktemp -d)}
mkdir -p "$KVSTORE_CONFORMANCE_LOGS"
files=$(mktemp -d)
trap 'rmdir "$files"' EXIT
unshare --mount --net --pid --fork --kill-child --propagation private \
  bash tests/interop/peers/conformance/world.sh "$files" \
  "${PYTHON:-$PWD/.venv/bin/python}" tests/interop/peers/conformance/run.py "$programs" "$@"

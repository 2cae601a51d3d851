#!/usr/bin/env bash
# Run Kubernetes' conformance specs against `kvstore local up --kube --nodes 2 --network
# namespaces`.
#
# The specs and their pods' binaries are built once with Go, which takes half an hour on two cores,
# and cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the user's cache directory). They
# run in namespaces on an overlay of this machine's files, so only the logs in
# KVSTORE_CONFORMANCE_LOGS persist. KVSTORE_CONFORMANCE_JOBS sets the parallelism (default: 6). Pods
# run this machine's binaries; on Debian they need the packages bind9-dnsutils, busybox, curl,
# iproute2, netcat-openbsd, nftables, openssl, perl, util-linux and wget. Skipped
# specs are listed with their reasons in peers/conformance/not_run.tsv.
# KUBERNETES_VERSION selects the release of the specs and of the cluster (default: 1.37).
# Arguments: a pattern that selects specs by name.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing=()
((UID == 0)) || missing+=("root's rights, to give pods networks of their own")
for program in busybox curl dig ip nc nft openssl perl unshare wget; do
  command -v "$program" >/dev/null || missing+=("$program")
done
if ((${#missing[@]})); then
  printf 'missing: %s\n' "${missing[@]}"
  exit 77
fi
export KUBERNETES_VERSION=${KUBERNETES_VERSION:-1.37.2}
programs=$(tools/build_kubernetes.sh agnhost e2e.test ginkgo kubectl nnp sample-apiserver) || exit $?

export KVSTORE_CONFORMANCE_LOGS=${KVSTORE_CONFORMANCE_LOGS:-$(mktemp -d)}
mkdir -p "$KVSTORE_CONFORMANCE_LOGS"
files=$(mktemp -d)
trap 'rmdir "$files"' EXIT
unshare --mount --net --pid --fork --kill-child --propagation private \
  bash tests/interop/peers/conformance/world.sh "$files" \
  "${PYTHON:-$PWD/.venv/bin/python}" tests/interop/peers/conformance/run.py "$programs" "$@"

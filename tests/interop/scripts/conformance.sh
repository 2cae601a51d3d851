#!/usr/bin/env bash
# Run Kubernetes' conformance specs against `kvstore local up --kube --nodes 2 --network
# namespaces`.
#
# The specs and their pods' binaries are built once with Go, which takes half an hour on two cores,
# and cached in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the user's cache directory). Pods
# run in runc, from substitute images in a registry on loopback. On Debian, that needs the packages
# bind9-dnsutils, busybox-static, catatonit, curl, docker-registry, iproute2, netcat-openbsd,
# nftables, nginx, openssl, runc, skopeo and umoci. Logs go to KVSTORE_CONFORMANCE_LOGS.
# KVSTORE_CONFORMANCE_JOBS sets the parallelism (default: 6).
# KUBERNETES_VERSION selects the release of the specs and of the cluster (default: 1.37).
# Arguments: a pattern that selects specs by name, and after it `--suite network-policy` for the
# specs of NetworkPolicy instead.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

missing=()
((UID == 0)) || missing+=("root's rights, to give pods networks of their own")
for program in busybox catatonit curl dig docker-registry ip nc nft nginx openssl runc skopeo umoci; do
  command -v "$program" >/dev/null || missing+=("$program")
done
if ((${#missing[@]})); then
  printf 'missing: %s\n' "${missing[@]}"
  exit 77
fi
export KUBERNETES_VERSION=${KUBERNETES_VERSION:-1.37.2}
programs=$(tools/build_kubernetes.sh agnhost e2e.test ginkgo kubectl nnp sample-apiserver) || exit $?
etcd=$(tools/build_etcd.sh etcd)/etcd || exit $?

export KVSTORE_CONFORMANCE_LOGS=${KVSTORE_CONFORMANCE_LOGS:-$(mktemp -d)}
mkdir -p "$KVSTORE_CONFORMANCE_LOGS"
exec bash tests/support/own_network.sh \
  "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.conformance.run "$programs" "$etcd" "$@"

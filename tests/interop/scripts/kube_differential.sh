#!/usr/bin/env bash
# The differential run: send generated requests to a real kube-apiserver of each release, built with
# Go, and to ours. It fails below 99.9 % of equal verdicts and objects, or if we refuse a request
# that the real one accepts. KUBERNETES_VERSIONS and SEED select the run; arguments go to `replay`.
# Without any, both servers also meet faults of their store.
# The real server's responses are kept next to its binary until the generator changes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

run=(.venv/bin/python -m tests.conformance.kube_differential)
seed=${SEED:-1}
generator=$(cat tests/conformance/kube_differential/{*.py,*.yaml,objects/*} | cksum | cut -d ' ' -f 1)
etcd=$(tools/build_etcd.sh etcd) || exit $?
status=0
for version in ${KUBERNETES_VERSIONS:-1.33.13 1.37.2}; do
  if ! programs=$(KUBERNETES_VERSION=$version tools/build_kubernetes.sh kube-apiserver); then
    ((status)) || status=77 # it has printed what is missing
    continue
  fi
  recording=$programs/differential-$seed-$generator.jsonl.gz
  [[ -f $recording ]] ||
    KVSTORE_ETCD=$etcd "${run[@]}" record --seed "$seed" "$programs/kube-apiserver" "$recording"
  "${run[@]}" replay "$recording" "$@" || status=1
  (($#)) || KVSTORE_ETCD=$etcd "${run[@]}" faults "$programs/kube-apiserver" || status=1
done
exit $status

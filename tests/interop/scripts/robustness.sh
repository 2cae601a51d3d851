#!/usr/bin/env bash
# Run etcd's robustness checker on a kvstore cluster. Each member has its own network namespace, and
# members are killed, paused and partitioned under etcd's traffic. etcd's model then validates
# linearizability, watches and historical reads. The first round also injects errors into the
# history, which must be reported.
#
# The checker is built with Go from peers/hosts/driver and cached in KVSTORE_INTEROP_CACHE (default:
# kvstore-interop in the user's cache directory). A round takes about a minute. Arguments: see
# --help.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/interop/peers/hosts/prepare.sh

require
build_programs
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.hosts.robustness --driver "$driver" --etcd "$etcd" "$@"

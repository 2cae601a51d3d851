#!/usr/bin/env bash
# etcd's robustness checker on a cluster of ours. Each member has a network namespace of its own; members
# are killed, paused and cut off while etcd's traffic runs. Then etcd's model validates linearizability,
# watches and reads of past revisions. The first round also plants errors, which must be reported.
#
# The checker is built with Go from hosts/driver and kept in KVSTORE_INTEROP_CACHE (default: kvstore-interop
# in the user's cache directory). A round takes about a minute. Arguments: see --help.
# Exit status: 0 all rounds passed, 1 one did not, 77 something is missing (it is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/interop/peers/hosts/prepare.sh

require
build_programs
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.hosts.robustness --driver "$driver" --etcd "$etcd" "$@"

#!/usr/bin/env bash
# Members on several hosts, beside a real etcd: each member has a network namespace of its own, with delay
# between them. Both stores meet the same fault under a light load from etcd's Go client. The result is a
# table of outages, failed requests and elections. Single rows vary by chance, and on a busy machine.
#
# The client and etcd are built with Go and kept in KVSTORE_INTEROP_CACHE (default: kvstore-interop in the
# user's cache directory). A fault takes about half a minute. Arguments: see --help.
# Exit status: 0 ours met every expectation, 1 it did not, 77 something is missing (it is printed).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/interop/peers/hosts/prepare.sh

require tc:iproute2 vde_switch:vde2 wirefilter:vde2 fsfreeze:util-linux mkfs.ext4:e2fsprogs
[[ -c /dev/net/tun && -c /dev/loop-control ]] || missing "/dev/net/tun and loop devices"
build_programs
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.hosts.table --driver "$driver" --etcd "$etcd" "$@"

#!/usr/bin/env bash
# Compare kvstore with etcd on simulated hosts: each member has its own network namespace, with
# latency between them. Both stores get the same fault under a light load from etcd's Go client. The
# result is a table of outages, failed requests and elections. Single rows vary from run to run,
# especially on a busy machine.
#
# The client and etcd are built with Go and cached in KVSTORE_INTEROP_CACHE (default:
# kvstore-interop in the user's cache directory). Each fault takes about half a minute. Arguments:
# see --help.
# Exit status: 0 passed, 1 failed, 77 a dependency is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/interop/peers/hosts/prepare.sh

require tc:iproute2 vde_switch:vde2 wirefilter:vde2 fsfreeze:util-linux mkfs.ext4:e2fsprogs
[[ -c /dev/net/tun && -c /dev/loop-control ]] || missing "/dev/net/tun and loop devices"
build_programs
exec "${PYTHON:-$PWD/.venv/bin/python}" -m tests.interop.peers.hosts.table --driver "$driver" --etcd "$etcd" "$@"

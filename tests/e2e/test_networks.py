"""Members in real-world networks: no IPv6, host names instead of addresses, wildcards."""

from pathlib import Path

import pytest

from tests.support.own_network import run_in_own_network
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

THREE = "127.0.0.1 localhost\n" + "".join(f"10.9.0.{n} m{n}.etcd.test\n" for n in (1, 2, 3))


def test_a_default_member_starts_although_one_address_of_localhost_is_disabled(
    tmp_path: Path,
) -> None:
    script = """
    echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6
    member > log 2>&1 &
    healthy http://127.0.0.1:2379
    """
    run_in_own_network(tmp_path, script, hosts="127.0.0.1 localhost\n::1 localhost ip6-localhost\n")


def test_members_with_one_wildcard_certificate_and_names_form_a_cluster(tmp_path: Path) -> None:
    """As in a StatefulSet: each member advertises its IP address, and is listed by its name."""
    TlsFiles(tmp_path).make("peer", "peer", ["*.etcd.test"])
    script = """
    all=
    for n in 1 2 3; do
      ip addr add 10.9.0.$n/32 dev lo
      all=$all,m$n=https://m$n.etcd.test:2380
    done
    for n in 1 2 3; do
      member --name m$n --initial-cluster ${all#,} --data-dir d$n \
        --listen-client-urls http://10.9.0.$n:2379 --advertise-client-urls http://10.9.0.$n:2379 \
        --listen-peer-urls https://10.9.0.$n:2380 \
        --initial-advertise-peer-urls https://10.9.0.$n:2380 \
        --peer-cert-file peer.pem --peer-key-file peer-key.pem --peer-trusted-ca-file ca.pem \
        --peer-client-cert-auth > log$n 2>&1 &
    done
    for n in 1 2 3; do healthy http://10.9.0.$n:2379; done
    """
    run_in_own_network(tmp_path, script, hosts=THREE)

"""Host port forwarding, in a private network namespace."""

import asyncio
from pathlib import Path

import pytest

from kvstore_kube.kubelet.sandbox import pod_networks
from tests.support.containers.pod_networks import need_pod_networks
from tests.support.own_network import run_in_own_network

SCRIPT = """
import asyncio, os, socket
from kvstore_kube.kubelet.sandbox.host_ports import HostPort
from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks, addresses_in
from kvstore_kube.kubelet.sandbox.pod_networks import _inside, _new_socket

NODE, POD, OTHER = "10.77.0.1", "10.77.1.2", "10.77.1.3"
PORTS = [HostPort("TCP", 20080, "", 8080), HostPort("TCP", 20081, "127.0.0.1", 8080)]


async def inside(networks, pod):
    made = await _inside(networks.namespace(pod), _new_socket)
    made.settimeout(30)
    return made


async def main():
    networks = PodNetworks(NODE)
    await networks.join(POD, PORTS)
    await networks.join(OTHER)
    with await inside(networks, POD) as server:
        server.bind(("", 8080))
        server.listen()
        await networks.join(POD, PORTS)  # keeps the network, though /sys is that of another one
        for port, address, pod in [
            (20080, NODE, ""), (20081, "127.0.0.1", ""), (20080, NODE, OTHER), (20080, NODE, POD)
        ]:
            with await inside(networks, pod) if pod else socket.socket() as client:
                client.settimeout(30)
                client.connect((address, port))
                server.accept()[0].close()
    with await inside(networks, OTHER) as server:
        os.seteuid(65534)  # nobody: a pod's ports are all its own
        server.bind(("", 80))
        os.seteuid(0)
    # Even a pod that sends its loopback traffic to the host reaches no loopback port there.
    reroute = "ip addr flush lo; echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet"
    assert os.system(f"ip netns exec pod-{OTHER} sh -ec '{reroute}'") == 0
    with socket.create_server(("127.0.0.1", 20082)), await inside(networks, OTHER) as client:
        client.settimeout(0.3)
        assert client.connect_ex(("127.0.0.1", 20082)), "the host's loopback is closed"
    await networks.leave(POD)
    with socket.socket() as client:
        assert client.connect_ex((NODE, 20080)), "the port is closed"
    await networks.leave(OTHER)
    assert not addresses_in("10.77.0.0/16")

asyncio.run(main())
"""
SET_UP = """
mkdir -p /run/netns
mount -t tmpfs own /run/netns
ip addr add 10.77.0.1/32 dev lo
echo 1 > /proc/sys/net/ipv4/ip_forward
"$PYTHON" program.py
test "$(nft list tables)" = ""
"""


@pytest.fixture
async def permitted() -> None:
    await need_pod_networks()


@pytest.mark.slow
@pytest.mark.usefixtures("permitted")
def test_a_host_port_is_reachable_from_everywhere_and_removed_with_its_pod(
    tmp_path: Path,
) -> None:
    (tmp_path / "program.py").write_text(SCRIPT)
    run_in_own_network(tmp_path, SET_UP, hosts="127.0.0.1 localhost\n")


async def test_a_node_runs_one_nft_at_a_time(monkeypatch):
    steps = []

    async def run(*command, script):
        steps.append(script)
        await asyncio.sleep(0)
        steps.append(script)

    monkeypatch.setattr(pod_networks, "_run", run)
    await asyncio.gather(*map(pod_networks.PodNetworks("")._nft, "abc"))
    assert "".join(steps) == "aabbcc"

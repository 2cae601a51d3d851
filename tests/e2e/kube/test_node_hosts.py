"""`--network namespaces`: each node is a host of its own."""

import json
import os
import signal
import socket
import socketserver
import subprocess
import threading
from contextlib import contextmanager
from ipaddress import IPv4Address

import pytest

from kvstore.local.members import STATE_FILE
from tests.support.containers.pod_networks import need_pod_networks
from tests.support.kube.nodes import NAMESPACE, local, nodes_cluster, processes, until

SERVE = """
import os, signal, socket
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
socket.gethostbyname(socket.gethostname())
server = socket.create_server(("", 8080))
while True:
    connection, (client, _) = server.accept()
    connection.send(f"{socket.gethostname()} {client}".encode())
    connection.close()
"""
ASK = """
import socket, sys
try:
    print(socket.create_connection((sys.argv[1], sys.argv[2]), 1).recv(99).decode(), end="")
except OSError as error:
    print(type(error).__name__, end="")
"""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(600),
    # Python's client leaves the sockets of its streams to the garbage collector.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
    pytest.mark.usefixtures("forgotten_sockets"),
]


@pytest.fixture(autouse=True)
async def _permitted():
    await need_pod_networks()


def run_server(cluster, name, node, *, ports=(), **spec):
    container = {
        "name": "c",
        "image": "python:3",
        "command": ["python3", "-c", SERVE],
        "ports": list(ports),
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
    }
    metadata = {"name": name, "labels": {"app": "server", "name": name}}
    spec = {"containers": [container], "nodeName": node, **spec}
    cluster.core.create_namespaced_pod(NAMESPACE, {"metadata": metadata, "spec": spec})


def expose(cluster, name, pod="", **spec):
    spec = {"selector": {"name": pod} if pod else None, "ports": [{"port": 8080}], **spec}
    service = {"metadata": {"name": name}, "spec": spec}
    return cluster.core.create_namespaced_service(NAMESPACE, service).spec


def answers(cluster, client, address, port, expected):
    """Wait until a pod, or the machine if `client` is None, gets this answer or error."""

    def ask():
        if client is not None:
            return cluster.run(client, "python3", "-Sc", ASK, address, str(port))[0]
        try:
            with socket.create_connection((address, port), 1) as connection:
                return connection.recv(99).decode()
        except OSError as error:
            return type(error).__name__

    until(f"{client} gets {expected!r} from {address}:{port}", lambda: ask() == expected)


def traces(addresses):
    """Return the lines about a cluster in the machine's network configuration."""
    prefix = addresses.machine.removesuffix("0.1")
    marks = prefix, f"{int(IPv4Address(addresses.machine)):08x}"[:4]
    script = "ip -o address; ip -br link; ip route show table all; ip netns; nft list tables"
    lines = subprocess.check_output(["sh", "-ec", script], text=True).splitlines()
    return [
        line
        for line in lines
        if any(mark in line for mark in (marks[0], f"node{marks[1]}", f"pod{marks[1]}"))
    ]


class Greeter(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.send(b"machine")


def test_nodes_have_their_own_ports_names_and_traffic_policies(tmp_path):
    directory = tmp_path / "cluster"
    with nodes_cluster(directory, nodes=2, network="namespaces") as cluster:
        core, machine = cluster.core, cluster.addresses.machine
        n1, n2 = (node.address for node in cluster.addresses.nodes(2))
        until("pods can be created", lambda: core.list_namespaced_service_account(NAMESPACE).items)
        host_port = cluster.addresses.base_port + 8
        ports = [
            {"containerPort": 8080, "hostPort": host_port, "hostIP": address}
            for address in (n1, "127.0.0.1")
        ]
        run_server(cluster, "a", "n1", ports=ports)
        run_server(cluster, "b", "n2")
        for node in ("n1", "n2"):
            run_server(cluster, f"agent-{node}", node, hostNetwork=True)
        spread = expose(cluster, "spread", "b", type="NodePort")
        inner = expose(cluster, "inner", "b", internalTrafficPolicy="Local")
        outer = expose(cluster, "outer", "b", type="NodePort", externalTrafficPolicy="Local")
        cluster.until_ready("server", 4)
        a, b = (core.read_namespaced_pod(name, NAMESPACE).status.pod_ip for name in "ab")

        for client, address, port, expected in [
            (None, n1, 8080, f"n1 {machine}"),
            (None, n2, 8080, f"n2 {machine}"),
            ("a", n2, 8080, f"n2 {a}"),
            ("agent-n1", "127.0.0.1", 8080, "n1 127.0.0.1"),
            (None, n1, host_port, f"a {machine}"),
            (None, "127.0.0.1", host_port, f"a {machine}"),
            ("b", n1, host_port, f"a {b}"),
            (None, b, 8080, f"b {machine}"),
            (None, spread.cluster_ip, 8080, f"b {machine}"),
            ("a", "spread", 8080, f"b {a}"),
            ("b", "spread", 8080, f"b {n2}"),
            ("agent-n1", spread.cluster_ip, 8080, f"b {n1}"),
            (None, n1, spread.ports[0].node_port, f"b {n1}"),
            ("agent-n2", inner.cluster_ip, 8080, f"b {n2}"),
            ("a", inner.cluster_ip, 8080, "TimeoutError"),
            (None, n2, outer.ports[0].node_port, f"b {machine}"),
            (None, n1, outer.ports[0].node_port, "TimeoutError"),
            ("a", n1, outer.ports[0].node_port, f"b {a}"),
            ("a", spread.cluster_ip, 1, "ConnectionRefusedError"),
            ("a", machine, cluster.addresses.base_port, "ConnectionRefusedError"),
            ("agent-n1", "127.0.0.1", cluster.addresses.base_port, "ConnectionRefusedError"),
        ]:
            answers(cluster, client, address, port, expected)
        check_that_pods_reach_a_program_on_the_machine(cluster, n1)

        (supervisor,) = processes(f"kube nodes .*{directory}")
        old = cluster.component("kube kubelet")
        os.kill(supervisor, signal.SIGKILL)
        until("the kubelets are new", lambda: len(cluster.component("kube kubelet") - old) == 2)
        answers(cluster, None, n1, spread.ports[0].node_port, f"b {n1}")
        assert {
            pod.status.container_statuses[0].restart_count for pod in cluster.pods("server")
        } == {0}

        launcher = json.loads((directory / STATE_FILE).read_text())["launcher_pid"]
        for pid in (launcher, *processes(f"kube nodes .*{directory}")):
            os.kill(pid, signal.SIGKILL)
        assert traces(cluster.addresses)
        local("stop", directory=directory)
        assert traces(cluster.addresses) == []


def check_that_pods_reach_a_program_on_the_machine(cluster, node):
    """One that listens on all addresses is also behind the ports that a node does not use."""
    with greeting("") as port:
        expose(cluster, "program")
        subsets = [{"addresses": [{"ip": node}], "ports": [{"port": port}]}]
        endpoints = {"metadata": {"name": "program"}, "subsets": subsets}
        cluster.core.create_namespaced_endpoints(NAMESPACE, endpoints)
        answers(cluster, "a", cluster.addresses.machine, port, "machine")
        answers(cluster, "a", node, port, "machine")
        for pod in "ab":
            answers(cluster, pod, "program", 8080, "machine")


def test_without_node_namespaces_the_machine_has_the_nodes_addresses_and_loopback(tmp_path):
    directory = tmp_path / "cluster"
    with nodes_cluster(directory, "--no-node-namespaces", nodes=2, network="namespaces") as cluster:
        core, n1 = cluster.core, cluster.addresses.nodes(1)[0].address
        until("pods can be created", lambda: core.list_namespaced_service_account(NAMESPACE).items)
        run_server(cluster, "a", "n1")
        run_server(cluster, "b", "n2")
        agent = {"name": "c", "image": "busybox", "command": ["sleep", "999"]}
        spec = {"containers": [agent], "hostNetwork": True}
        metadata = {"name": "agent", "labels": {"app": "server"}}
        core.create_namespaced_pod(NAMESPACE, {"metadata": metadata, "spec": spec})
        inner = {pod: expose(cluster, pod, pod, internalTrafficPolicy="Local") for pod in "ab"}
        cluster.until_ready("server", 3)
        for pod, service in inner.items():  # no node drops what the other serves
            answers(cluster, None, service.cluster_ip, 8080, f"{pod} {n1}")
        for client, address in (("b", n1), ("agent", "127.0.0.1")):
            with greeting(address) as port:
                answers(cluster, client, address, port, "machine")
    assert traces(cluster.addresses) == []


@contextmanager
def greeting(address):
    """Run a server on the machine, and yield its port."""
    with socketserver.TCPServer((address, 0), Greeter) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()

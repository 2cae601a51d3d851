"""NetworkPolicies, load balancers and the Service of DNS, on nodes with their own networks."""

import json
import os
import signal

import pytest
from kubernetes import client

from tests.support.containers.pod_networks import need_pod_networks
from tests.support.kube.nodes import NAMESPACE, is_serving, local, nodes_cluster, processes, until

SERVER = """
import socket, sys, threading
def echo(udp):
    while True: udp.sendto(*udp.recvfrom(9))
def answer(tcp):
    while True:
        with tcp.accept()[0] as link: link.recv(999); link.send(b"HTTP/1.0 200 OK\\r\\n\\r\\nok")
udp = socket.socket(type=socket.SOCK_DGRAM); udp.bind(("", 80))
threading.Thread(target=echo, args=[udp]).start()
for port in (80, 81):
    threading.Thread(target=answer, args=[socket.create_server(("", port))]).start()
"""
PROBE = """
import json, socket, sys
from concurrent.futures import ThreadPoolExecutor
QUERY = bytes(5) + b"\\1" + bytes(6) + b"\\7cluster\\5local\\0\\0\\1\\0\\1"
def is_open(protocol, host, port, timeout_s):
    with socket.socket(type=socket.SOCK_DGRAM if protocol == "UDP" else socket.SOCK_STREAM) as link:
        link.settimeout(timeout_s)
        try: link.connect((host, port)); link.send(QUERY); return bool(link.recv(9))
        except OSError: return False
targets = json.loads(sys.argv[1])
found = ThreadPoolExecutor(len(targets)).map(lambda name: is_open(*targets[name]) and name, targets)
print(*filter(None, found), flush=True)
"""
DNS_RULE = {
    "to": [
        {
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
            "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
        }
    ],
    "ports": [{"protocol": "UDP", "port": 53}],
}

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


def start(cluster, app, node):
    container = {
        "name": app,
        "image": "python:3",
        "command": ["python3", "-c", SERVER],
        "ports": [{"name": "http", "containerPort": 80}],
        "readinessProbe": {"httpGet": {"port": 81}, "periodSeconds": 1, "timeoutSeconds": 5},
    }
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
    metadata = {"name": app, "labels": {"app": app}}
    cluster.core.create_namespaced_pod(NAMESPACE, {"metadata": metadata, "spec": spec})


def create_policy(cluster, name, app, **spec):
    selector = {"matchLabels": {"app": app}} if app else {}
    body = {"metadata": {"name": name}, "spec": {"podSelector": selector, **spec}}
    networking = client.NetworkingV1Api(cluster.core.api_client)
    *_, headers = networking.create_namespaced_network_policy_with_http_info(NAMESPACE, body)
    assert "Warning" not in headers


def balancer_address(cluster):
    ingress = cluster.core.read_namespaced_service("web", NAMESPACE).status.load_balancer.ingress
    return ingress[0].ip if ingress else ""


def restart_proxy_without_policy_rights(cluster, node):
    rbac = client.RbacAuthorizationV1Api(cluster.core.api_client)
    rbac.delete_cluster_role_binding("system:kvstore:network-policy")
    pattern = f"kube proxy --node-name={node} .*{cluster.directory}"
    (proxy,) = processes(pattern)
    os.kill(proxy, signal.SIGTERM)
    until("it has removed its Services", lambda: proxy not in processes(pattern))


def test_policies_hold_through_services_and_across_restarts(tmp_path):
    with nodes_cluster(tmp_path / "cluster", nodes=2, network="namespaces") as cluster:
        core = cluster.core
        until("pods can be created", lambda: core.list_namespaced_service_account(NAMESPACE).items)
        nodes = {"web": "n1", "near": "n1", "far": "n2"}
        for app, node in nodes.items():
            start(cluster, app, node)
        spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
        web = core.create_namespaced_service(NAMESPACE, {"metadata": {"name": "web"}, "spec": spec})
        for app in nodes:
            cluster.until_ready(app, 1)
        until("the Service has an address", lambda: bool(balancer_address(cluster)))
        balancer, pod_ip = balancer_address(cluster), cluster.pods("web")[0].status.pod_ip
        until("the machine reaches it", lambda: is_serving(f"http://{balancer}"))
        dns = core.read_namespaced_service("kube-dns", "kube-system")
        assert dns.metadata.labels["k8s-app"] == "kube-dns"
        targets = {
            "pod": ("TCP", pod_ip, 80),
            "other-port": ("TCP", pod_ip, 81),
            "udp": ("UDP", pod_ip, 80),
            "service": ("TCP", web.spec.cluster_ip, 80),
            "balancer": ("TCP", balancer, 80),
            "dns": ("UDP", dns.spec.cluster_ip, 53),
        }

        def reached(app, awaited=("dns",)):
            """A closed target takes its whole timeout, so only those `awaited` get a long one."""
            probes = {name: (*to, 3 if name in awaited else 0.5) for name, to in targets.items()}
            return set(cluster.run(app, "python3", "-Sc", PROBE, json.dumps(probes))[0].split())

        def expect(app, names):
            until(f"{app} reaches {names}", lambda: reached(app, names) == names)

        expect("far", set(targets))
        create_policy(cluster, "deny", "", policyTypes=["Ingress", "Egress"])
        expect("far", set())
        expect("web", set(targets) - {"dns"})  # no policy keeps a pod from itself

        to_web = {"to": [{"podSelector": {"matchLabels": {"app": "web"}}}]}
        create_policy(cluster, "out", "", policyTypes=["Egress"], egress=[DNS_RULE, to_web])
        from_far = {"from": [{"podSelector": {"matchLabels": {"app": "far"}}}]}
        create_policy(cluster, "in", "web", ingress=[from_far | {"ports": [{"port": "http"}]}])
        allowed = {"pod", "service", "balancer", "dns"}
        expect("far", allowed)
        expect("near", {"dns"})

        # While its proxy stands still, a node keeps its rules, and a new pod stays closed.
        (proxy,) = processes(f"kube proxy --node-name=n1 .*{cluster.directory}")
        os.kill(proxy, signal.SIGSTOP)
        try:
            start(cluster, "late", "n1")
            cluster.until_ready("late", 1)  # the node's probes pass
            assert reached("late", ()) == set()
        finally:
            os.kill(proxy, signal.SIGTERM)
            os.kill(proxy, signal.SIGCONT)
        while (found := reached("late")) != {"dns"}:
            assert not found

        local("stop", directory=cluster.directory)
        local("up", "-d", directory=cluster.directory)
        for app in nodes:
            cluster.until_ready(app, 1)
        assert balancer_address(cluster) == balancer
        expect("far", allowed)
        assert reached("near") == {"dns"}

        restart_proxy_without_policy_rights(cluster, "n2")
        expect("far", allowed)  # the rules have stayed, and the Services are back

"""Real servers from a registry, on `kvstore local up --kube --nodes 2`, driven by kubectl."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from kubernetes.client import CoreV1Api
from kubernetes.config import new_client_from_config

from tests.support.kube_nodes import close_client, processes, until
from tests.support.oci_images import PASSWORD, USER, Registry, base, program, running_registry
from tests.support.ports import free_base_port

pytestmark = [
    pytest.mark.skipif(not os.environ.get("KVSTORE_OWN_NETWORK"), reason="run by containers.sh"),
    pytest.mark.timeout(900),
]
SERVERS = ("nginx", "redis-server", "postgres", "sleep 9999")
NOBODY = 65534
NGINX = b"""daemon off; user app; pid /tmp/pid; error_log stderr; events {}
http { access_log /dev/stdout; server { listen 80; root /data; } }"""
POSTGRES = """test -e $PGDATA || { initdb -N; echo host all all all trust >> $PGDATA/pg_hba.conf; }
exec postgres -h '*' -k /tmp"""


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    with running_registry(tmp_path_factory.mktemp("registry")) as one:
        one.push("busybox:1", base(), program("curl"), Cmd=["sleep", "9999"], StopSignal="KILL")
        files = {"etc/nginx/nginx.conf": NGINX, "var/lib/nginx/.keep": b""}
        one.push("nginx:1", base(), program("nginx"), files, Cmd=["nginx"], StopSignal="SIGQUIT")
        redis = program("redis-check-rdb", "bin/redis-server"), program("redis-cli")
        command = ["redis-server", "--protected-mode", "no"]
        one.push("redis:1", base(), *redis, Cmd=command, User="app", WorkingDir="/data")
        home = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent.parent
        layer = {str(path): path for path in (home / "lib", Path("/usr/share/postgresql"))}
        for name in ("postgres", "initdb", "psql"):
            layer |= program(f"{home}/bin/{name}", f"{home}/bin/{name}")
        layer["usr/share/zoneinfo"] = Path("/usr/share/zoneinfo")
        env = [f"PATH={home}/bin:/bin", "PGDATA=/data/pg"]
        one.push("postgres:1", base(), layer, Cmd=["sh", "-ec", POSTGRES], User="app", Env=env)
        yield one


def output(*command: str, **how: Any) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False, **how)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


class Cluster:
    """A cluster without process pods, whose default namespace enforces `baseline`."""

    def __init__(self, home: Path, registry: Registry) -> None:
        self.home, self.directory, self.registry = home, home / "cluster", registry.address
        self.user, self.port = 0, free_base_port(1)

    def kvstore(self, *words: str) -> str:
        command = [sys.executable, "-m", "kvstore.cli.umbrella", *words, f"--dir={self.directory}"]
        env = {**os.environ, "HOME": str(self.home), "XDG_CACHE_HOME": str(self.home)}
        who = {"user": self.user, "group": self.user, "extra_groups": []}
        return output(*command, env=env, cwd=self.home, **who)

    def up(self, *flags: str) -> str:
        os.chown(self.home, self.user, self.user)
        flags += ("--kube", "--no-process-pods", f"--base-port={self.port}")
        printed = self.kvstore("local", "up", "-d", "-n1", *flags)
        self.kubectl("label namespace default pod-security.kubernetes.io/enforce=baseline")
        self.kubectl(
            f"create secret docker-registry login --docker-server={self.registry} "
            f"--docker-username={USER} --docker-password={PASSWORD}"
        )
        until("pods can be created", lambda: bool(self.kubectl("get serviceaccounts")))
        return printed

    def kubectl(self, words: str, *more: str, **how: Any) -> str:
        config = f"--kubeconfig={self.directory}/kube/kubeconfig"
        return output("kubectl", config, *words.split(), *more, **how)

    def create(self, kind: str, name: str, spec: dict[str, Any]) -> None:
        metadata = {"name": name, "labels": {"app": name}}
        one = {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}
        self.kubectl("apply -f -", input=json.dumps(one))

    def run(self, name: str, port: int = 0, **volume: Any) -> None:
        """Start a pod of the image `name`, with a Service, and by default a claim at /data."""
        container: dict[str, Any] = {"name": name, "image": f"{self.registry}/{name}:1"}
        container["resources"] = {"limits": {"memory": "256Mi", "cpu": "500m"}}
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        container["resizePolicy"] = [
            {"resourceName": "memory", "restartPolicy": "RestartContainer"}
        ]
        container["lifecycle"] = {"postStart": {"exec": {"command": ["touch", "/tmp/hook"]}}}
        found = {"command": ["ls", "/tmp/hook"]}
        container["startupProbe"] = {"exec": found, "periodSeconds": 1, "timeoutSeconds": 30}
        if port:
            container["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 1}
            ports = [{"port": 8000, "targetPort": port}]
            self.create("Service", name, {"selector": {"app": name}, "ports": ports})
        if not volume:
            claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1G"}}}
            self.create("PersistentVolumeClaim", name, claim)
            volume = {"persistentVolumeClaim": {"claimName": name}}
        spec = {"containers": [container], "volumes": [{"name": "data", **volume}]}
        self.create("Pod", name, {**spec, "imagePullSecrets": [{"name": "login"}]})

    def wait(self) -> None:
        self.kubectl("wait pods --all --for=condition=Ready --timeout=120s")

    def sh(self, pod: str, script: str) -> str:
        return self.kubectl(f"exec {pod} -- sh -c", f"({script}) 2>&1; true")

    def prints(self, pod: str, script: str, expected: str) -> None:
        until(script, lambda: self.sh(pod, script) == expected)

    def kill(self, pattern: str = "") -> None:
        for pid in sorted(processes(f"{pattern}.*{self.directory}")):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def machine() -> list[object]:
    """Return what a cluster must leave as it was."""
    commands = ("ip -o address", "ip -o link", "ip netns", "nft list tables")
    return [
        *(output(*one.split()) for one in commands),
        # Not the zombies, shown in brackets: without their shims, they wait for init to reap them.
        [one for one in output("ps", "-eo", "args").splitlines() if one.startswith(SERVERS)],
    ]


@pytest.fixture
def cluster(registry: Registry) -> Iterator[Cluster]:
    before, mounts = machine(), set(output("mount").splitlines())
    with TemporaryDirectory() as home:  # pytest's directories are closed to other users
        yield (one := Cluster(Path(home), registry))
        for log in one.directory.glob("kube/**/*log"):
            if log.name == "log" or "kubelet" in log.name:
                print(log, log.read_text()[-1500:])
        names = [path.name for path in one.directory.glob("kube/images/.oci/unpacked/*/users/*")]
        one.kvstore("local", "stop")
        one.kvstore("local", "rm", "--yes")
        assert not one.directory.exists()
        assert processes(home) == set()
        assert set(output("mount").splitlines()) - mounts == set()
        assert names
        assert not any(Path(group).name in names for group, _, _ in os.walk("/sys/fs/cgroup"))
    assert machine() == before


def test_servers_run_isolated_and_a_killed_cluster_leaves_nothing(cluster: Cluster) -> None:
    assert "note:" not in cluster.up("--nodes=2", "--network=namespaces")
    cluster.kubectl("create configmap site --from-literal=index.html=hello")
    cluster.run("nginx", 80, configMap={"name": "site"})
    cluster.run("redis", 6379)
    cluster.run("busybox", emptyDir={"medium": "Memory"})
    cluster.run("postgres", 5432)
    until("a pull is under way", lambda: any(cluster.directory.glob("kube/images/.oci/drafts/*")))
    cluster.kill("kube kubelet")
    cluster.wait()
    cluster.prints("busybox", "curl -sm5 nginx:8000", "hello")
    cluster.prints("redis", "redis-cli -h redis.default -p 8000 set kept yes", "OK")
    cluster.prints("postgres", "psql -h postgres.default -p8000 -Atc 'select 6*7' postgres", "42")
    assert '"GET / HTTP/1.1" 200' in cluster.kubectl("logs nginx")
    assert cluster.kubectl("exec -i nginx -- cat", input="piped") == "piped"
    config = f"--kubeconfig={cluster.directory}/kube/kubeconfig"
    with subprocess.Popen(["kubectl", config, "port-forward", "nginx", "8001:80"]) as forward:
        try:
            assert (
                output("curl", "--retry", "6", "--retry-connrefused", "127.0.0.1:8001") == "hello"
            )
        finally:
            forward.kill()
    assert "/nginx@sha256:" in cluster.kubectl("get pod nginx -o jsonpath={..imageID}")
    node = cluster.kubectl("get pod nginx -o jsonpath={.spec.nodeName}")
    metrics = cluster.kubectl(f"get --raw /api/v1/nodes/{node}/proxy/metrics/resource")
    assert 'container_cpu_usage_seconds_total{container="nginx"' in metrics

    assert "No such file" in cluster.sh("busybox", f"cat {cluster.directory}/kube/kubeconfig")
    assert "No such process" in cluster.sh("busybox", f"kill -0 {os.getpid()}")
    ca = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
    cluster.prints("busybox", f"curl -sm5 --cacert {ca} https://kubernetes.default/livez", "ok")
    assert "true" in output("curl", "-s", f"127.0.0.1:{cluster.port}/health")
    for host in ("127.0.0.1", cluster.kubectl("get pod busybox -o jsonpath={.status.hostIP}")):
        assert cluster.sh("busybox", f"curl -sm2 {host}:{cluster.port}/health || echo no") == "no"

    for name, amount, restarts in (("cpu", "300m", "0"), ("memory", "128Mi", "1")):
        resources = {part: {name: amount} for part in ("requests", "limits")}
        patch = {"spec": {"containers": [{"name": "nginx", "resources": resources}]}}
        api = new_client_from_config(f"{cluster.directory}/kube/kubeconfig")
        CoreV1Api(api).patch_namespaced_pod_resize("nginx", "default", patch)  # kubectl may be old
        close_client(api)
        field = f".status.containerStatuses[0].resources.limits.{name}"
        cluster.kubectl(f"wait pod/nginx --for=jsonpath={{{field}}}={amount} --timeout=120s")
        assert cluster.kubectl("get pod nginx -o jsonpath={..restartCount}") == restarts
        assert "30000" in cluster.sh("nginx", "cd /sys/fs/cgroup; cat cpu.max cpu/*quota_us")

    cluster.kvstore("kube", "load", "/usr/bin/id", "--user=7")
    cluster.kubectl("run id --image=id --restart=Never")
    cluster.kubectl("wait pod/id --for=jsonpath={.status.phase}=Succeeded --timeout=120s")
    assert cluster.kubectl("logs id").startswith("uid=7")
    cluster.kubectl("delete pod id redis")
    cluster.run("redis", 6379)
    cluster.wait()
    assert cluster.sh("redis", "redis-cli get kept") == "yes"
    cluster.kill()  # also the shims


def test_redis_runs_for_an_ordinary_user(cluster: Cluster) -> None:
    cluster.user = NOBODY
    assert "without root, containers have one user" in cluster.up("--nodes=1")
    cluster.run("redis", 6379)
    cluster.wait()
    cluster.prints("redis", "redis-cli -h $REDIS_SERVICE_HOST -p 8000 save", "OK")
    assert "No such file" in cluster.sh("redis", f"cat {cluster.directory}/kube/kubeconfig")
    cluster.kvstore("local", "stop")
    assert "process pods" not in cluster.kvstore("local", "up", "-d"), "the flag is remembered"

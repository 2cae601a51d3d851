"""Real servers from a registry, on `kvstore local up --kube --nodes 2`, driven by kubectl."""

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from kubernetes.client import CoreV1Api
from kubernetes.config import new_client_from_config

from kvstore_kube.launcher.companion import port_of
from tests.support.containers.cluster import Cluster, output, push_nginx
from tests.support.containers.oci_images import Registry, archive, base, program, running_registry
from tests.support.kube.nodes import close_client, processes, until

pytestmark = [
    pytest.mark.skipif(not os.environ.get("KVSTORE_OWN_NETWORK"), reason="run by containers.sh"),
    pytest.mark.timeout(900),
]
SERVERS = ("nginx", "redis-server", "postgres", "sleep 9999", "/pause", "slirp4netns")
NOBODY = 65534
POSTGRES = """test -e $PGDATA || { initdb -N; echo host all all all trust >> $PGDATA/pg_hba.conf; }
exec postgres -h '*' -k /tmp"""


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    with running_registry(tmp_path_factory.mktemp("registry")) as started:
        started.push("busybox:1", base(), program("curl"), Cmd=["sleep", "9999"], StopSignal="KILL")
        push_nginx(started)
        redis = program("redis-check-rdb", "bin/redis-server"), program("redis-cli")
        command = ["redis-server", "--protected-mode", "no"]
        started.push("redis:1", base(), *redis, Cmd=command, User="app", WorkingDir="/data")
        home = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent.parent
        layer = {str(path): path for path in (home / "lib", Path("/usr/share/postgresql"))}
        for name in ("postgres", "initdb", "psql"):
            layer |= program(f"{home}/bin/{name}", f"{home}/bin/{name}")
        layer["usr/share/zoneinfo"] = Path("/usr/share/zoneinfo")
        env = [f"PATH={home}/bin:/bin", "PGDATA=/data/pg"]
        started.push("postgres:1", base(), layer, Cmd=["sh", "-ec", POSTGRES], User="app", Env=env)
        yield started


def machine() -> list[object]:
    """Return what a cluster must leave as it was."""
    commands = ("ip -o address", "ip -o link", "ip netns", "nft list tables")
    return [
        *(output(*command.split()) for command in commands),
        # Not the zombies, shown in brackets: without their shims, they wait for init to reap them.
        [line for line in output("ps", "-eo", "args").splitlines() if line.startswith(SERVERS)],
    ]


@pytest.fixture
def cluster(registry: Registry) -> Iterator[Cluster]:
    before, mounts = machine(), set(output("mount").splitlines())
    with TemporaryDirectory() as home:  # pytest's directories are closed to other users
        yield (started := Cluster(Path(home), registry))
        for log in started.directory.glob("kube/**/*log"):
            if log.match("containers/*/*/log") or "kubelet" in log.name:
                print(log, log.read_text()[-1500:])
        names = [
            path.name for path in started.directory.glob("kube/images/.oci/unpacked/*/users/*")
        ]
        if processes(home):  # after a kill, `rm` alone must clean up
            started.kvstore("local", "stop")
        started.kvstore("local", "rm", "--yes")
        assert not started.directory.exists()
        assert processes(home) == set()
        assert set(output("mount").splitlines()) - mounts == set()
        assert names
        assert not any(Path(group).name in names for group, _, _ in os.walk("/sys/fs/cgroup"))
    assert machine() == before


def check_isolation(cluster: Cluster, *ways_out: str) -> None:
    """The pod `busybox` reaches the API server, but not the machine or the store."""
    assert "No such file" in cluster.sh("busybox", f"cat {cluster.directory}/kube/kubeconfig")
    assert "No such process" in cluster.sh("busybox", f"kill -0 {os.getpid()}")
    ca = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
    cluster.prints("busybox", f"curl -sm5 --cacert {ca} https://kubernetes.default/livez", "ok")
    assert "true" in output("curl", "-s", f"127.0.0.1:{cluster.port}/health")
    for host in (
        "127.0.0.1",
        cluster.kubectl("get pod busybox -o jsonpath={.status.hostIP}"),
        *ways_out,
    ):
        assert cluster.sh("busybox", f"curl -sm2 {host}:{cluster.port}/health || echo no") == "no"
    ports = {"store": cluster.port, "api": port_of(cluster.port)}
    named = [{"name": name, "port": port} for name, port in ports.items()]
    cluster.create("Service", "door", {"ports": named})
    for host in ("127.0.0.1", *ways_out):
        endpoints = {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "door", "labels": {"kubernetes.io/service-name": "door"}},
            "addressType": "IPv4",
            "endpoints": [{"addresses": [host]}],
            "ports": named,
        }
        cluster.kubectl("apply -f -", input=json.dumps(endpoints))
        # The API server's port shows when the endpoint is in effect.
        script = f"curl -ksm2 https://door:{ports['api']}/livez || echo no"
        cluster.prints("busybox", script, "no" if host in ways_out else "ok")
        assert cluster.sh("busybox", f"curl -sm2 door:{cluster.port}/health || echo no") == "no"


def check_port_forward(cluster: Cluster, pod: str) -> None:
    config = f"--kubeconfig={cluster.directory}/kube/kubeconfig"
    with subprocess.Popen(["kubectl", config, "port-forward", pod, "8001:80"]) as forward:
        try:
            assert (
                output("curl", "--retry", "6", "--retry-connrefused", "127.0.0.1:8001") == "hello"
            )
        finally:
            forward.kill()


def check_loading(cluster: Cluster) -> None:
    cluster.kvstore("kube", "load", "/usr/bin/id", "--user=7")
    cluster.kubectl("run id --image=id --restart=Never")
    cluster.kubectl("wait pod/id --for=jsonpath={.status.phase}=Succeeded --timeout=120s")
    assert cluster.kubectl("logs id").startswith("uid=7")


def test_servers_run_isolated_and_a_killed_cluster_leaves_nothing(cluster: Cluster) -> None:
    assert "note:" not in cluster.up("--nodes=2", "--network=namespaces", "--host-paths=node")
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
    check_port_forward(cluster, "nginx")
    assert "/nginx@sha256:" in cluster.kubectl("get pod nginx -o jsonpath={..imageID}")
    node = cluster.kubectl("get pod nginx -o jsonpath={.spec.nodeName}")
    metrics = cluster.kubectl(f"get --raw /api/v1/nodes/{node}/proxy/metrics/resource")
    assert 'container_cpu_usage_seconds_total{container="nginx"' in metrics

    check_isolation(cluster)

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

    check_loading(cluster)
    cluster.kubectl("delete pod id redis")
    cluster.run("redis", 6379)
    cluster.wait()
    assert cluster.sh("redis", "redis-cli get kept") == "yes"
    cluster.kill()  # also the shims


def test_redis_runs_for_an_ordinary_user(cluster: Cluster) -> None:
    cluster.user = NOBODY
    with pytest.raises(AssertionError, match=r"needs root, or subordinate IDs .*/etc/subuid"):
        cluster.kvstore(
            "local",
            "up",
            "-d",
            "-n1",
            f"--base-port={cluster.port}",
            "--kube",
            "--nodes=1",
            "--network=namespaces",
        )
    assert "containers have one user (no subordinate IDs" in cluster.up("--nodes=1")
    cluster.run("redis", 6379)
    cluster.wait()
    cluster.prints("redis", "redis-cli -h $REDIS_SERVICE_HOST -p 8000 save", "OK")
    assert "No such file" in cluster.sh("redis", f"cat {cluster.directory}/kube/kubeconfig")
    cluster.kvstore("local", "stop")
    assert "process pods" not in cluster.kvstore("local", "up", "-d"), "the flag is remembered"


@pytest.fixture
def subordinate_ids(tmp_path: Path) -> Iterator[None]:
    """Set `nobody` up like a desktop's user, but only in the mount namespace of these tests."""
    (tmp_path / "ids").write_text("nobody:3000000:65536\n")
    for file in ("/etc/subuid", "/etc/subgid"):
        output("mount", "--bind", f"{tmp_path}/ids", file)
    output("mount", "-t", "tmpfs", "own", "/dev/net")
    output("mknod", "--mode=666", "/dev/net/tun", "c", "10", "200")
    yield
    output("umount", "/etc/subuid", "/etc/subgid", "/dev/net")


def test_with_subordinate_ids_containers_have_their_users(
    subordinate_ids: None, cluster: Cluster
) -> None:
    cluster.user = NOBODY
    Path("/dev/net/tun").unlink()  # the fixture's
    assert "network (no access to /dev/net/tun)" in cluster.up("--nodes=1")
    cluster.run("postgres", 5432)
    cluster.wait()
    query = "psql -h $POSTGRES_SERVICE_HOST -p8000 -Atc 'select 6*7' postgres"
    cluster.prints("postgres", query, "42")
    assert [volume.stat().st_uid for volume in cluster.directory.glob("kube/volumes/*/pg")] == [
        3000069
    ]
    check_loading(cluster)


def test_with_slirp4netns_an_ordinary_users_pods_are_isolated(
    subordinate_ids: None, cluster: Cluster
) -> None:
    cluster.user = NOBODY
    assert "reach the store" not in cluster.up("--nodes=2", "--network=namespaces")
    cluster.kubectl("create configmap site --from-literal=index.html=hello")
    cluster.run("nginx", 80, configMap={"name": "site"})
    cluster.run("busybox", emptyDir={"medium": "Memory"})
    cluster.wait()
    cluster.prints("busybox", "curl -sm5 nginx:8000", "hello")
    check_isolation(cluster, "10.0.2.2")  # where slirp4netns has the machine's loopback
    cluster.kill()  # also the shims, and the keeper of the namespaces
    cluster.kvstore("local", "up", "-d")
    cluster.kubectl("wait pods --all --for=jsonpath={..restartCount}=1 --timeout=120s")
    cluster.wait()
    cluster.prints("busybox", "curl -sm5 nginx:8000", "hello")
    cluster.kill()


def test_an_ordinary_users_network_serves_process_pods_and_survives_restarts(
    subordinate_ids: None, cluster: Cluster
) -> None:
    cluster.user = NOBODY
    cluster.up("--nodes=1", "--network=namespaces", "--tls")
    cluster.kvstore("local", "stop")
    cluster.kvstore("local", "up", "-d", "--kube", "--nodes=1", "--process-pods")  # same network
    (page := cluster.home / "page").write_text("hello")
    os.chown(page, 70, 71)
    command = {"Cmd": ["httpd", "-f"], "StopSignal": "KILL"}
    archive(cluster.home / "web.tar", base(), {"index.html": page}, machine="", **command)
    cluster.kvstore("kube", "load", "web.tar", "--name=web")
    cluster.kubectl("run web --image=web --port=80 --expose")
    cluster.kubectl("run process --image=busybox -- sleep 9999")
    cluster.wait()
    assert cluster.sh("web", "stat -c %u:%g index.html") == "70:71"
    cluster.prints("process", "curl -sm5 web", "hello")
    holder = (cluster.directory / "kube/rootless/pid").read_text()
    (slirp,) = processes(f"^slirp4netns .* {holder} tap0")
    os.kill(slirp, signal.SIGKILL)
    url = f"https://127.0.0.1:{port_of(cluster.port)}/livez"
    assert output("curl", "-k", "--retry", "6", "--retry-all-errors", url) == "ok"
    check_port_forward(cluster, "web")


@pytest.mark.parametrize("user", [0, NOBODY])
def test_a_pod_mounts_images_and_shares_its_processes(
    subordinate_ids: None, cluster: Cluster, user: int
) -> None:
    cluster.user = user
    cluster.up("--nodes=1", "--network=namespaces")
    containers = [
        {
            "name": name,
            "image": f"{cluster.registry}/busybox:1",
            "imagePullPolicy": "Always",
            "volumeMounts": [{"name": "files", "mountPath": "/files", "subPath": part}],
        }
        for name, part in (("whole", ""), ("part", "etc/nginx"), ("wrong", "absent"))
    ]
    image = {"reference": f"{cluster.registry}/nginx:1", "pullPolicy": "Always"}
    spec = {"containers": containers, "volumes": [{"name": "files", "image": image}]}
    login = {"imagePullSecrets": [{"name": "login"}]}
    cluster.create("Pod", "p", {**spec, **login, "shareProcessNamespace": True})
    started = "get pod p -o jsonpath={..started}"
    until("two run", lambda: cluster.kubectl(started) == "true true false")
    until("one says why not", lambda: 'has no "absent"' in cluster.kubectl("get events"))
    assert "daemon off" in cluster.sh("p -c whole", "cat /files/etc/nginx/nginx.conf")
    assert cluster.sh("p -c part", "ls /files; pidof sleep | wc -w") == "nginx.conf\n2"
    for name in ("whole", "part"):
        assert "Read-only" in cluster.sh(f"p -c {name}", "touch /files/new")
    cluster.kill()


@pytest.mark.parametrize("user", [0, NOBODY])
def test_node_agents_see_their_nodes_files_and_cannot_write_the_machines(
    subordinate_ids: None, cluster: Cluster, user: int
) -> None:
    cluster.user = user
    (shared := cluster.home / "shared").mkdir()
    os.chown(shared, user, user)
    flags = ("--nodes=2", "--network=namespaces", "--host-paths=node", "--share=shared")
    cluster.up(*flags)
    cluster.kubectl("label namespace default pod-security.kubernetes.io/enforce-")
    paths = {"host": "/", "logs": "/var/log", "kernel": "/sys", "procs": "/proc", "dev": "/dev"}
    container = {
        "name": "agent",
        "image": f"{cluster.registry}/busybox:1",
        "volumeMounts": [
            *({"name": name, "mountPath": f"/{name}"} for name in paths),
            {"name": "host", "mountPath": "/name", "subPath": "etc/hostname"},
        ],
    }
    spec = {
        "containers": [container],
        "volumes": [
            {"name": name, "hostPath": {"path": path, "type": "Directory"}}
            for name, path in paths.items()
        ],
        "hostNetwork": True,
        "imagePullSecrets": [{"name": "login"}],
    }
    for node in ("n1", "n2"):
        cluster.create("Pod", node, {**spec, "nodeName": node})
    cluster.wait()
    for node in ("n1", "n2"):
        assert cluster.sh(node, f"hostname | tee -a /logs/agent >>/host{shared}/seen") == ""
        assert cluster.sh(node, "cat /name /host/var/log/agent").split() == [node] * 2
    assert (shared / "seen").read_text() == "n1\nn2\n"
    assert cluster.sh("n1", "grep -l MemTotal /procs/meminfo /host/proc/meminfo | wc -l") == "2"
    mounts = [line.split() for line in cluster.sh("n1", "cat /proc/mounts").splitlines()]
    access = {place: options[:2] for _, place, _, options, *_ in mounts}
    for place in ("/kernel", "/kernel/fs/cgroup", "/host/sys/fs/cgroup", "/host/proc", "/dev"):
        assert access[place] == "ro", place


@pytest.mark.skipif("KVSTORE_JOBSET" not in os.environ, reason="run by deployed_operator.sh")
@pytest.mark.parametrize("user", [0, NOBODY])
def test_an_operator_is_deployed_by_its_own_manifests_and_reconciles(
    subordinate_ids: None, cluster: Cluster, user: int
) -> None:
    cluster.user = user
    project = Path(os.environ["KVSTORE_JOBSET"])
    cluster.up("--nodes=2", "--network=namespaces")
    manifests = cluster.kubectl("kustomize", f"{project}/source/config/default")
    (image,) = re.findall(r"^ +image: (\S+)$", manifests, re.MULTILINE)
    shutil.copy(project / "manager", cluster.home)
    cluster.kvstore("kube", "load", "manager", f"--name={image}", "--user=65532")
    cluster.kvstore("kube", "load", "/usr/bin/echo")
    cluster.kubectl("apply --server-side -f -", input=manifests)
    # It writes its certificate to a Secret, and is ready once its volume shows that.
    secret = "-n jobset-system get secrets -o jsonpath={..data}"
    until("it has a certificate", lambda: "tls.crt" in cluster.kubectl(secret))
    cluster.kubectl("-n jobset-system annotate pods --all refresh=now")  # saves up to a minute
    cluster.kubectl("-n jobset-system rollout status deployment --timeout=45s")

    container = {"name": "main", "image": "echo", "args": ["part", "$(JOB_COMPLETION_INDEX)"]}
    job = {"completions": 2, "parallelism": 2, "template": {"spec": {"containers": [container]}}}
    spec = {"replicatedJobs": [{"name": "workers", "template": {"spec": job}}]}
    version = "jobset.x-k8s.io/v1alpha2"
    wrong = {"successPolicy": {"operator": "All", "targetReplicatedJobs": ["absent"]}}
    with pytest.raises(AssertionError, match="invalid replicatedJob name 'absent'"):  # its webhook
        cluster.create("JobSet", "wrong", spec | wrong, version)
    cluster.create("JobSet", "sums", spec, version)
    assert cluster.kubectl("get jobset sums -o jsonpath={..completionMode}") == "Indexed", "mutated"
    cluster.kubectl("wait jobset/sums --for=condition=Completed --timeout=120s")
    logs = cluster.kubectl("logs -l jobset.sigs.k8s.io/jobset-name=sums")
    assert sorted(logs.splitlines()) == ["part 0", "part 1"]
    cluster.kubectl("delete jobset sums")
    until("its jobs and pods are gone", lambda: not cluster.kubectl("get jobs,pods"))

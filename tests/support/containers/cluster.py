"""A local cluster that runs images from a registry on loopback, driven by kubectl."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.support.containers.oci_images import PASSWORD, USER, Registry, base, program
from tests.support.kube.nodes import processes, until
from tests.support.ports import free_base_port

_NGINX_CONF = b"""daemon off; user app; pid /tmp/pid; error_log stderr; events {}
http { access_log /dev/stdout; server { listen 80; root /data; } }"""
NGINX = {"etc/nginx/nginx.conf": _NGINX_CONF, "var/lib/nginx/.keep": b""}
"""A layer that makes nginx serve /data."""


def push_nginx(registry: Registry) -> None:
    """Upload `nginx:1`, which serves /data."""
    registry.push("nginx:1", base(), program("nginx"), NGINX, Cmd=["nginx"], StopSignal="SIGQUIT")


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
        env["KVSTORE_REGISTRIES"] = self.registry
        os.chown(self.home, self.user, self.user)
        who = {"user": self.user, "group": self.user, "extra_groups": []}
        return output(*command, env=env, cwd=self.home, **who)

    def up(self, *flags: str) -> str:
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
        return output(
            "kubectl", config, f"--cache-dir={self.home}/kubectl", *words.split(), *more, **how
        )

    def create(self, kind: str, name: str, spec: dict[str, Any], version: str = "v1") -> None:
        metadata = {"name": name, "labels": {"app": name}}
        manifest = {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
        self.kubectl("apply -f -", input=json.dumps(manifest))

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

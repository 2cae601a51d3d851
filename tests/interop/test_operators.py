"""Real operators keep working while the API server and members of the store are killed."""

import base64
import gzip
import http.client
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.kube_api.yaml_text import load_yaml
from tests.support.kube.nodes import local, processes, until
from tests.support.kube.process import KubeClient, Response
from tests.support.ports import free_base_port
from tests.support.readme import ROOT

PROGRAMS = Path(os.environ.get("KVSTORE_OPERATORS", ""))
JARS = os.environ.get("KVSTORE_FABRIC8", "")
SOURCE = ROOT / "tests/interop/peers/operators"
pytestmark = [
    pytest.mark.skipif(not PROGRAMS.name, reason="run by tests/interop/scripts/operators.sh"),
    pytest.mark.timeout(1200),
]

KINDS = 60
KILLED = ("kube", "m1", "kube", "m2", "kube", "m3")
QUIET_S = 10.0
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
PATHS = {
    "Certificate": "/apis/cert-manager.io/v1/namespaces/default/certificates",
    "CertificateRequest": "/apis/cert-manager.io/v1/namespaces/default/certificaterequests",
    "ConfigMap": "/api/v1/namespaces/default/configmaps",
    "Gadget": "/apis/java.example.com/v1/namespaces/default/gadgets",
    "Issuer": "/apis/cert-manager.io/v1/namespaces/default/issuers",
    "Prometheus": "/apis/monitoring.coreos.com/v1/namespaces/default/prometheuses",
    "Secret": "/api/v1/namespaces/default/secrets",
    "Service": "/api/v1/namespaces/default/services",
    "ServiceMonitor": "/apis/monitoring.coreos.com/v1/namespaces/default/servicemonitors",
    "StatefulSet": "/apis/apps/v1/namespaces/default/statefulsets",
    "ValidatingWebhookConfiguration": (
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    ),
}
"""All kinds that the operators reconcile or create."""


def definitions() -> Iterator[dict[str, Any]]:
    """Yield the operators' CRDs, followed by an endless series of copies in other groups."""
    files = [SOURCE / "gadgets.yaml", *sorted((PROGRAMS / "definitions").iterdir())]
    own = [load_yaml(file.read_text()) for file in files]
    for definition in own:
        definition["metadata"].pop("labels", None)  # they come from a Helm template
    yield from own
    for number in range(KINDS):
        group = f"copies{number}.example.com"
        for definition in own:
            name = f"{definition['spec']['names']['plural']}.{group}"
            spec = {**definition["spec"], "group": group}
            yield {**definition, "metadata": {"name": name}, "spec": spec}


class ControlPlane:
    """The processes of `kvstore local up --kube`, and a client that retries during outages."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.kubeconfig = directory / "kube" / "kubeconfig"
        connection = from_kubeconfig(self.kubeconfig)
        self._client = KubeClient(connection.server, tls=connection.tls)

    def processes(self) -> dict[str, dict[str, Any]]:
        """Return each process's entry in `kvstore local ls`."""
        listed = json.loads(local("ls", "--json", directory=self.directory))
        return {process["name"]: process for process in listed}

    def kill(self, name: str) -> None:
        os.kill(self.processes()[name]["pid"], signal.SIGKILL)

    def restarts(self) -> int:
        return sum(process["restarts"] for process in self.processes().values())

    def create(self, path: str, body: dict[str, Any]) -> None:
        """Create an object; it may already exist if an earlier attempt got no response."""
        response = self._response("POST", path, body)
        assert response.code in (http.HTTPStatus.CREATED, http.HTTPStatus.CONFLICT), response.body

    def objects(self, kind: str) -> dict[str, dict[str, Any]]:
        """Return all objects of a kind, by name."""
        return self.listed(PATHS[kind])

    def listed(self, path: str) -> dict[str, dict[str, Any]]:
        """Return the objects at a path, by name."""
        response = self._response("GET", path)
        assert response.code == http.HTTPStatus.OK, response.body
        return {obj["metadata"]["name"]: obj for obj in response.json["items"]}

    def _response(self, method: str, path: str, body: dict[str, Any] | None = None) -> Response:
        """Retry a request until a server is available."""
        responses: list[Response] = []

        def has_response() -> bool:
            try:
                responses.append(self._client.request(method, path, body))
            except (OSError, http.client.HTTPException):
                return False
            return responses[-1].code < http.HTTPStatus.INTERNAL_SERVER_ERROR

        until(f"{method} {path} gets a response", has_response)
        return responses[-1]


@pytest.fixture
def plane(tmp_path: Path) -> Iterator[ControlPlane]:
    directory = tmp_path / "cluster"
    port = str(free_base_port(3))
    try:
        local("up", "-n", "3", "--kube", "-d", "--base-port", port, directory=directory)
        yield ControlPlane(directory)
    finally:
        local("stop", directory=directory)
    assert processes(str(directory)) == set(), "processes are left behind"


@contextmanager
def operator(plane: ControlPlane, name: str, *command: str | Path) -> Iterator[None]:
    """Run an operator for the duration of the block; it must not exit on its own."""
    log_file = plane.directory.parent / f"{name}.log"
    with log_file.open("wb") as log:
        process = subprocess.Popen(
            command,
            stdout=log,
            stderr=subprocess.STDOUT,
            env=os.environ | {"KUBECONFIG": str(plane.kubeconfig)},
        )
    try:
        yield
        assert process.poll() is None, f"{name} has ended:\n{log_file.read_text()[-5000:]}"
    finally:
        process.kill()
        process.wait()


def install(plane: ControlPlane) -> None:
    """Install all CRDs, and wait until they are served."""
    for definition in islice(definitions(), KINDS):
        plane.create(DEFINITIONS, definition)

    def served() -> int:
        return sum(
            (condition["type"], condition["status"]) == ("Established", "True")
            for definition in plane.listed(DEFINITIONS).values()
            for condition in definition.get("status", {}).get("conditions", [])
        )

    until("all kinds are served", lambda: served() == KINDS)


def request_resources(plane: ControlPlane, name: str) -> None:
    """Create a custom resource of this name for each operator."""
    for part in (SOURCE / "resources.yaml").read_text().split("---\n"):
        wanted = load_yaml(part.replace("NAME", name))
        plane.create(PATHS[wanted["kind"]], wanted)


def missing(plane: ControlPlane, names: list[str]) -> list[str]:
    """Return the objects that the operators have not created yet."""
    found = {kind: plane.objects(kind) for kind in PATHS}
    ready = {
        name
        for name, certificate in found["Certificate"].items()
        for condition in certificate.get("status", {}).get("conditions", [])
        if (condition["type"], condition["status"]) == ("Ready", "True")
    }
    left = []
    for name in names:
        webhook = found["ValidatingWebhookConfiguration"][name]["webhooks"][0]
        scraped = scrape_configuration(found["Secret"].get(f"prometheus-{name}", {}))
        made = {
            "a certificate that is ready": name in ready,
            "a secret with it": f"{name}-tls" in found["Secret"],
            "a webhook that trusts it": "caBundle" in webhook["clientConfig"],
            "a stateful set": f"prometheus-{name}" in found["StatefulSet"],
            "a configuration with all monitors": all(
                f"serviceMonitor/default/{other}/0" in scraped for other in names
            ),
            "a config map": name in found["ConfigMap"],
            "a gadget's status": "status" in found["Gadget"][name],
        }
        left += [f"{name}: {what}" for what, is_there in made.items() if not is_there]
    return left


def scrape_configuration(secret: dict[str, Any]) -> str:
    """Return the Prometheus configuration; empty until there is one."""
    packed = secret.get("data", {}).get("prometheus.yaml.gz")
    return gzip.decompress(base64.b64decode(packed)).decode() if packed else ""


def wait_until_created(plane: ControlPlane, names: list[str]) -> None:
    """Wait until nothing is missing."""
    left: list[str] = []

    def is_created() -> bool:
        left[:] = missing(plane, names)
        return not left

    try:
        until("everything is made", is_created)
    except AssertionError:
        raise AssertionError(left) from None


def is_quiet(plane: ControlPlane) -> bool:
    """Whether there are no writes for a while; a reconcile loop would show an incompatibility."""
    before = versions(plane)
    time.sleep(QUIET_S)
    return versions(plane) == before


def versions(plane: ControlPlane) -> dict[tuple[str, str], str]:
    return {
        (kind, obj["metadata"]["uid"]): obj["metadata"]["resourceVersion"]
        for kind in PATHS
        for obj in plane.objects(kind).values()
    }


def check_certificate(secret: dict[str, Any], webhook: dict[str, Any], name: str) -> None:
    """Check that the certificate matches its name and key, and that the webhook trusts its CA."""
    data = {file: base64.b64decode(content) for file, content in secret["data"].items()}
    certificate = x509.load_pem_x509_certificate(data["tls.crt"])
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == [f"{name}.example.com"]
    assert certificate.public_key() == load_pem_private_key(data["tls.key"], None).public_key()
    certificate.verify_directly_issued_by(certificate)
    assert webhook["webhooks"][0]["clientConfig"]["caBundle"] == secret["data"]["ca.crt"]


def test_operators_reconcile_everything_while_servers_are_killed(
    plane: ControlPlane,
) -> None:
    install(plane)
    issuer = {"metadata": {"name": "own"}, "spec": {"selfSigned": {}}}
    plane.create(PATHS["Issuer"], {"apiVersion": "cert-manager.io/v1", "kind": "Issuer"} | issuer)
    commands: dict[str, tuple[str | Path, ...]] = {
        "cert-manager": (PROGRAMS / "cert-manager",),
        "prometheus": (PROGRAMS / "prometheus-operator", "--web.listen-address=127.0.0.1:0"),
        "gadgets": ("java", "-cp", f"{JARS}/*", SOURCE / "GadgetOperator.java"),
    }
    requested = ["first"]
    with ExitStack() as running:
        for name, command in commands.items():
            running.enter_context(operator(plane, name, *command))
        request_resources(plane, "first")
        wait_until_created(plane, requested)
        started = time.monotonic()
        for number, name in enumerate(KILLED, 1):
            requested += [f"before-{number}", f"after-{number}"]
            request_resources(plane, requested[-2])
            plane.kill(name)
            request_resources(plane, requested[-1])
            until(f"{name} is started again", lambda: plane.restarts() == number)  # noqa: B023
        wait_until_created(plane, requested)
        print(f"{len(KILLED)} kills, all is made after {time.monotonic() - started:.0f} s")
        until("no more writes", lambda: is_quiet(plane))
    secrets, webhooks = plane.objects("Secret"), plane.objects("ValidatingWebhookConfiguration")
    for name in requested:
        check_certificate(secrets[f"{name}-tls"], webhooks[name], name)
    once = {f"{name}-1" for name in requested}
    assert set(plane.objects("CertificateRequest")) == once, "a certificate was issued twice"
    sets = {f"prometheus-{name}" for name in requested}
    assert set(plane.objects("StatefulSet")) == sets

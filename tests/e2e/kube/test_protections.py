"""The flags that ask for a protection. tests/interop runs these tests on kube-apiserver too."""

import base64
import contextlib
import json
import ssl
import sys

import pytest

from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.kube.process import KubeClient, api_server
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified

pytestmark = pytest.mark.slow

ADMISSION = """
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline, enforce-version: v1.30}
    exemptions: {usernames: [ann], namespaces: [kube-system], runtimeClasses: [vm]}
"""
DEFAULT = "/api/v1/namespaces/default"
CONTAINER = {"name": "c", "image": "i"}


@contextlib.contextmanager
def protected_server(program, directory):
    (directory / "admission.yaml").write_text(ADMISSION)
    flags = (
        f"--admission-control-config-file={directory}/admission.yaml",
        "--tls-min-version=VersionTLS13",
        "--enable-admission-plugins=DenyServiceExternalIPs",
        "--disable-admission-plugins=ServiceAccount",
        "--service-account-max-token-expiration=1h",
        "--allow-privileged=false",
        "--service-node-port-range=80-32767",
    )
    with ClusterProcess(KVSTORED, 1) as store:
        servers = [f"--etcd-servers=http://{store.members[0].endpoint}"]
        with real_api_server(program, servers, directory, *flags) as port:
            yield admin(port)


def admin(port):
    headers = {"Authorization": f"Bearer {TOKEN}"}
    return KubeClient(f"https://127.0.0.1:{port}", tls=unverified(), headers=headers)


def stand_in(directory):
    program = directory / "kube-apiserver"
    module = "kvstore_kube.cli.kube_apiserver"
    program.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m {module} "$@"\n')
    program.chmod(0o755)
    return program


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    directory = tmp_path_factory.mktemp("protected")
    with protected_server(stand_in(directory), directory) as client:
        yield client


def named(name, **spec):
    return {"metadata": {"name": name}, "spec": spec}


def refusal(response):
    return response.code, response.json.get("message")


def test_pod_security_has_defaults_that_labels_override(api):
    pod = named("p", hostPID=True, containers=[CONTAINER])
    why = 'violates PodSecurity "baseline:v1.30": host namespaces (hostPID=true)'
    refused = api.request("POST", f"{DEFAULT}/pods", pod)
    assert refusal(refused) == (403, f'pods "p" is forbidden: {why}')
    labels = {"pod-security.kubernetes.io/enforce": "privileged"}
    api.create("/api/v1/namespaces", {"metadata": {"name": "open", "labels": labels}})
    api.create("/api/v1/namespaces/open/pods", pod)
    template = {"metadata": {"name": "t"}, "template": {"spec": pod["spec"]}}
    accepted = api.request("POST", f"{DEFAULT}/podtemplates", template)
    assert (accepted.code, accepted.warnings) == (201, [])


def test_pod_security_has_exemptions(api):
    pod = named("exempt", hostPID=True, containers=[CONTAINER])
    api.create("/api/v1/namespaces/kube-system/pods", pod)
    as_ann = {"Impersonate-User": "ann", "Impersonate-Group": "system:masters"}
    assert api.request("POST", f"{DEFAULT}/pods", pod, headers=as_ann).code == 201
    api.create("/apis/node.k8s.io/v1/runtimeclasses", {"metadata": {"name": "vm"}, "handler": "vm"})
    api.create(f"{DEFAULT}/pods", named("in-vm", **pod["spec"], runtimeClassName="vm"))


def test_tls_1_2_is_refused(api):
    old = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    old.check_hostname, old.verify_mode = False, ssl.CERT_NONE
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises((ssl.SSLError, ConnectionResetError)):
        KubeClient(api.url, tls=old).request("GET", "/livez")
    assert api.request("GET", "/livez").code == 200


def test_external_ips_are_denied(api):
    why = 'services "s" is forbidden: Use of external IPs is denied by admission control'
    service = named("s", ports=[{"port": 80}], externalIPs=["192.0.2.1"])
    assert refusal(api.request("POST", f"{DEFAULT}/services", service)) == (403, why)
    created = api.create(f"{DEFAULT}/services", named("s", ports=[{"port": 80}]))
    created["spec"]["externalIPs"] = ["192.0.2.1"]
    assert refusal(api.request("PUT", f"{DEFAULT}/services/s", created)) == (403, why)


def test_a_token_is_shortened(api):
    api.create(f"{DEFAULT}/serviceaccounts", {"metadata": {"name": "a"}})
    shortened = '299 - "requested expiration of 86400 seconds shortened to 3600 seconds"'
    for wanted_s, given_s, warnings in ((86400, 3600, [shortened]), (600, 600, [])):
        wanted = {"spec": {"expirationSeconds": wanted_s}}
        response = api.request("POST", f"{DEFAULT}/serviceaccounts/a/token", wanted)
        payload = response.json["status"]["token"].split(".")[1]
        claims = json.loads(base64.urlsafe_b64decode(f"{payload}=="))
        assert claims["exp"] - claims["iat"] == given_s
        assert (response.json["spec"]["expirationSeconds"], response.warnings) == (
            given_s,
            warnings,
        )


def test_privileged_containers_are_invalid(api):
    privileged = {"name": "root", "image": "i", "securityContext": {"privileged": True}}
    why = "[0].securityContext.privileged: Forbidden: disallowed by cluster policy"
    refused = api.request("POST", f"{DEFAULT}/pods", named("p", containers=[privileged]))
    assert refusal(refused) == (422, f'Pod "p" is invalid: spec.containers{why}')
    spec = {"restartPolicy": "Never", "containers": [CONTAINER], "initContainers": [privileged]}
    job = named("j", template={"spec": spec})
    refused = api.request("POST", "/apis/batch/v1/namespaces/default/jobs", job)
    message = f'Job.batch "j" is invalid: spec.template.spec.initContainers{why}'
    assert refusal(refused) == (422, message)
    pod = api.create(f"{DEFAULT}/pods", named("debugged", containers=[CONTAINER]))
    pod["spec"]["ephemeralContainers"] = [privileged]
    refused = api.request("PUT", f"{DEFAULT}/pods/debugged/ephemeralcontainers", pod)
    assert refusal(refused) == (422, f'Pod "debugged" is invalid: spec.ephemeralContainers{why}')


def test_node_ports_come_from_the_range(api):
    def create(name, number):
        service = named(name, type="NodePort", ports=[{"port": 80, "nodePort": number}])
        return api.request("POST", f"{DEFAULT}/services", service)

    assert create("first", 8080).code == 201
    assert create("second", 8080).json["message"].endswith("provided port is already allocated")
    assert create("second", 79).json["message"].endswith("The range of valid ports is 80-32767")
    assert create("second", 0).json["spec"]["ports"][0]["nodePort"] in range(80 + 128, 32768)


def test_node_ports_stay_allocated_when_the_range_changes(tmp_path):
    def create(url, name, number):
        service = named(name, type="NodePort", ports=[{"port": 80, "nodePort": number}])
        return KubeClient(url).request("POST", f"{DEFAULT}/services", service)

    with ClusterProcess(KVSTORED, 1) as store:
        server = store.members[0].endpoint, tmp_path / "log", "--insecure"
        with api_server(*server) as url:
            assert create(url, "first", 30001).code == 201
        with api_server(*server, "--service-node-port-range=30000+1") as url:
            assert create(url, "second", 0).json["spec"]["ports"][0]["nodePort"] == 30000
            assert create(url, "third", 0).json["message"].endswith("range is full")

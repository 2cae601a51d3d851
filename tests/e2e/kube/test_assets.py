"""The scripts of `kvstore kube assets` work in place of envtest's binaries."""

import contextlib
import subprocess
import sys
import time
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

import jwt
import pytest
from cryptography.x509 import load_pem_x509_certificate

from kvstore.base.trust import client_context
from kvstore_kube.launcher import envtest_programs, pki
from tests.support.kube.process import KubeClient
from tests.support.ports import free_base_port

pytestmark = pytest.mark.slow

_ASSETS = [sys.executable, "-m", "kvstore.cli.umbrella", "kube", "assets"]
START_S = 120
STOP_S = 20  # envtest kills a process that takes longer


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    wanted = tmp_path_factory.mktemp("some folder") / "bin"
    result = subprocess.run(
        [*_ASSETS, "--dir", str(wanted)], capture_output=True, text=True, check=True
    )
    assert result.stdout == f"{wanted}\n"
    return wanted


@contextlib.contextmanager
def _running(program: Path, directory: Path, health: KubeClient, *flags: str) -> Iterator[Path]:
    """Run a binary as envtest does, and stop it with SIGTERM; yield its log file."""
    log = directory / f"{program.name}.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            [program, *flags], env={}, cwd=directory, stdout=output, stderr=subprocess.STDOUT
        )
    try:
        deadline = time.monotonic() + START_S
        while not _is_well(health):
            assert process.poll() is None, log.read_text()
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        yield log
    finally:
        process.terminate()
        code = process.wait(STOP_S)
    assert code == 0, log.read_text()


def _is_well(health: KubeClient) -> bool:
    path = "/healthz" if health.url.startswith("https") else "/health"
    try:
        return health.request("GET", path).code == HTTPStatus.OK
    except OSError:
        return False


def test_envtest_gets_an_api_server_for_its_flags(folder: Path, tmp_path: Path) -> None:
    users, signer = pki.Authority.make("users"), pki.Authority.make("signer")
    signer_key = load_pem_x509_certificate(signer.pair.certificate).public_key()
    admin = users.user("admin", ["system:masters"])
    server = pki.self_signed(["127.0.0.1"])
    for name, content in {
        "client-cert-auth-ca.crt": users.pair.certificate,
        "apiserver.crt": server.certificate,
        "apiserver.key": server.key,
        "sa-signer.crt": signer.pair.certificate,
        "sa-signer.key": signer.pair.key,
        "admin.pem": admin.certificate + admin.key,
    }.items():
        (tmp_path / name).write_bytes(content)
    trusting = client_context(pem=server.certificate)
    known = client_context(pem=server.certificate)
    known.load_cert_chain(tmp_path / "admin.pem")
    port = free_base_port(2)
    store, url = f"http://127.0.0.1:{port}", f"https://127.0.0.1:{port + 10}"
    flags = (
        "--allow-privileged=true",
        "--profiling=false",
        "--authorization-mode=RBAC",
        "--bind-address=127.0.0.1",
        f"--cert-dir={tmp_path}",
        f"--client-ca-file={tmp_path / 'client-cert-auth-ca.crt'}",
        "--disable-admission-plugins=ServiceAccount",
        f"--etcd-servers={store}",
        f"--secure-port={port + 10}",
        f"--service-account-issuer={url}/",
        f"--service-account-key-file={tmp_path / 'sa-signer.crt'}",
        f"--service-account-signing-key-file={tmp_path / 'sa-signer.key'}",
        "--service-cluster-ip-range=10.0.0.0/24",
    )
    with (
        _running(
            folder / "etcd",
            tmp_path,
            KubeClient(store),
            f"--advertise-client-urls={store}",
            f"--data-dir={tmp_path / 'data'}",
            f"--listen-client-urls={store}",
            f"--listen-peer-urls=http://127.0.0.1:{port + 1}",
        ),
        _running(folder / "kube-apiserver", tmp_path, KubeClient(url, tls=trusting), *flags) as log,
    ):
        assert "ignoring unsupported flags: --profiling\n" in log.read_text()
        client = KubeClient(url, tls=known)
        maps = "/api/v1/namespaces/default/configmaps"
        client.create(maps, {"metadata": {"name": "a"}, "data": {"x": "1"}})
        assert client.get(f"{maps}/a")["data"] == {"x": "1"}
        assert KubeClient(url, tls=trusting).request("GET", maps).code == HTTPStatus.FORBIDDEN

        # No controller creates the default service account, so many suites create it themselves.
        accounts = "/api/v1/namespaces/default/serviceaccounts"
        client.create(accounts, {"metadata": {"name": "default"}})
        token = client.create(f"{accounts}/default/token", {"spec": {}})["status"]["token"]
        claims = jwt.decode(token, signer_key, ["ES256"], audience=f"{url}/")
        assert claims["iss"] == f"{url}/"
        whoami = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
        response = KubeClient(url, tls=trusting).request(
            "POST", whoami, {}, headers={"Authorization": f"Bearer {token}"}
        )
        named = response.json["status"]["userInfo"]["username"]
        assert named == "system:serviceaccount:default:default"

        second = _called(folder / "kube-apiserver", *flags)
        assert second.returncode == 1
        assert "address already in use" in second.stderr.splitlines()[-1]


def _called(program: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([program, *flags], env={}, capture_output=True, text=True, check=False)


def test_unknown_flags_are_rejected_with_kube_apiservers_message(folder: Path) -> None:
    refused = _called(folder / "kube-apiserver", "--insecure-port=0")
    assert (refused.returncode, refused.stderr) == (1, "Error: unknown flag: --insecure-port\n")
    helped = _called(folder / "kube-apiserver", "--help")  # envtest searches the help for the flag
    assert helped.returncode == 0
    assert "insecure-port" not in helped.stdout


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("--authorization-mode=Webhook", "Webhook is not supported"),
        ("--disable-admission-plugins=Nobody", 'plugin "Nobody" is unknown'),
        ("--service-cluster-ip-range=fd00::/108", "must be an IPv4 CIDR"),
        ("--service-account-signing-key-file=/dev/null", "/dev/null: "),
        ("--cert-dir=/dev/null/x", "--cert-dir=/dev/null/x: Not a directory"),
    ],
)
def test_unsupported_settings_are_reported_at_startup(
    folder: Path, tmp_path: Path, flag: str, message: str
) -> None:
    flags = ["--etcd-servers=http://127.0.0.1:1", f"--cert-dir={tmp_path}", flag]
    refused = _called(folder / "kube-apiserver", *flags)
    assert refused.returncode == 1
    assert refused.stderr.startswith("Error: ")
    assert message in refused.stderr
    assert "Traceback" not in refused.stderr


def test_the_scripts_are_of_the_chosen_release(tmp_path: Path) -> None:
    envtest_programs.write(tmp_path, 35)
    assert _called(tmp_path / "kube-apiserver", "--version").stdout == "Kubernetes v1.35.0\n"


def test_an_unwritable_directory_is_reported() -> None:
    refused = subprocess.run(
        [*_ASSETS, "--dir", "/dev/null/x"], capture_output=True, text=True, check=False
    )
    assert refused.returncode == 1
    assert refused.stderr == (
        "Error: /dev/null/x: Not a directory; choose another directory with --dir\n"
    )


def test_kubectl_runs_the_installed_binary_or_reports_that_it_is_missing(tmp_path: Path) -> None:
    installed = tmp_path / "installed" / "kubectl"
    installed.parent.mkdir()
    installed.write_text('#!/bin/sh\necho "kubectl was called: $*"\n')
    installed.chmod(0o755)
    assets = tmp_path / "assets"

    def kubectl(path: Path) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": f"{assets}:{path}"}  # some users put the assets on their PATH
        subprocess.run([*_ASSETS, "--dir", str(assets)], env=environment, check=True)
        return _called(assets / "kubectl", "get", "pods")

    for _ in range(2):
        assert kubectl(installed.parent).stdout == "kubectl was called: get pods\n"
    missing = kubectl(tmp_path / "nothing")
    assert missing.returncode == 1
    assert "kubectl was not installed" in missing.stderr

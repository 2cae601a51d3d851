"""Command lines for kube-apiserver 1.33, whose flags kvstore 0.1 ignored, still start a server."""

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore_kube.apiserver.config import Config
from kvstore_kube.cli import kube_apiserver
from kvstore_kube.cli.assets import assets
from kvstore_kube.kube_api.release import ReleaseError

FILE = shlex.quote(__file__)


@pytest.fixture
def configs(monkeypatch: pytest.MonkeyPatch) -> list[Config]:
    served: list[Config] = []
    monkeypatch.setattr(kube_apiserver, "serve", lambda config, _: served.append(config))
    return served


def run(flags: str) -> None:
    required = f"--etcd-servers=x --tls-cert-file={FILE} --tls-private-key-file={FILE}"
    kube_apiserver.kube_apiserver.main(shlex.split(f"{required} {flags}"), standalone_mode=False)


@pytest.mark.parametrize(
    ("flags", "minor", "ending"),
    [
        ("--feature-gates=SidecarContainers=true --audit-policy-file=", 37, "Containers=true"),
        ("--feature-gates=InPlacePodVerticalScaling=false", 37, "VerticalScaling=false"),
        ("--feature-gates=ClusterTrustBundle=false", 37, ": ClusterTrustBundle=false"),
        ("--runtime-config=networking.k8s.io/v1beta1", 37, "networking.k8s.io/v1beta1=true"),
        ("--runtime-config=batch/v1beta1,batch/v1=false", 37, ": batch/v1beta1=true"),
        ("--emulated-version=1.33 --runtime-config=resource.k8s.io/v1beta1", 33, "v1beta1=true"),
        ("--emulated-version=kube=1.31", 33, "1.31, and serves 1.33"),
    ],
)
def test_what_cannot_be_set_is_a_warning(
    configs: list[Config], flags: str, minor: int, ending: str
) -> None:
    run(flags)
    (config,) = configs
    assert (config.problems(), config.minor or 37) == ([], minor)
    (warning,) = config.all_warnings(config.release(minor))
    assert warning.endswith(ending)


@pytest.mark.parametrize(
    "flags",
    [
        "--feature-gates=SidecarContainers=true,Nonsense=true",
        "--runtime-config=lifecycle.k8s.io/v1alpha1",
        "--emulated-version=1.37 --feature-gates=SidecarContainers=true",
    ],
)
def test_what_was_not_written_for_1_33_is_refused(configs: list[Config], flags: str) -> None:
    run(flags)
    with pytest.raises(ReleaseError):
        configs[0].release(37)


def test_a_directory_that_is_named_for_a_release_serves_it(tmp_path: Path) -> None:
    folder = tmp_path / "1.33.0-linux-amd64"
    assert CliRunner().invoke(assets, ["--dir", str(folder)]).exit_code == 0
    assert "--emulated-version=1.33 " in (folder / "kube-apiserver").read_text()


def test_a_request_timeout_of_zero_means_the_default(configs: list[Config]) -> None:
    run("--request-timeout=0")
    assert [(config.request_timeout_s, config.problems()) for config in configs] == [(60, [])]


def test_an_ignored_flag_that_promises_protection_is_a_warning(configs: list[Config]) -> None:
    run(f"--authorization-config={FILE}")
    (warning,) = configs[0].all_warnings(configs[0].release(37))
    assert warning.endswith("NO PROTECTION: its authorizers are never asked")


def test_flags_that_have_gained_an_effect_may_still_be_empty(configs: list[Config]) -> None:
    names = "encryption-provider-config admission-control-config-file tls-min-version"
    run(" ".join(f"--{name}=" for name in (*names.split(), "service-node-port-range")))
    run("")
    assert configs[0] == configs[1]
    assert configs[0].allows_privileged

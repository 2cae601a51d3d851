"""The file of `--admission-control-config-file`."""

import pytest

from kvstore_kube.apiserver import admission_config
from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.config_files import InvalidFile

HEAD = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\n"
POD_SECURITY = "apiVersion: pod-security.admission.config.k8s.io/v1\nkind: PodSecurityConfiguration"


def read(directory, settings):
    (directory / "pods.yaml").write_text(f"{POD_SECURITY}\n{settings}")
    plugins = "plugins: [{name: EventRateLimit, path: x}, {name: PodSecurity, path: pods.yaml}]"
    (directory / "admission.yaml").write_text(HEAD + plugins)
    return admission_config.read(directory / "admission.yaml")


def test_a_path_is_relative_to_the_file_and_other_plugins_warn(tmp_path):
    found = read(tmp_path, "defaults: {enforce: restricted, warn: ''}\nexemptions: {usernames: }")
    assert (str(found.defaults.enforce), str(found.defaults.warn)) == (
        "restricted:latest",
        "privileged:latest",
    )
    config = Config(admission=found)
    (warning,) = config.all_warnings(config.release(37))
    assert warning.endswith("EventRateLimit, which gives NO PROTECTION")


def test_a_final_separator_and_an_empty_file_are_accepted_as_by_kube_apiserver(tmp_path):
    found = read(tmp_path, "defaults: {enforce: baseline}\n---\n")
    assert str(found.defaults.enforce) == "baseline:latest"
    (tmp_path / "pods.yaml").write_text("")
    found = admission_config.read(tmp_path / "admission.yaml")
    assert found.defaults == admission_config.AdmissionConfig().defaults


@pytest.mark.parametrize(
    "settings",
    [
        "defaults: {enforce: strict}",
        "defaults: {enforced: baseline}",
        "defaults: {warn-version: '1.30'}",
        "exemptions: {users: [ann]}",
    ],
)
def test_a_typo_is_refused(tmp_path, settings):
    with pytest.raises(InvalidFile):
        read(tmp_path, settings)

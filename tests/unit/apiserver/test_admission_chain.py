"""Admission plugins are disabled by the names that Kubernetes gives them."""

import pytest

from kvstore_kube.apiserver.admission.chain import plugins
from kvstore_kube.cli.kube_apiserver_names import ALWAYS_ON, NEVER_ON, PLUGINS
from tests.support.kube.rights import Rights


def names(*disabled: str) -> list[str]:
    rights = Rights()
    context = rights.context()
    return [type(plugin).__name__ for plugin in plugins(context, rights.rbac, without=disabled)]


@pytest.mark.parametrize("name", sorted(PLUGINS))
def test_a_disabled_plugin_is_not_in_the_chain(name: str) -> None:
    assert len(names(name)) < len(names())


def test_the_rbac_and_certificate_plugins_cannot_be_disabled() -> None:
    assert names(*PLUGINS, *ALWAYS_ON, *NEVER_ON) == [
        "CertificateRequests",
        "NodeCertificateRequests",
        "RbacEscalation",
    ]

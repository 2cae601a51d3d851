"""The bootstrap RBAC roles and bindings match those of a real kube-apiserver.

`tests/interop/scripts/kube_answers.sh` checks the recording against a live one.
"""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.apiserver.authorization import default_roles
from kvstore_kube.kube_api import release

RECORDING = Path(__file__).parent / "recorded" / "kube_roles_1_33.json.gz"


@pytest.fixture(scope="module")
@release.serve(release.Release(33))
def roles() -> dict[str, Any]:
    """Our roles and bindings, by kind, namespace and name."""
    found = {}
    for obj in (*default_roles.objects(), *default_roles.objects_of_controllers()):
        metadata = obj["metadata"]
        found[f"{obj['kind']} {metadata.get('namespace', '')}/{metadata['name']}"] = obj
    return found


def test_the_bootstrap_roles_match_a_real_server(roles: dict[str, Any]) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    assert roles.keys() == recorded.keys()
    differing = []
    for name, ours in roles.items():
        head = {"apiVersion": ours["apiVersion"], "kind": ours["kind"]}  # list items omit them
        if ours != head | recorded[name]:
            differing.append(name)
    assert differing == [
        "ClusterRole /view",  # upstream, a controller aggregates these three
        "ClusterRole /edit",
        "ClusterRole /admin",
        "ClusterRoleBinding /system:node",  # upstream uses the Node authorizer instead
    ]


def test_the_edit_role_includes_the_view_role(roles: dict[str, Any]) -> None:
    view, edit, admin = (
        roles[f"ClusterRole /{name}"]["rules"] for name in ("view", "edit", "admin")
    )
    assert all(rule in edit for rule in view)
    assert all(rule in admin for rule in edit)
    assert {"verbs": ["impersonate"], "apiGroups": [""], "resources": ["serviceaccounts"]} in admin

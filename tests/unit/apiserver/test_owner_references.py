"""The admission plugin OwnerReferencesPermissionEnforcement."""

from contextlib import nullcontext

import pytest

from kvstore_kube.apiserver.admission.chain import plugins
from kvstore_kube.apiserver.admission.owner_references import OwnerReferences
from kvstore_kube.apiserver.admission_interface import Attributes, Operation
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.cli import server_options
from kvstore_kube.cli.apiserver import apiserver
from kvstore_kube.cli.kube_apiserver_names import OPTIONAL
from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api.errors import ApiError
from tests.support.kube.rights import Rights

OWNER = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d", "uid": "1"}
BLOCKED = OWNER | {"blockOwnerDeletion": True}
UNKNOWN = BLOCKED | {"kind": "Unknown"}
DELETE, FINALIZE = "delete pods", "update deployments/finalizers"


@pytest.mark.parametrize(
    ("right", "old", "new", "subresource", "why"),
    [
        ("get pods", None, [OWNER], "", ""),
        ("get pods", [BLOCKED], [BLOCKED], "", ""),
        ("get pods", [], [BLOCKED], "status", ""),
        ("get pods", [OWNER], [], "", "a resource you can't delete"),
        (DELETE, [], [OWNER], "", ""),
        (DELETE, [BLOCKED], [BLOCKED, OWNER | {"uid": "2"}], "", ""),
        (DELETE, [OWNER], [BLOCKED], "", "can't set finalizers on"),
        (DELETE, None, [BLOCKED], "", "can't set finalizers on"),
        (FINALIZE, None, [BLOCKED], "", ""),
        (FINALIZE, None, [UNKNOWN], "", "cannot find RESTMapping"),
        ("update */finalizers", None, [UNKNOWN], "", ""),
    ],
)
async def test_a_change_of_owners_needs_what_it_amounts_to(
    right, old, new, subresource, why
) -> None:
    rights, (verb, resource) = Rights(), right.split()
    rights.role("r", {"verbs": [verb], "apiGroups": ["*"], "resources": [resource]})
    rights.bind("r", {"kind": "User", "name": "ann"})
    attributes = Attributes(
        operation=Operation.CREATE if old is None else Operation.UPDATE,
        resource=PODS,
        subresource=subresource,
        namespace="ns",
        name="p",
        user=User("ann"),
        obj={"metadata": {"ownerReferences": new}},
        old=None if old is None else {"metadata": {"ownerReferences": old}},
    )
    with pytest.raises(ApiError, match=why) if why else nullcontext():
        await OwnerReferences(rights.context(), rights.rbac).validate(attributes)


@pytest.mark.parametrize("name", sorted(OPTIONAL))
def test_an_optional_plugin_runs_only_if_it_is_enabled(name: str) -> None:
    rights = Rights()
    default, more = (plugins(rights.context(), rights.rbac, also=also) for also in ((), [name]))
    assert len(more) == len(default) + 1


def test_enabling_a_plugin_that_we_lack_warns(capsys: pytest.CaptureFixture[str]) -> None:
    flags = ["--enable-admission-plugins=AlwaysPullImages,Priority", "--request-timeout=1m30s"]
    assert (
        server_options.settings(apiserver.make_context("", flags).params)["request_timeout_s"] == 90
    )
    [line] = capsys.readouterr().err.splitlines()
    assert line.startswith("WARNING: the admission plugin AlwaysPullImages is not implemented")

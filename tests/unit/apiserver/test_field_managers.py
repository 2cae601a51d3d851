"""The fields of a manager in another version are found through the conversion webhook."""

from typing import Any

from kvstore_kube.apiserver.registry import field_managers
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.kube_api.crd import custom_resources
from tests.support.kube.rights import Rights
from tests.unit.kube_api.test_custom_resources import crd

FIELDS = {"example.com/v1": "size", "example.com/v2": "count"}


class RenamingWebhook:
    async def objects(self, _: Any, objects: list[Any], api_version: str) -> list[Any]:
        (obj,) = objects
        spec = {FIELDS[api_version]: obj["spec"][FIELDS[obj["apiVersion"]]]}
        return [obj | {"apiVersion": api_version, "spec": spec}]


async def test_an_update_takes_a_field_that_has_another_name_for_its_owner() -> None:
    definition, newer = (
        crd({"type": "object", "properties": {field: {"type": "integer"}}}, name=version[-2:])
        for version, field in FIELDS.items()
    )
    definition["spec"]["versions"] += newer["spec"]["versions"]
    definition["spec"]["conversion"] = {"strategy": "Webhook"}
    v2, v1 = custom_resources(definition)
    context: Any = Rights().context()
    context.converter = RenamingWebhook()
    entry = {"manager": "old", "operation": "Apply", "apiVersion": v1.api_version}
    owned = {"fieldsType": "FieldsV1", "fieldsV1": {"f:spec": {"f:size": {}}}}
    head = {"apiVersion": v2.api_version, "metadata": {"managedFields": [entry | owned]}}
    call = RegistryCall(context=context, resource=v2, user=LOOPBACK_USER, manager="new")
    result = await field_managers.owned_by_update(
        call, head | {"spec": {"count": 2}}, head | {"spec": {"count": 1}}
    )
    (left,) = result["metadata"]["managedFields"]
    assert (left["manager"], left["fieldsV1"]) == ("new", {"f:spec": {"f:count": {}}})

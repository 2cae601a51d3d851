"""Strategies for resource.k8s.io: who may use and report devices, and taints' times."""

from collections.abc import Iterator
from dataclasses import replace

from kvstore_kube.apiserver.authorization.rbac import Action, denied
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy, begin_generation
from kvstore_kube.apiserver.request.user import service_account_of
from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.built_in import NAMESPACES
from kvstore_kube.kube_api.defaults.setting import default, each
from kvstore_kube.kube_api.field_errors import FieldError, forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, same
from kvstore_kube.kube_api.validation.devices.claim_status import device_id

_ADMIN_LABEL = "resource.kubernetes.io/admin-access"
_NODE_OF_USER = "authentication.kubernetes.io/node-name"


class ClaimTemplateStrategy(Strategy):
    """Admin access reaches devices that others use, so only a labelled namespace may ask for it."""

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Check the namespace of a request for admin access."""
        spec = obj["spec"].get("spec", obj["spec"])
        requests = [request.get("exactly") for request in list_at(spec, "devices", "requests")]
        return await _admin_errors(call, requests, "spec.devices.requests")


class ClaimStrategy(ClaimTemplateStrategy):
    """The scheduler and each driver need their own permission for their part of the status."""

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Drop the reports on devices that this update deallocates."""
        released = set(map(device_id, _results(old))) - set(map(device_id, _results(new)))
        reports = new["status"].pop("devices", ())
        if kept := [report for report in reports if device_id(report) not in released]:
            new["status"]["devices"] = kept

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Check a new allocation with admin access, and the user's permissions."""
        errors = []
        if not any(result.get("adminAccess") for result in _results(old)):
            errors += await _admin_errors(call, _results(new), "status.allocation.devices.results")
        if release.enabled("DRAResourceClaimGranularStatusAuthorization"):
            errors += _permission_errors(call, new["status"], object_at(old, "status"))
        return errors


def _results(claim: JsonObject) -> list[JsonObject]:
    return list_at(claim, "status", "allocation", "devices", "results")


async def _admin_errors(call: RegistryCall, uses: list[JsonObject], path: str) -> list[FieldError]:
    first = next((index for index, use in enumerate(uses) if member(use, "adminAccess")), None)
    if first is None:
        return []
    stored = await call.context.store.get(call.context.key(NAMESPACES, "", call.namespace))
    if member(stored and decode(stored.value), "metadata", "labels", _ADMIN_LABEL) == "true":
        return []
    why = (
        f"admin access to devices requires the `{_ADMIN_LABEL}: true` label on the containing"
        " namespace"
    )
    return [forbidden(f"{path}[{first}].adminAccess", why)]


def _permission_errors(
    call: RegistryCall, new: JsonObject, old: JsonObject
) -> Iterator[FieldError]:
    rbac, user, verb = call.context.rbac, call.user, "patch" if call.is_patch else "update"
    binding = Action(
        verb=verb, group=call.resource.group, resource="resourceclaims", subresource="binding"
    )
    binds = not all(same(new.get(name), old.get(name)) for name in ("allocation", "reservedFor"))
    if binds and not rbac.allows(user, binding):
        why = (
            "changing status.allocation or status.reservedFor requires"
            f' resource="resourceclaims/binding", verb="{verb}" permission: {denied(user, binding)}'
        )
        yield forbidden("status.allocation", why)
    if "allocation" not in new:
        return
    reaches = ("associated-node", "arbitrary-node")[not _is_on_node(call, new["allocation"]) :]
    verbs = [f"{reach}:{verb}" for reach in reaches]
    for driver in _changed_drivers(new, old):
        reporting = replace(binding, subresource="driver", namespace=call.namespace, name=driver)
        actions = [replace(reporting, verb=verb) for verb in verbs]
        if not any(rbac.allows(user, action) for action in actions):
            why = (
                'changing status.devices requires resource="resourceclaims/driver",'
                f' verb="[{" ".join(verbs)}]" permission: {denied(user, actions[0])}'
            )
            yield forbidden("status.devices", why)


def _changed_drivers(new: JsonObject, old: JsonObject) -> list[str]:
    after, before = (
        {device_id(device): device for device in each(side, "devices")} for side in (new, old)
    )
    return sorted({key[0] for key in after | before if not same(after.get(key), before.get(key))})


def _is_on_node(call: RegistryCall, allocation: JsonObject) -> bool:
    """Whether the user is a service account on the only node that an allocation selects."""
    nodes = list(call.user.extra.get(_NODE_OF_USER, ()))
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": nodes}]}
    return (
        service_account_of(call.user.name) is not None
        and len(nodes) == 1
        and list_at(allocation, "nodeSelector", "nodeSelectorTerms") == [term]
    )


class SliceStrategy(Strategy):
    """Records when the taints of devices were added."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the missing times."""
        for device in each(obj["spec"], "devices"):
            for taint in each(device, "taints"):
                default(taint, timeAdded=call.context.now())

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Set the missing times. A change counts even if it is to a field that will be dropped."""
        await self.prepare_create(call, new)
        if not same(new["spec"], old["spec"]):
            begin_generation(new, old)


class TaintRuleStrategy(Strategy):
    """Records when a taint got its effect, since tolerations count from then."""

    def set_defaults(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set a missing time."""
        default(obj["spec"]["taint"], timeAdded=call.context.now())

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Renew the old time if the effect changes."""
        taint, before = new["spec"]["taint"], object_at(old, "spec", "taint")
        has_old_time = taint.get("timeAdded") == before.get("timeAdded")
        if has_old_time and taint["effect"] != before.get("effect"):
            taint["timeAdded"] = call.context.now()

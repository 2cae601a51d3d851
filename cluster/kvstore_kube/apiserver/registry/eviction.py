"""Eviction: a delete that respects disruption budgets."""

from collections.abc import Iterable
from dataclasses import replace

from kvstore_kube.apiserver.registry import deleting, writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.options import UNSAFE, DeleteOptions, delete_options
from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.accessors import conditions_of, labels_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.disruption import disruption_target
from kvstore_kube.kube_api.errors import ApiError, disruption_budget, internal, invalid
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.selectors import label_selector

BUDGETS = BY_PLURAL["policy", "v1", "poddisruptionbudgets"]
_NOT_COUNTED = frozenset({"Succeeded", "Failed", "Pending"})


async def evict(call: RegistryCall, wanted: JsonObject) -> None:
    """Delete the pod with the options of an Eviction, if its budget allows it.

    Raises:
        ApiError: 404, 409; 429, the budget does not allow it now.
    """
    call.subresource = ""
    if member(wanted, "deleteOptions", UNSAFE):
        why = "can not be set for pod eviction, try after removing the option"
        problem = field_errors.invalid(f"deleteOptions.{UNSAFE}", value=True, detail=why)
        raise invalid("Eviction", "policy", call.name, [problem])
    own = list_at(wanted, "deleteOptions", "dryRun")
    if call.options.is_dry_run and own not in ([], ["All"]):
        why = f"Non-matching dry-run options in request and content: [All] and [{' '.join(own)}]"
        raise ApiError(500, "", why)
    options = delete_options({}, [], object_at(wanted, "deleteOptions"))
    if options.is_dry_run or call.options.is_dry_run:
        options = replace(options, is_dry_run=True)
        call.options = replace(call.options, is_dry_run=True)
    stored = await call.context.store.get(call.key)
    if stored is None:
        raise call.not_found()
    pod = decode(stored.value)
    is_counted = (
        string_at(pod, "status", "phase") not in _NOT_COUNTED
        and member(pod, "metadata", "deletionTimestamp") is None
    )
    budgets = list(_budgets(call, pod)) if is_counted else []
    if len(budgets) > 1:
        raise internal(
            "This pod has more than one PodDisruptionBudget, which the eviction subresource does"
            " not support."
        )
    if budgets and _is_free(pod, budgets[0]):
        # Delete only this version of the pod: it may have become ready since.
        seen = options.resource_version or str(stored.revision)
        options = replace(options, resource_version=seen)
    elif budgets:
        await _take(call, string_at(budgets[0], "metadata", "name"))
    if not options.is_dry_run:
        options = await _marked(call, options)
    await deleting.delete(call, options, is_admitted=True)


async def _marked(call: RegistryCall, options: DeleteOptions) -> DeleteOptions:
    """Set the pod's DisruptionTarget condition, so that its Job does not count it as failed.

    Return the delete options, with any resourceVersion precondition updated.
    """
    condition = disruption_target(
        "EvictionByEvictionAPI", "Eviction API: evicting", call.context.now()
    )

    async def change(pod: JsonObject) -> JsonObject:
        deleting.check_preconditions(call, options, pod)
        conditions = conditions_of(pod)
        if not any(present.get("type") == condition["type"] for present in conditions):
            pod["status"] = object_at(pod, "status") | {"conditions": [*conditions, condition]}
        return pod

    written = await writing.modify(call, change)
    if not options.resource_version:
        return options
    return replace(options, resource_version=string_at(written.obj, "metadata", "resourceVersion"))


def _is_free(pod: JsonObject, budget: JsonObject) -> bool:
    """Whether the eviction bypasses the budget: the pod is not ready, and the policy allows it."""
    if any(
        condition.get("type") == "Ready" and condition.get("status") == "True"
        for condition in conditions_of(pod)
    ):
        return False
    if string_at(budget, "spec", "unhealthyPodEvictionPolicy") == "AlwaysAllow":
        return True
    wanted, healthy = (
        integer_at(budget, "status", name) for name in ("desiredHealthy", "currentHealthy")
    )
    return healthy >= wanted > 0


def _budgets(call: RegistryCall, pod: JsonObject) -> Iterable[JsonObject]:
    """Return the budgets that select the pod."""
    labels = labels_of(pod)
    for entry in call.context.cache.range(call.context.prefix(BUDGETS, call.namespace)):
        budget = entry.decoded()
        selector = member(budget, "spec", "selector")
        if selector is not None and label_selector(selector).matches(labels):
            yield budget


async def _take(call: RegistryCall, name: str) -> None:
    """Check and decrement a budget's allowed disruptions, in one transaction."""
    pod = call.name

    async def change(budget: JsonObject) -> JsonObject:
        status = object_at(budget, "status")
        generation = integer_at(budget, "metadata", "generation")
        if integer_at(status, "observedGeneration") < generation:
            why = f"The disruption budget {name} is still being processed by the server."
            raise disruption_budget(why, retry_after_s=10)
        left = integer_at(status, "disruptionsAllowed") - 1
        if left < 0:
            needs, has = (integer_at(status, n) for n in ("desiredHealthy", "currentHealthy"))
            why = f"The disruption budget {name} needs {needs} healthy pods and has {has} currently"
            raise disruption_budget(why)
        disrupted = object_at(status, "disruptedPods") | {pod: call.context.now()}
        budget["status"] = status | {
            "disruptionsAllowed": left,
            "disruptedPods": disrupted,
        }
        return budget

    budget_call = RegistryCall(
        context=call.context,
        resource=BUDGETS,
        user=call.user,
        namespace=call.namespace,
        name=name,
        subresource="status",
        options=call.options,
    )
    try:
        await writing.modify(budget_call, change)
    except ApiError as error:
        if error.reason != "NotFound":
            raise  # a budget that was deleted meanwhile does not matter

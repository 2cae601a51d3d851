"""MutatingAdmissionWebhook and ValidatingAdmissionWebhook: call webhooks over HTTPS."""

import asyncio
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from kvstore_kube.apiserver.admission.requests import authorizer_of, changed_in, request_of, seen_as
from kvstore_kube.apiserver.admission_interface import Attributes, Plugin
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.exchange import timed
from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.request.evaluation import evaluated
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.apiserver.webhook_client import CallFailed, WebhookClient
from kvstore_kube.kube_api.admission import webhooks
from kvstore_kube.kube_api.admission.matching import (
    GROUP,
    ConditionFailed,
    Request,
    inputs_of,
    meets_conditions,
)
from kvstore_kube.kube_api.admission.webhooks import WebhookResponse
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import forbidden
from kvstore_kube.kube_api.objects import JsonObject, copied, list_at, object_at, same, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import schema_of

_MUTATING = BY_PLURAL[GROUP, "v1", "mutatingwebhookconfigurations"]
_VALIDATING = BY_PLURAL[GROUP, "v1", "validatingwebhookconfigurations"]
TIMEOUT_S = 10


@dataclass(frozen=True, slots=True)
class _Match:
    """A webhook whose rules match a request."""

    name: str
    """A unique name: webhook names can repeat across configurations."""
    webhook: JsonObject
    resource: Resource
    """The resource in the version that the webhook expects."""


class _Webhooks(Plugin):
    def __init__(self, context: ServerContext, rbac: Rbac, configurations: Resource) -> None:
        self._context = context
        self._rbac = rbac
        self._client = WebhookClient(context.find)
        self._configurations = configurations

    def _matching(self, request: Request) -> Iterator[_Match]:
        """Yield the webhooks that match a request, in the order of their configurations."""
        prefix = self._context.prefix(self._configurations)
        for entry in self._context.cache.range(prefix):
            for webhook in list_at(entry.decoded(), "webhooks"):
                resource = webhooks.matched_resource(webhook, request)
                if resource is not None:
                    yield _Match(f"{entry.key}/{string_at(webhook, 'name')}", webhook, resource)

    async def _timed_call(self, match: _Match, attributes: Attributes) -> WebhookResponse | None:
        phase = "admit" if self._configurations is _MUTATING else "validate"
        with timed(phase, attributes.operation.value, string_at(match.webhook, "name")):
            return await self._call(match, attributes)

    async def _call(self, match: _Match, attributes: Attributes) -> WebhookResponse | None:
        """Call a webhook; return None if it was skipped, or failed with failurePolicy Ignore.

        Raises:
            ApiError: 400, it does not support dry runs; 403, a match condition failed; 500, the
                call or a conversion failed.
        """
        webhook = match.webhook
        own = request_of(self._context, attributes)
        request = await seen_as(self._context, own, match.resource)
        try:
            if not await self._is_wanted(webhook, request, attributes.user):
                return None
            webhooks.check_dry_run(webhook, request)
            body = await self._client.post(
                object_at(webhook, "clientConfig"),
                encode(webhooks.review(webhook, request)),
                timeout_s=float(webhook.get("timeoutSeconds") or TIMEOUT_S),
                sends_timeout=True,
            )
            response = webhooks.parse_response(webhook, request, body)
        except CallFailed as failure:
            error = webhooks.failed(webhook, str(failure))
            if error is not None:
                raise error from None
            return None
        attributes.warnings += response.warnings
        if response.refusal is not None:
            raise response.refusal
        if response.obj is None:
            return response
        return replace(response, obj=await changed_in(self._context, own, request, response.obj))

    async def _is_wanted(self, webhook: JsonObject, request: Request, user: User) -> bool:
        if not webhook.get("matchConditions"):
            return True
        inputs = inputs_of(request, authorizer_of(self._rbac, user))
        try:
            return await evaluated(lambda: meets_conditions(webhook, inputs))
        except ConditionFailed as failure:
            if string_at(webhook, "failurePolicy") == "Ignore":
                return False
            own, name = request.own, request.name or "Unknown"
            raise forbidden(own.plural, own.group, name, str(failure)) from None


def _typed(patched: JsonObject, resource: Resource, subresource: str) -> JsonObject:
    """Decode a webhook's patched object: apply defaults and drop unknown fields.

    Raises:
        ApiError: 400, a field has the wrong type.
    """
    part = resource.subresource(subresource)
    kind = resource.gvk if part is None else part.kind
    if kind == resource.gvk:
        return rules.defaulted(resource, rules.shape(resource)(patched)[0])
    return patched if schema_of(kind) is None else rules.shape_of(kind)(patched)[0]


class MutatingWebhooks(_Webhooks):
    """Calls mutating webhooks serially; each sees the changes of the previous ones."""

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        super().__init__(context, rbac, _MUTATING)

    async def mutate(self, attributes: Attributes) -> None:
        """Apply the webhooks' patches. On reinvocation, call only those with policy IfNeeded."""
        left, is_changed = dict(attributes.mutation_results), False
        for match in list(self._matching(request_of(self._context, attributes))):
            if attributes.is_reinvocation and not _needs_reinvocation(match, left, attributes):
                continue
            response = await self._timed_call(match, attributes)
            if response is not None and response.obj is not None and attributes.obj is not None:
                patched = _typed(response.obj, attributes.resource, attributes.subresource)
                is_changed = is_changed or not same(patched, attributes.obj)
                attributes.obj.clear()
                attributes.obj.update(patched)
            left[match.name] = copied(attributes.obj)
        if is_changed or attributes.mutation_results:
            attributes.mutation_results = left


def _needs_reinvocation(
    match: _Match, left: Mapping[str, JsonObject | None], attributes: Attributes
) -> bool:
    """Whether a webhook must be reinvoked because the object changed after its first call."""
    return (
        string_at(match.webhook, "reinvocationPolicy") == "IfNeeded"
        and match.name in left
        and not same(left[match.name], attributes.obj)
    )


class ValidatingWebhooks(_Webhooks):
    """Calls validating webhooks concurrently; any one of them can reject the request."""

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        super().__init__(context, rbac, _VALIDATING)

    async def validate(self, attributes: Attributes) -> None:
        """Raise the error of the first webhook that rejects the request."""
        match = self._matching(request_of(self._context, attributes))
        responses = await asyncio.gather(
            *(self._timed_call(webhook, attributes) for webhook in match), return_exceptions=True
        )
        for response in responses:
            if isinstance(response, BaseException):
                raise response

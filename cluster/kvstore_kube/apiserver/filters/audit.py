"""Logs an `audit.k8s.io/v1` Event for each stage of a request."""

import json
import logging
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address

from aiohttp import web

from kvstore_kube.apiserver.authorization.rbac import Action, action_of
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.responses import error_response
from kvstore_kube.apiserver.exchange import Exchange, Filter, Handler
from kvstore_kube.apiserver.filters.audit_policy import Policy, Rule, Stage
from kvstore_kube.apiserver.filters.facts import (
    WRITES,
    body_of,
    is_long_running,
    object_of,
    shown,
)
from kvstore_kube.apiserver.request import bodies
from kvstore_kube.apiserver.request.negotiation import PROTOBUF, YAML, content_type
from kvstore_kube.apiserver.request.offloading import computed
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.kube_api.errors import ApiError, internal
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    list_at,
    object_at,
    quoted,
    read_json,
    string_at,
)
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.times import micro_timestamp

logger = logging.getLogger(__name__)

_AGENT_CHARS_MAX = 1024
_STATUS_FIELDS = ("status", "message", "reason", "details")
_UNDECODED = frozenset({400, 401, 413, 415})
"""The codes of requests whose body may be malformed, or costly to decode."""
_STATUS_HEAD_BYTES = 128
Format = Callable[[JsonObject], bytes]


class Audit(Filter):
    """Writes the events of a request before its response, unless that is streamed."""

    def __init__(
        self,
        context: ServerContext,
        policy: Policy,
        write: Callable[[bytes], None],
        *,
        form: str = "json",
        is_strict: bool = False,
    ) -> None:
        """With `is_strict`, a request fails if its first event cannot be written."""
        self._context = context
        self._policy = policy
        self._write = write
        self._format = FORMATS[form]
        self._is_strict = is_strict
        self.events = 0
        self.errors = 0
        """The number of events that could not be written."""

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        """Serve a request and log it."""
        action = action_of(exchange.info)
        rule = self._policy.decide(exchange.authenticated, action)
        identifier = shown(exchange.http.headers.get("Audit-Id", "")) or self._context.uid()
        exchange.on_stream.append(lambda stream: stream.headers.update({"Audit-Id": identifier}))
        if rule.level == "None":
            response = await proceed(exchange)
        else:
            event = _event(exchange, action, rule, identifier, self._context.clock.unix())
            response = await self._logged(proceed, exchange, rule, event)
        if not response.prepared:
            response.headers["Audit-Id"] = identifier
        return response

    async def _logged(
        self, proceed: Handler, exchange: Exchange, rule: Rule, event: JsonObject
    ) -> web.StreamResponse:
        if exchange.authenticated is None:  # upstream logs this one stage
            response = await proceed(exchange)
            self._log(rule, "ResponseStarted", event | _outcome(response, rule))
            return response
        if not self._log(rule, "RequestReceived", event) and self._is_strict:
            return error_response(exchange.http, internal("failed to store audit event"))
        self._note_authorization(exchange, event)
        started: list[JsonObject] = []

        def start(response: web.StreamResponse) -> None:
            if is_long_running(exchange.info) and not started:
                started.append(_outcome(response, rule))
                self._log(rule, "ResponseStarted", event | started[0], exchange)

        exchange.on_stream.append(start)
        try:
            response = await proceed(exchange)
        except BaseException:  # the client has gone, or the server stops
            early = {"status": "Success", "message": "Connection closed early", "code": 200}
            last = started[0] if started else {"responseStatus": {"metadata": {}} | early}
            self._log(rule, "ResponseComplete", event | last, exchange)
            raise
        start(response)
        await self._note_request(exchange, rule, event, response.status)
        outcome = _outcome(response, rule, is_resource=exchange.info.is_resource)
        self._log(rule, "ResponseComplete", event | outcome, exchange)
        return response

    def _note_authorization(self, exchange: Exchange, event: JsonObject) -> None:
        user, rbac, action = exchange.user, self._context.rbac, action_of(exchange.info)
        if user is None:
            return
        if user is not exchange.authenticated:
            event["impersonatedUser"] = user.to_json()
        decision = "allow" if rbac.allows(user, action) else "forbid"
        exchange.annotations["authorization.k8s.io/decision"] = decision
        exchange.annotations["authorization.k8s.io/reason"] = rbac.reason(user, action)
        resource = self._context.resources.find(action.group, action.version, action.resource)
        if resource is not None and resource.deprecation and decision == "allow":
            exchange.annotations["k8s.io/deprecated"] = "true"

    async def _note_request(
        self, exchange: Exchange, rule: Rule, event: JsonObject, code: int
    ) -> None:
        """Add what the request's body says, if the server has accepted to read it."""
        info = exchange.info
        is_allowed = exchange.annotations.get("authorization.k8s.io/decision") == "allow"
        if info.verb not in WRITES or not is_allowed or is_long_running(info) or code in _UNDECODED:
            return
        sent = await self._sent(exchange)
        if info.verb in {"create", "update"}:
            reference = event["objectRef"]
            for name in ("namespace", "name", "uid", "resourceVersion"):
                if value := string_at(sent, "metadata", name):
                    reference.setdefault(name, value)
        if sent is not None and rule.level != "Metadata":
            is_trimmed = rule.omit_managed_fields and info.verb != "patch"
            event["requestObject"] = _without_managed_fields(sent) if is_trimmed else sent

    async def _sent(self, exchange: Exchange) -> JsonValue:
        """Return the body as JSON; None if there is none, or the handler has not read it."""
        http, info = exchange.http, exchange.info
        resource = self._context.resources.find(info.group, info.version, info.resource)
        if resource is None or not http.body_exists or http.can_read_body:
            return None
        media_type = content_type(http.headers.get("Content-Type", ""))
        with suppress(ApiError, ValueError, RecursionError, ConnectionError):  # it has an answer
            body = await http.read()
            size_bytes = await bodies.weigh(body, media_type)
            return await computed(size_bytes, lambda: _parsed(body, media_type, resource.gvk))
        return None

    def _log(
        self, rule: Rule, stage: Stage, event: JsonObject, exchange: Exchange | None = None
    ) -> bool:
        """Write an event unless its stage is omitted; return False if that fails."""
        if stage in rule.omit_stages:
            return True
        event = event | {
            "stage": stage,
            "stageTimestamp": micro_timestamp(self._context.clock.unix()),
        }
        if exchange is not None and exchange.annotations:
            event["annotations"] = exchange.annotations
        self.events += 1
        try:
            self._write(self._format(event) + b"\n")
        except OSError as error:
            self.errors += 1
            about = {"id": event["auditID"], "error": str(error)}
            logger.error("an audit event was not written", extra=about)  # noqa: TRY400  # no trace
            return False
        return True


def _parsed(body: bytes, media_type: str, kind: Kind) -> JsonValue:
    if media_type == PROTOBUF:
        return bodies.parse(body, PROTOBUF, kind).value
    if media_type.endswith("yaml"):
        return bodies.parse(body, YAML, kind).value
    return read_json(body)


def _event(
    exchange: Exchange, action: Action, rule: Rule, identifier: str, now: float
) -> JsonObject:
    """Return what all events of a request have in common."""
    http, user = exchange.http, exchange.authenticated
    agent = http.headers.get("User-Agent", "")
    if len(agent) > _AGENT_CHARS_MAX:
        agent = f"{agent[:_AGENT_CHARS_MAX]}...TRUNCATED"
    event: JsonObject = {
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "level": rule.level,
        "auditID": identifier,
        "stage": "",
        "requestURI": http.raw_path,
        "verb": action.verb,
        "user": user.to_json() if user else {},
        "sourceIPs": _source_addresses(http),
        "requestReceivedTimestamp": micro_timestamp(now),
    }
    reference = {
        "resource": action.resource,
        "namespace": action.namespace,
        "name": action.name,
        "apiGroup": action.group,
        "apiVersion": action.version,
        "subresource": action.subresource,
    }
    optional = {
        "userAgent": agent,
        "objectRef": {name: value for name, value in reference.items() if value},
    }
    return event | {name: value for name, value in optional.items() if value}


def _source_addresses(http: web.BaseRequest) -> list[str]:
    """Return the addresses that proxies claim, and last the one that is certain."""
    claimed = [
        *http.headers.get("X-Forwarded-For", "").split(","),
        http.headers.get("X-Real-Ip", ""),
    ]
    found = []
    for text in filter(None, claimed):
        with suppress(ValueError):
            found.append(str(ip_address(text.strip())))
    found = list(dict.fromkeys(found))
    return found if not http.remote or found[-1:] == [http.remote] else [*found, http.remote]


def _outcome(response: web.StreamResponse, rule: Rule, *, is_resource: bool = False) -> JsonObject:
    """Return `responseStatus`, and for a resource or an error `responseObject`."""
    is_error = response.status >= HTTPStatus.BAD_REQUEST
    is_logged = rule.level == "RequestResponse" and (is_resource or is_error)
    is_status = b'"Status"' in body_of(response)[:_STATUS_HEAD_BYTES]
    sent = object_of(response) if is_logged or is_status or is_error else {}
    status: JsonObject = {"metadata": {}}
    if sent.get("kind") == "Status":
        status |= {name: sent[name] for name in _STATUS_FIELDS if name in sent}
    outcome: JsonObject = {"responseStatus": status | {"code": int(response.status)}}
    if is_logged and sent:
        outcome["responseObject"] = (
            _without_managed_fields(sent) if rule.omit_managed_fields else sent
        )
    return outcome


def _without_managed_fields(value: JsonValue) -> JsonValue:
    """Remove them in place: from an object, or from the objects of a list or table."""
    rows = [object_at(row, "object") for row in list_at(value, "rows")]
    for obj in (value, *list_at(value, "items"), *rows):
        object_at(obj, "metadata").pop("managedFields", None)
    return value


def _legacy(event: JsonObject) -> bytes:
    def groups(user: str, absent: str) -> str:
        return ",".join(map(quoted, list_at(event, user, "groups"))) or absent

    fields = {
        "id": event["auditID"],
        "stage": event["stage"],
        "ip": next(iter(event["sourceIPs"]), "<unknown>"),
        "method": event["verb"],
        "user": string_at(event, "user", "username") or "<none>",
        "groups": groups("user", "<none>"),
        "as": string_at(event, "impersonatedUser", "username") or "<self>",
        "asgroups": groups("impersonatedUser", "<lookup>"),
        "user-agent": string_at(event, "userAgent"),
        "namespace": string_at(event, "objectRef", "namespace") or "<none>",
        "uri": event["requestURI"],
        "response": str(object_at(event, "responseStatus").get("code", "<deferred>")),
    }
    line = " ".join(f"{name}={quoted(value)}" for name, value in fields.items())
    return f"{event['requestReceivedTimestamp']} AUDIT: {line}".encode(errors="replace")


def _json(event: JsonObject) -> bytes:
    try:
        return encode(event)
    except UnicodeError:  # a header that is not UTF-8 must not keep a request out of the log
        return json.dumps(event, separators=(",", ":")).encode()


FORMATS: dict[str, Format] = {"json": _json, "legacy": _legacy}

"""Sends steps to one server, and removes from its responses what differs between any two servers.

An outcome has the `code` and any `warnings`. That of a success also has the `object`; that of a
failure has the `reason`, the `causes` (field and type) and the `message`.
"""

import http.client
import json
import re
import time
from typing import Any

from tests.conformance.kube_differential.steps import INSTALLED_GROUP, Outcome, Step, edited
from tests.support.kube.real_apiserver import unverified

BLOCKED = -1
"""The code of a step that was not sent, because the server had refused to store its object."""
NO_RESPONSE = 0
TIMEOUT_S = 60.0
WAIT_S = 20.0
_MESSAGE_CHARACTERS_MAX = 1000
_MASKS = (
    # Generated requests have times up to 2020, and UUIDs of version 1.
    (re.compile(r"20(?!20)[2-9]\d-\d\d-\d\dT[\d:.]+Z"), "TIME"),
    (re.compile(r"-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}"), "-UID"),
    (re.compile(r"[0-9a-f]{8}-UID"), "UID"),
    (re.compile(r"kube-api-access-\w{5}"), "kube-api-access-xxxxx"),
    (re.compile(r"enerated-[b-z2-9]{5}\b"), "enerated-xxxxx"),
    (re.compile(r'"token": ?"eyJ[^"]*"'), '"token":"JWT"'),
    (re.compile(r"0x[0-9a-f]{8,}"), "0xPOINTER"),
)


class Client:
    """One kept-alive connection to a server on loopback, and the object that it stored last."""

    def __init__(self, port: int) -> None:
        self._connection = http.client.HTTPSConnection(
            "127.0.0.1", port, context=unverified(), timeout=TIMEOUT_S
        )
        self._stored: Any = None

    def close(self) -> None:
        self._connection.close()

    def get(self, path: str) -> Any:
        """Return a document as it is, once the server has it."""
        code, text, _ = self._repeated(Step(path, "GET", path, until="ok"))
        assert code == http.client.OK, (path, text)
        return json.loads(text)

    def run(self, step: Step) -> Outcome:
        """Send a step, and return its outcome."""
        if step.needs_stored and self._stored is None:
            return {"code": BLOCKED}
        code, text, warnings = self._repeated(step)
        outcome: Outcome = {"code": code}
        if warnings:
            outcome["warnings"] = sorted(map(_masked, warnings))
        if step.stores and succeeded(outcome):
            self._stored = json.loads(text)
        elif step.stores and not step.needs_stored:
            self._stored = None
        payload = _parsed(_masked(text))
        if not succeeded(outcome):
            return outcome | _failure(payload)
        return outcome if step.code_only else outcome | {"object": _normalized(payload, step)}

    def _repeated(self, step: Step) -> tuple[int, str, list[str]]:
        deadline = time.monotonic() + WAIT_S
        while True:
            code, text, warnings = self._send(step)
            if _is_awaited(step.until, code, text) or time.monotonic() > deadline:
                return code, text, warnings
            time.sleep(0.05)

    def _send(self, step: Step) -> tuple[int, str, list[str]]:
        body = step.body if step.edits is None else edited(self._stored, step.edits)
        headers = {"Accept": step.accept, "User-Agent": "differential"}
        if step.token:
            headers["Authorization"] = f"Bearer {step.token}"
        if body is not None:
            headers["Content-Type"] = step.content_type
            # Without spaces, as Go sends it: kube-apiserver compares raw fields by their bytes.
            body = json.dumps(body, separators=(",", ":")).encode()
        try:
            self._connection.request(step.method, step.path, body, headers)
            response = self._connection.getresponse()
            if step.code_only and response.status == http.client.OK:
                response.close()
                self._connection.close()
                return response.status, "", []
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            return NO_RESPONSE, repr(error), []
        return response.status, text, response.headers.get_all("Warning") or []


def succeeded(outcome: Outcome) -> bool:
    return bool(http.client.OK <= outcome["code"] < http.client.MULTIPLE_CHOICES)


def _is_awaited(until: str, code: int, text: str) -> bool:
    if not until or code != http.client.OK:
        return not until
    conditions = json.loads(text).get("status", {}).get("conditions") or ()
    return until in (
        "ok",
        *(f"{condition['type']}={condition['status']}" for condition in conditions),
    )


def _masked(text: str) -> str:
    for pattern, mask in _MASKS:
        text = pattern.sub(mask, text)
    return text


def _parsed(text: str) -> Any:
    return json.loads(text) if text.startswith("{") else text


def _failure(payload: Any) -> Outcome:
    if not isinstance(payload, dict):
        return {"message": payload[:_MESSAGE_CHARACTERS_MAX]}
    causes = (payload.get("details") or {}).get("causes") or ()
    return {
        "reason": payload.get("reason", ""),
        # A set, because kube-apiserver runs some checks twice, and some in the order of a Go map.
        "causes": sorted(
            {f"{cause.get('field', '')} {cause.get('reason', '')}" for cause in causes}
        ),
        "message": payload.get("message", "")[:_MESSAGE_CHARACTERS_MAX],
    }


def _normalized(obj: Any, step: Step) -> Any:
    if not isinstance(obj, dict):
        return obj
    for item in (obj, *(obj.get("items") or ())):
        metadata = item.get("metadata") or {}
        if metadata.get("resourceVersion"):
            metadata["resourceVersion"] = "VERSION"
        # The server orders the entries by their times, in seconds.
        (metadata.get("managedFields") or []).sort(
            key=lambda entry: [entry.get(k, "") for k in ("manager", "operation", "subresource")]
        )
        if "/services" in step.path and isinstance(item.get("spec"), dict):
            _mask_allocations(item["spec"], json.dumps([step.body, step.edits]))
            if metadata["name"] == "kubernetes":
                item["spec"]["ports"][0]["targetPort"] = "ALLOCATED"
    if obj.get("kind") == "SelfSubjectRulesReview":  # in the order of a Go map
        for rules in ("resourceRules", "nonResourceRules"):
            (obj["status"].get(rules) or []).sort(key=lambda rule: sorted(rule.items()))
    obj.pop("serverAddressByClientCIDRs", None)
    _sort_custom_resources(obj)
    return obj


def _sort_custom_resources(discovery: dict[str, Any]) -> None:
    """Sort the CRDs of a group, which kube-apiserver lists in the order of a Go map."""
    if discovery.get("groupVersion", "").startswith(INSTALLED_GROUP):
        discovery["resources"].sort(key=lambda resource: resource["name"].partition("/")[0])
    for group in discovery["items"] if discovery.get("kind") == "APIGroupDiscoveryList" else ():
        for version in group["versions"] if INSTALLED_GROUP in group["metadata"].values() else ():
            version["resources"].sort(key=lambda resource: resource["resource"])


def _mask_allocations(spec: dict[str, Any], requested: str) -> None:
    """Mask the addresses and ports of a Service that the request did not name."""

    def address(value: str) -> str:
        return value if value in ("", "None") or f'"{value}"' in requested else "ALLOCATED"

    if "clusterIP" in spec:
        spec["clusterIP"] = address(spec["clusterIP"])
    if spec.get("clusterIPs"):
        spec["clusterIPs"] = [address(ip) for ip in spec["clusterIPs"]]
    ports = [
        (spec, "healthCheckNodePort"),
        *((port, "nodePort") for port in spec.get("ports") or ()),
    ]
    for owner, key in ports:
        # A dry run of kube-apiserver allocates ports from 1.
        if owner.get(key) and not (owner[key] >= 30000 and str(owner[key]) in requested):
            owner[key] = "ALLOCATED"

"""Kubernetes' conformance specs as recorded requests, with a real kube-apiserver's responses.

`tests/interop/scripts/kube_specs.sh` records them. A spec is a list of steps. On replay,
server-assigned values (names, UIDs, versions, addresses, ports, tokens) are mapped to ours.
"""

import gzip
import http.client
import json
import re
import time
from collections.abc import Container, Iterator, Sequence
from http import HTTPStatus
from operator import itemgetter
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from tests.support.kube.answers import differences, masked
from tests.support.kube.recording import of_clients

RECORDING = Path(__file__).parents[2] / "conformance" / "recorded" / "kube_specs_1_33.json.gz"
NODES = ("n1", "n2")
"""The nodes that the specs expect in a cluster."""
OF_EACH_SERVER = {
    "GET leases .answer.items[0].spec.holderIdentity": "the process",
    "GET services .answer.items[0].spec.ports[0].targetPort": "the port where it listens",
    "GET services .answer.spec.ports[0].targetPort": "as above",
}
"""Fields that differ between any two servers, by method, resource and field path."""
CLIENT = "e2e.test/v1.33 (linux/amd64) kubernetes"
"""The User-Agent, whose first word becomes the field manager."""
_MADE_LATE = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations/global-default"
"""An object that the specs use, and that a server creates shortly after startup."""
_WAIT_S = 10.0
"""How long to retry until a response matches the recording; the specs poll, too."""
_PAUSE_S = 0.02
_CHOSEN = ("uid", "clusterIP", "continue", "token", "nodePort", "healthCheckNodePort")
"""Server-assigned fields whose values clients send back."""
_UNLIKE = frozenset({"storageVersionHash", "expirationTimestamp", "deletionTimestamp", *_CHOSEN})
"""Fields that differ between any two servers."""
_WORD = re.compile(r"%[0-9A-F]{2}|[\w.-]+")
_CHANGING = ("resourceVersion", "lastPhaseTransitionTime", "lastTransitionTime")
"""Like `_CHOSEN`, but with a new value after each change."""
_REPEATED = re.compile(rf"""(({"|".join(_CHANGING)})(?:"\s*:\s*"|=))([\w:-]+)""")
_REQUEST_LINE = re.compile(r"(\w+) /apis?/(?:[\w.-]+/)?v\w+/(?:namespaces/[^/]+/)?(\w+)")
"""Method and resource of a request."""
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


class Step(TypedDict):
    """A request and a real server's response."""

    do: str
    headers: NotRequired[dict[str, str]]
    body: NotRequired[str]
    code: int
    warnings: NotRequired[list[str]]
    answer: Any
    """The response body: decoded JSON, or else text."""


Specs = dict[str, list[Step]]
"""The steps of each spec, by its name."""


def read() -> Specs:
    """Return the recorded specs."""
    specs: Specs = json.loads(gzip.decompress(RECORDING.read_bytes()))
    return specs


def write(specs: Specs) -> None:
    """Write the recorded specs."""
    text = json.dumps(specs, separators=(",", ":"))
    RECORDING.write_bytes(gzip.compress(text.encode(), 9, mtime=0))


class Replay:
    """Replays specs against one server, as an administrator unless a step has other credentials."""

    def __init__(self, connection: http.client.HTTPConnection, token: str) -> None:
        self._connection = connection
        self._headers = {"Authorization": f"Bearer {token}", "User-Agent": CLIENT}
        self._changing: dict[str, dict[str, str]] = {name: {} for name in _CHANGING}
        self._words: dict[str, str] = {}

    def prepare(self) -> None:
        """Wait until the server has finished bootstrapping, then create the nodes."""
        deadline = time.monotonic() + _WAIT_S
        while self._send({"do": f"GET {_MADE_LATE}"})[0] != HTTPStatus.OK:
            assert time.monotonic() < deadline, _MADE_LATE
            time.sleep(_PAUSE_S)
        capacity = {"cpu": "4", "memory": "8Gi", "pods": "110"}
        status = {
            "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": "10.1.1.1"}],
            "allocatable": capacity,
            "capacity": capacity,
        }
        for name in NODES:
            metadata = {"name": name, "labels": {"kubernetes.io/os": "linux"}}
            body = json.dumps({"metadata": metadata, "status": status})
            code, _, result = self._send({"do": "POST /api/v1/nodes", "body": body})
            assert code == HTTPStatus.CREATED, result

    def differences(self, steps: Sequence[Step], known: Container[str] = ()) -> Iterator[str]:
        """Yield a line for each response field that differs from the recording.

        `known` lists the differences to ignore, by method, resource and field path.
        """
        deadline = time.monotonic() + _WAIT_S
        for step in steps:
            found = self._differences(step, known)
            while found and time.monotonic() < deadline and self._may_retry(step):
                time.sleep(_PAUSE_S)
                found = self._differences(step, known)
            yield from found
            if step["do"] == "POST /api/v1/namespaces" and not found:
                self.make_account(step["answer"]["metadata"]["name"])

    def make_account(self, namespace: str) -> None:
        """Create a namespace's default service account, as a controller would."""
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        body = json.dumps({"metadata": {"name": "default"}})
        code, _, result = self._send({"do": f"POST {path}", "body": body})
        assert code in (HTTPStatus.CREATED, HTTPStatus.CONFLICT), result

    def _may_retry(self, step: Step) -> bool:
        """Whether a retry may yet match the recording. Deletes an object that was wrongly admitted.

        A new admission policy takes a moment to become effective.
        """
        method, _, path = step["do"].partition(" ")
        if method == "POST" and step["code"] in (
            HTTPStatus.FORBIDDEN,
            HTTPStatus.UNPROCESSABLE_ENTITY,
        ):
            name = json.loads(step["body"])["metadata"].get("name")
            return self._send({"do": f"DELETE {path}/{name}"})[0] == HTTPStatus.OK
        return method == "GET"

    def _differences(self, step: Step, known: Container[str]) -> list[str]:
        code, warnings, result = self._send(step)
        in_order = self._in_order(step["answer"])
        self._learn(in_order, result)
        recorded = json.loads(self._ours(json.dumps(in_order)))
        expected = {"code": step["code"], "warnings": step.get("warnings", [])}
        got = {"code": code, "warnings": warnings}
        lines = differences(
            expected | {"answer": _normalized(recorded)}, got | {"answer": _normalized(result)}
        )
        matched = _REQUEST_LINE.match(step["do"])
        what = " ".join(matched.groups()) if matched else ""
        return [
            f"{step['do']}{line}"
            for line in lines
            if f"{what} {line.partition(': expected')[0]}" not in known
        ]

    def _send(self, step: Any) -> tuple[int, list[str], Any]:
        method, _, path = self._ours(step["do"]).partition(" ")
        headers = {name: self._ours(value) for name, value in step.get("headers", {}).items()}
        headers = self._headers | {"Content-Type": "application/json"} | headers
        body = self._ours(step.get("body", ""))
        self._connection.request(method, path, body.encode() or None, headers)
        response = self._connection.getresponse()
        text = response.read().decode()
        warnings = response.headers.get_all("Warning", [])
        return response.status, warnings, value_of(text)

    def _in_order(self, result: Any) -> Any:
        """Sort a recorded list by the names that its items have on our server."""
        if not isinstance(result, dict) or "resourceVersion" not in result.get("metadata", {}):
            return result
        if not isinstance(result.get("items"), list):
            return result

        def place(item: dict[str, Any]) -> tuple[str, str]:
            metadata = item["metadata"]
            name = metadata.get("name", "")
            return metadata.get("namespace", ""), self._words.get(name, name)

        return result | {"items": sorted(result["items"], key=place)}

    def _learn(self, theirs: Any, ours: Any) -> None:
        """Record how the recording's names, UIDs and versions map to ours."""
        if isinstance(theirs, dict) and isinstance(ours, dict):
            if "generateName" in theirs and "generateName" in ours:
                self._words[theirs["name"]] = ours["name"]
            for key in theirs.keys() & ours.keys():
                if key in _CHANGING and theirs[key]:
                    self._changing[key][theirs[key]] = ours[key]
                elif key in _CHOSEN and theirs[key]:
                    self._words[str(theirs[key])] = str(ours[key])
                else:
                    self._learn(theirs[key], ours[key])
        elif isinstance(theirs, list) and isinstance(ours, list):
            for one, other in zip(theirs, ours, strict=False):
                self._learn(one, other)

    def _ours(self, text: str) -> str:
        """Replace the server-assigned values in recorded text with ours."""
        text = _WORD.sub(lambda found: self._words.get(found[0], found[0]), text)
        return _REPEATED.sub(
            lambda found: found[1] + self._changing[found[2]].get(found[3], found[3]), text
        )


def value_of(text: str) -> Any:
    """Decode a response body as JSON, or else return the text."""
    try:
        return json.loads(text)
    except ValueError:
        return text


def _normalized(value: Any) -> Any:
    """Return a response without the parts that differ between any two servers."""
    if isinstance(value, dict):
        kept = {name: child for name, child in value.items() if name not in _UNLIKE}
        shown = {name: _normalized(child) for name, child in masked(kept).items()}
        if managed := shown.get("managedFields"):
            shown["managedFields"] = of_clients(managed)
        if shown.get("kind") == "APIResourceList":  # custom resources are listed in any order
            shown["resources"] = sorted(shown["resources"], key=itemgetter("name"))
        return shown
    if isinstance(value, list):
        return [_normalized(item) for item in value]
    if isinstance(value, str):
        head, errors, details = _TIME.sub("TIME", value).partition("errors:\n")
        return head + errors + "\n".join(sorted(details.split("\n")))  # Go lists them in any order
    return value

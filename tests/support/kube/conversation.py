"""A sequence of dependent requests for any kube-apiserver; see `conversation.yaml`."""

import http.client
import json
import re
import time
from collections.abc import Iterator
from pathlib import Path
from string import Template
from typing import Any

import yaml

from tests.support.kube.answers import OBJECTS, masked

STEPS = OBJECTS.with_name("conversation.yaml")
ADMIN = "secret"
TOKENS = f"{ADMIN},admin,1,system:masters\nbob,bob,2,staff\n"
"""The static token file that the server is started with."""
ISSUER = "https://kubernetes.default.svc"
WAIT_S = 20.0
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
_GO_DIFFERENCE = re.compile("\n[ \N{NO-BREAK SPACE}]{2}")
"""Marks the start of a Go diff in a message; the diff's text is not deterministic."""


def conversation(connection: http.client.HTTPConnection) -> Iterator[tuple[str, Any]]:
    """Run the steps, and yield the server's response to each step that has a `what`."""
    kept: dict[str, str] = {}
    for step in yaml.safe_load(STEPS.read_text()):
        deadline = time.monotonic() + WAIT_S
        code, payload = _send(connection, step, kept)
        while "until" in step and not _at(payload, step["until"]):
            assert time.monotonic() < deadline, f"not in time: {step['what']}"
            time.sleep(0.05)
            code, payload = _send(connection, step, kept)
        for name, path in step.get("keep", {}).items():
            kept[name] = _at(payload, path)
        if "what" in step:
            yield step["what"], _shown({"code": code, "body": payload}, kept)
        else:
            assert code < http.client.BAD_REQUEST or code == step.get("or"), payload


def _send(
    connection: http.client.HTTPConnection, step: dict[str, Any], kept: dict[str, str]
) -> tuple[int, Any]:
    method, _, path = Template(step["do"]).substitute(kept).partition(" ")
    body = Template(json.dumps(step["body"])).substitute(kept) if "body" in step else None
    if "bytes" in step:
        body = json.dumps({"metadata": {"name": "a"}, "data": {"a": "x" * step["bytes"]}})
    kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
    headers = {"Content-Type": f"application/{kind}"} | step.get("headers", {})
    if token := Template(step.get("as", ADMIN)).substitute(kept):
        headers["Authorization"] = f"Bearer {token}"
    connection.request(method, path, body, headers)
    response = connection.getresponse()
    text = response.read()
    if response.headers.get_content_type() != "application/json":
        return response.status, text.decode()
    return response.status, json.loads(text)


def _at(value: Any, path: str) -> Any:
    for name in path.split("."):
        value = value.get(name, {})
    return value


def _shown(result: Any, kept: dict[str, str]) -> Any:
    """Return a response without the parts that differ between servers or runs."""
    if isinstance(result, dict):
        named = {name: value for name, value in masked(result).items() if name != "managedFields"}
        return {name: _shown(value, kept) for name, value in named.items()}
    if isinstance(result, list):
        return [_shown(item, kept) for item in result]
    if isinstance(result, str):
        for name, value in kept.items():
            result = result.replace(value, f"${name}")
        return _GO_DIFFERENCE.split(_TIME.sub("TIME", result))[0]
    return result


def write_tokens(directory: Path) -> Path:
    """Write the token file to a directory, and return its path."""
    file = directory / "tokens.csv"
    file.write_text(TOKENS)
    return file

"""The web UI decodes the protobuf objects that kube-apiserver stores, as our Python codec does."""

import base64
import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from playwright._impl._driver import compute_driver_executable

from kvstore_kube.kube_api.protobuf import Envelope, encode, sealed
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import schema_of
from tools.generate_page_kinds import FILE, text

SCRIPT = """
import { readFileSync } from "node:fs";
const { learn, objectOf } = await import(process.argv[1] + "/kubernetes.js");
const { inFormat } = await import(process.argv[1] + "/formats.js");
learn(JSON.parse(readFileSync(process.argv[1] + "/kubernetes.json")));
for (const line of readFileSync(0, "utf8").split("\\n").filter(Boolean)) {
  const value = atob(line);
  const found = objectOf(value);
  console.log(JSON.stringify([found, found && inFormat(value, "yaml")]));
}
"""
META = {"name": "shop", "uid": "1", "creationTimestamp": "2026-01-31T14:30:00Z"}
OWNERS = [{"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "2", "controller": False}]
PROBE = {"httpGet": {"path": "/", "port": "http"}, "periodSeconds": 5}
CONTAINER = {
    "name": "web",
    "image": "shop:1",
    "args": ["<script>", "ü"],
    "ports": [{"containerPort": 80}],
    "livenessProbe": PROBE,
    "resources": {"limits": {"cpu": "500m", "memory": "1Gi"}},
}
OBJECTS = [
    (Kind("", "v1", "Secret"), {"metadata": META, "data": {"key": "AP8="}, "type": "Opaque"}),
    (
        Kind("", "v1", "Pod"),
        {
            "metadata": {**META, "labels": {"a/b": "c", "d": ""}, "ownerReferences": OWNERS},
            "spec": {
                "containers": [CONTAINER],
                "terminationGracePeriodSeconds": 0,
                "volumes": [{"name": "v", "configMap": {"name": "c", "defaultMode": 420}}],
            },
            "status": {"phase": "Running"},
        },
    ),
    (
        Kind("", "v1", "Service"),
        {"metadata": META, "spec": {"ports": [{"port": 80, "targetPort": 8080}]}, "status": {}},
    ),
]


def pruned(value: Any) -> Any:
    """Return `value` without the empty structs that Go writes."""
    if isinstance(value, dict):
        return {
            key: found for key, child in value.items() if (found := pruned(child)) not in ({}, None)
        }
    return [pruned(item) for item in value] if isinstance(value, list) else value


def shown(values: list[bytes]) -> list[list[str]]:
    node, _ = compute_driver_executable()
    lines = "\n".join(base64.b64encode(value).decode() for value in values)
    done = subprocess.run(
        [node, "--no-warnings", "--input-type=module", "-e", SCRIPT, str(FILE.parent)],
        input=lines, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def stored(kind: Kind, content: dict[str, Any]) -> bytes:
    schema = schema_of(kind)
    assert schema is not None
    return sealed(Envelope(kind.api_version, kind.kind, encode(content, schema)))


@pytest.mark.parametrize(("kind", "content"), OBJECTS, ids=lambda value: getattr(value, "kind", ""))
def test_a_stored_object_is_shown_as_it_was_written(kind: Kind, content: dict[str, Any]) -> None:
    ((found, yaml),) = shown([stored(kind, content)])
    expected = {"apiVersion": kind.api_version, "kind": kind.kind, **content}
    assert pruned(json.loads(found)) == pruned(expected)
    assert yaml.startswith(f"apiVersion: {kind.api_version}\nkind: {kind.kind}\nmetadata:\n")


def test_truncated_or_unknown_objects_are_shown_as_bytes() -> None:
    value = stored(*OBJECTS[0])
    unknown = value.replace(b"Secret", b"Sacred")
    assert shown([value[:-9], unknown, b"k8s\0", b"k8s\0\xff\xff"]) == [[None, None]] * 4


def test_the_generated_field_table_is_up_to_date() -> None:
    assert Path(FILE).read_text() == text(), "run tools/generate_page_kinds.py"

"""Every kind that we serve round-trips Kubernetes' own JSON and protobuf test fixtures."""

import json
import os
from pathlib import Path

import pytest

from kvstore_kube.kube_api import protobuf, release
from kvstore_kube.kube_api.catalogue import served
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import definition

TESTDATA = os.environ.get("KVSTORE_KUBERNETES_TESTDATA", "")
"""A colon-separated list of directories."""
RELEASE = release.Release(int(os.environ.get("KVSTORE_KUBERNETES_MINOR", release.DEFAULT.minor)))
WITHOUT = {"APIService"}
"""Kinds whose Go module has no such fixtures."""

pytestmark = pytest.mark.skipif(not TESTDATA, reason="run by tests/interop/scripts/kube_wire.sh")


@release.serve(RELEASE)
def resources() -> list[Resource]:
    return [resource for resource in served() if resource.kind not in WITHOUT]


@pytest.mark.parametrize(
    "resource", resources(), ids=lambda resource: f"{resource.api_version}.{resource.kind}"
)
@release.serve(RELEASE)
def test_a_kind_is_read_and_written_as_go_does(resource: Resource) -> None:
    name = f"{resource.group or 'core'}.{resource.version}.{resource.kind}"
    places = [Path(place) for place in TESTDATA.split(":")]
    found = next(place for place in places if (place / f"{name}.pb").exists())
    expected = json.loads((found / f"{name}.json").read_text())
    body = (found / f"{name}.pb").read_bytes()
    schema = definition(resource.definition)

    assert decoded(expected, schema, resource.gvk) == (expected, [])
    envelope = protobuf.opened(body)
    assert decoded(protobuf.decode(envelope.raw, schema), schema, resource.gvk)[0] == expected
    sealed = protobuf.Envelope(
        resource.api_version, resource.kind, protobuf.encode(expected, schema)
    )
    assert protobuf.sealed(sealed) == body

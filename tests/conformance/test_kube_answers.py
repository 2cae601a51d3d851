"""Defaulting and validation of every kind, compared with a real kube-apiserver.

Its responses were recorded; `tests/interop/scripts/kube_answers.sh` verifies the recording.
Each remaining difference is listed here with its reason.
"""

import fnmatch
import gzip
import http.client
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from tests.support.kube.answers import differences, responses
from tests.support.kube.process import kube_cluster

pytestmark = pytest.mark.slow

RECORDING = Path(__file__).parent / "recorded" / "kube_answers_1_33.json.gz"
DIFFERENCES = {
    "*: without *.0": "upstream has null for an empty list, printed as empty",
    "*: without *Labels.a": "the same for a map",
    "*: without *labels.a": "the same for a map",
    "CustomResourceDefinition *: *spec.versions*": "upstream prints Go structs, or duplicates",
    "CustomResourceDefinition *: without spec": "as above",
    "*trategy.type = [*]Not Valid![*]": "upstream prints Go structs, with pointers",
    "Job job: metadata.name = [*]Not Valid![*]": "errors in derived labels are reported once",
    "PersistentVolume *: without spec.capacity.storage": "an empty map in a message",
    "Service *: *nodePort*": "our dry run checks node ports, but allocates none",
}


def test_objects_and_errors_match_a_real_server(actual: dict[str, Any]) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    assert actual.keys() == recorded.keys()
    differing = {
        name: "\n  ".join(
            [
                name,
                *differences(
                    _without_managed_fields(recorded[name]), _without_managed_fields(actual[name])
                ),
            ]
        )
        for name in recorded
        if _without_managed_fields(recorded[name]) != _without_managed_fields(actual[name])
    }
    known = {pattern: set(fnmatch.filter(differing, _glob(pattern))) for pattern in DIFFERENCES}
    unknown = differing.keys() - set().union(*known.values())
    assert not unknown, "\n".join(differing[name] for name in sorted(unknown))
    assert not [pattern for pattern, found in known.items() if not found], "these are gone"


def test_managed_fields_of_a_new_object_match_a_real_server(
    actual: dict[str, Any],
) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    whole = [name for name in recorded if ":" not in name]
    differing = [name for name in whole if _managers(recorded[name]) != _managers(actual[name])]
    assert not differing


@pytest.fixture(scope="module")
def actual(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """Our server's responses, by case name."""
    with kube_cluster(tmp_path_factory.mktemp("kube"), "--emulated-version=1.33") as kube:
        connection = http.client.HTTPConnection(urlsplit(kube.url).netloc)
        with closing(connection):
            yield {case.name: response for case, response in responses(connection, {})}


def _glob(pattern: str) -> str:
    """Let `[*]` stand for a quotation mark."""
    return pattern.replace("[*]", '"')


def _without_managed_fields(response: Any) -> Any:
    """Return a response without managedFields, which are tested separately."""
    if "metadata" not in response:
        return response
    metadata = {k: v for k, v in response["metadata"].items() if k != "managedFields"}
    return response | {"metadata": metadata}


def _managers(response: Any) -> Any:
    return response["metadata"].get("managedFields")

"""Defaulting and validation of every kind, compared with a real kube-apiserver.

Its responses were recorded; `tools/interop/kube_answers.sh` checks them against a live one. Each
remaining difference is listed here with its reason.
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

from tests.support.kube_answers import answers, differences
from tests.support.kube_process import kube_cluster

pytestmark = pytest.mark.slow

RECORDING = Path(__file__).parent / "recorded" / "kube_answers_1_33.json.gz"
DIFFERENCES = {
    "*.image = [*]Not Valid![*]": "an image whose name cannot be read is not pulled `Always` there",
    "*: without *.0": "a list that was emptied is null there, and printed as empty in messages",
    "*: without *Labels.a": "so is a map",
    "*: without *labels.a": "so is a map",
    "CustomResourceDefinition *: *spec.versions*": "messages show Go's structs, or say it twice",
    "CustomResourceDefinition *: without spec": "as above",
    "Endpoints *: *subsets.0.addresses.0.ip*": "says it twice",
    "*trategy.type = [*]Not Valid![*]": "messages show Go's structs, pointers included",
    "Job job: metadata.name = [*]Not Valid![*]": "the labels that follow from it are told of once",
    "LimitRange *: *metadata*": "one without a name is given a UID for a name there",
    "PersistentVolume *: without spec.capacity.storage": "an empty map in a message",
    "Service *: *nodePort*": "a dry run looks at node ports here, and takes none",
    "Service *: without spec.healthCheckNodePort": "as above",
    "Service headless: spec.clusterIP = [*]Not Valid![*]": "says also that ports are missing",
    "Validating*Policy *: *.expression = [*]Not Valid![*]": "the parser lists what it expected",
    "ValidatingWebhook*: *clientConfig.service.name*": "name and namespace are mixed up there",
}


def test_objects_and_errors_match_a_real_server(answered: dict[str, Any]) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    assert answered.keys() == recorded.keys()
    differing = {
        name: "\n  ".join([name, *differences(_plain(recorded[name]), _plain(answered[name]))])
        for name in recorded
        if _plain(recorded[name]) != _plain(answered[name])
    }
    known = {pattern: set(fnmatch.filter(differing, _glob(pattern))) for pattern in DIFFERENCES}
    unknown = differing.keys() - set().union(*known.values())
    assert not unknown, "\n".join(differing[name] for name in sorted(unknown))
    assert not [pattern for pattern, found in known.items() if not found], "these are gone"


def test_managed_fields_of_a_new_object_match_a_real_server(
    answered: dict[str, Any],
) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    whole = [name for name in recorded if ":" not in name]
    differing = [name for name in whole if _managers(recorded[name]) != _managers(answered[name])]
    assert not differing


@pytest.fixture(scope="module")
def answered(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """Our server's responses, by case name."""
    with kube_cluster(tmp_path_factory.mktemp("kube")) as kube:
        connection = http.client.HTTPConnection(urlsplit(kube.url).netloc)
        with closing(connection):
            yield {case.name: answer for case, answer in answers(connection, {})}


def _glob(pattern: str) -> str:
    """Let `[*]` stand for a quotation mark."""
    return pattern.replace("[*]", '"')


def _plain(answer: Any) -> Any:
    """Return a response without managedFields, which are tested separately."""
    if "metadata" not in answer:
        return answer
    metadata = {k: v for k, v in answer["metadata"].items() if k != "managedFields"}
    return answer | {"metadata": metadata}


def _managers(answer: Any) -> Any:
    return answer["metadata"].get("managedFields")

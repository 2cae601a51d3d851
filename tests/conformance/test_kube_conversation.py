"""Authentication, authorization, eviction, pagination and pod updates match kube-apiserver.

Its responses were recorded; `tests/interop/scripts/kube_answers.sh` checks them against a live one.
"""

import gzip
import http.client
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from kvstore_kube.testing import KubeCluster
from tests.support.kube.answers import differences
from tests.support.kube.conversation import ISSUER, conversation, write_tokens
from tests.support.kube.real_apiserver import unverified

pytestmark = pytest.mark.slow

RECORDING = Path(__file__).parent / "recorded" / "kube_conversation_1_33.json.gz"
DIFFERENCES = {
    "a group of nobody": "upstream responds in text/plain",
    "a group without being allowed": "as above",
    "a token for others": "upstream returns the reasons as a list",
}


@pytest.fixture(scope="module")
def actual(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """Our server's responses, by step description."""
    tokens = write_tokens(tmp_path_factory.mktemp("tokens"))
    flags = [f"--token-auth-file={tokens}", f"--service-account-issuer={ISSUER}"]
    with KubeCluster(version="1.33", flags=flags) as cluster:
        address = urlsplit(cluster.url).netloc
        connection = http.client.HTTPSConnection(address, context=unverified())
        with closing(connection):
            yield dict(conversation(connection))


def test_every_response_matches_a_real_server(actual: dict[str, Any]) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    differing = {
        what: "\n  ".join([what, *differences(recorded[what], actual.get(what))])
        for what in recorded
        if recorded[what] != actual.get(what)
    }
    unknown = differing.keys() - DIFFERENCES.keys()
    assert not unknown, "\n".join(differing[what] for what in differing if what in unknown)
    assert differing.keys() == DIFFERENCES.keys(), "some are gone"
    codes = {what: response["code"] for what, response in actual.items() if what in DIFFERENCES}
    assert codes == {what: recorded[what]["code"] for what in DIFFERENCES}

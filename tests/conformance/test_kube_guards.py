"""Authorization matches a real kube-apiserver for every combination in `guards.yaml`.

`KVSTORE_RECORD=1 tests/interop/scripts/kube_answers.sh` records the responses of a live one.
"""

import gzip
import http.client
import json
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kvstore_kube.testing import KubeCluster
from tests.support.kube.answers import differences
from tests.support.kube.conversation import write_tokens
from tests.support.kube.guards import Guards
from tests.support.kube.real_apiserver import unverified

RECORDING = Path(__file__).parent / "recorded" / "kube_guards_1_33.json.gz"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not RECORDING.exists(), reason=f"{RECORDING.name} has not been recorded"),
]


def test_authorization_matches_a_real_server(tmp_path: Path) -> None:
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    with KubeCluster(
        version="1.33", flags=[f"--token-auth-file={write_tokens(tmp_path)}"]
    ) as cluster:
        address = urlsplit(cluster.url).netloc
        with closing(http.client.HTTPSConnection(address, context=unverified())) as connection:
            completed = dict(Guards(connection).responses())
    assert completed.keys() == recorded.keys()
    differing = [
        "\n  ".join([what, *differences(recorded[what], completed[what])])
        for what in recorded
        if recorded[what] != completed[what]
    ]
    assert not differing, "\n".join(differing)

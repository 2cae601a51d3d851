"""A real kube-apiserver on a real etcd still gives the recorded responses."""

import gzip
import http.client
import json
import os
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.conformance.test_kube_answers import RECORDING
from tests.conformance.test_kube_conversation import RECORDING as CONVERSATION
from tests.conformance.test_kube_guards import RECORDING as GUARDS
from tests.conformance.test_kube_roles import RECORDING as ROLES
from tests.support.clusters.etcd import real_etcd
from tests.support.kube.answers import default_roles, responses
from tests.support.kube.conversation import conversation, write_tokens
from tests.support.kube.guards import Guards
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")

pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kube_answers.sh"),
    pytest.mark.etcd,
    pytest.mark.timeout(600),
]


def test_the_recorded_responses_are_those_of_a_real_server(tmp_path: Path) -> None:
    """KVSTORE_RECORD=1 updates the recording."""
    headers = {"Authorization": f"Bearer {TOKEN}"}
    with real_etcd() as etcd:
        store = [f"--etcd-servers=http://{etcd.members[0].endpoint}"]
        program = Path(BINARIES) / "kube-apiserver"
        flags = (f"--token-auth-file={write_tokens(tmp_path)}", "--allow-privileged")
        with real_api_server(program, store, tmp_path / "server", *flags) as port:
            connection = http.client.HTTPSConnection("127.0.0.1", port, context=unverified())
            with closing(connection):
                account = json.dumps({"metadata": {"name": "default"}})  # no controller creates it
                path = "/api/v1/namespaces/default/serviceaccounts"
                json_type = {"Content-Type": "application/json"}
                connection.request("POST", path, account, headers | json_type)
                connection.getresponse().read()
                roles = default_roles(connection, headers)
                found = {case.name: response for case, response in responses(connection, headers)}
                said = dict(conversation(connection))
                guarded = dict(Guards(connection).responses())
    compare(roles, ROLES)
    compare(found, RECORDING)
    compare(said, CONVERSATION)
    if GUARDS.exists() or os.environ.get("KVSTORE_RECORD"):
        compare(guarded, GUARDS)


def compare(found: dict[str, Any], recording: Path) -> None:
    if os.environ.get("KVSTORE_RECORD"):
        text = json.dumps(found, separators=(",", ":"))
        recording.write_bytes(gzip.compress(text.encode(), 9, mtime=0))
    assert found == json.loads(gzip.decompress(recording.read_bytes()))

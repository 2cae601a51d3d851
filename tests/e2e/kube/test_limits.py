"""API Priority and Fairness under overload."""

import http.client
import json
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kvstore_kube.testing import KubeCluster
from tests.support.kube.conversation import ADMIN, write_tokens
from tests.support.kube.nodes import until
from tests.support.kube.real_apiserver import unverified

pytestmark = pytest.mark.slow

REVIEWS = "/apis/authentication.k8s.io/v1/selfsubjectreviews"


LEVELS = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations"
HEADERS = ("X-Kubernetes-PF-FlowSchema-UID", "X-Kubernetes-PF-PriorityLevel-UID")


def test_a_priority_level_queues_or_rejects_requests_over_its_limit(tmp_path: Path) -> None:
    flags = [f"--token-auth-file={write_tokens(tmp_path)}", "--max-requests-inflight=1"]
    with KubeCluster(flags=[*flags, "--max-mutating-requests-inflight=0"]) as cluster:

        def connection() -> http.client.HTTPSConnection:
            address = urlsplit(cluster.url).netloc
            return http.client.HTTPSConnection(address, context=unverified(), timeout=60)

        def send(token: str) -> http.client.HTTPResponse:
            with closing(connection()) as opened:
                opened.request("POST", REVIEWS, "{}", {"Authorization": f"Bearer {token}"})
                response = opened.getresponse()
                response.read()
                return response

        def level(name: str) -> str:
            uid = cluster.request("GET", f"{LEVELS}/{name}")["metadata"]["uid"]
            assert isinstance(uid, str)
            return uid

        until("the levels to be there", lambda: send("bob").headers[HEADERS[1]])
        with closing(connection()) as unfinished, ThreadPoolExecutor() as pool:
            unfinished.putrequest("POST", REVIEWS)
            unfinished.putheader("Authorization", "Bearer bob")
            unfinished.putheader("Content-Length", "2")
            unfinished.endheaders()
            waiting = pool.submit(send, "bob")
            assert wait([waiting], timeout=0.5).not_done
            assert send(ADMIN).headers[HEADERS[1]] == level("exempt"), "an administrator is exempt"
            crowded = cluster.request("GET", f"{LEVELS}/global-default")
            crowded["spec"]["limited"]["limitResponse"] = {"type": "Reject"}
            cluster.request("PUT", f"{LEVELS}/global-default", crowded)
            until("refusals", lambda: send("bob").status == HTTPStatus.TOO_MANY_REQUESTS)
            assert send("bob").headers["Retry-After"] == "1"
            unfinished.send(b"{}")
            served = unfinished.getresponse()
            assert json.loads(served.read())["status"]["userInfo"]["username"] == "bob"
            assert served.headers[HEADERS[1]] == level("global-default")
            assert waiting.result().status == HTTPStatus.CREATED, "it had its turn"

"""What a member does if it cannot ask its peers, or is asked too much about them."""

import asyncio
import json
from http import HTTPStatus
from itertools import count
from types import SimpleNamespace

import pytest

from kvstore.base.clock import SystemClock
from kvstore.base.errors import PeersDisagree
from kvstore.base.ids import ClusterId
from kvstore.console import overview
from kvstore.server import cluster_overview
from kvstore.server.cluster_overview import ClusterOverview
from kvstore.server.config.settings import load
from kvstore.server.lifecycle import founding
from kvstore.server.lifecycle.asking import ask_peers, request_by_flags
from kvstore.server.lifecycle.candidate import Silence
from kvstore.server.tls_setup import make_tls
from kvstore.testing.waiting import wait_until_async
from kvstore.wire.http import HttpRequest, HttpResponse
from tests.support.ports import free_base_port
from tests.support.simulated.member_lab import MemberLab


async def test_a_member_without_certificates_says_why_it_cannot_ask_a_peer_with_tls(tmp_path):
    config, address = load([f"--data-dir={tmp_path}"], {}), f"127.0.0.1:{free_base_port(1)}"
    tls = await make_tls(config.listen, tmp_path, SystemClock())

    result = await ask_peers([f"https://{address}"], request_by_flags(config), tls.context_for_peer)

    assert result == ({}, [f"https://{address}: no certificates for {address}"])


async def test_a_lone_member_does_not_wait_forever_for_new_peers_that_reject_it(
    tmp_path, monkeypatch
):
    async def survey(urls, *_):
        return dict.fromkeys(urls, Silence("unknown CA", is_rejection=True))

    monkeypatch.setattr(founding, "_survey", survey)
    monkeypatch.setattr(founding, "_CLOCK", SimpleNamespace(monotonic=count().__next__))
    monkeypatch.setattr(founding, "_EAGER_PAUSE_S", 0.0)
    monkeypatch.setattr(founding, "_PAUSE_S", 0.0)
    own, other = (f"http://127.0.0.1:{free_base_port(1)}" for _ in range(2))
    flags = [f"--listen-peer-urls={own}", f"--initial-advertise-peer-urls={own}"]
    config = load([f"--data-dir={tmp_path}", f"--peers={own},{other}", *flags], {})

    with pytest.raises(PeersDisagree, match=f"{other}: unknown CA.*the same secret or CA"):
        await founding._check_cluster(
            config, config.cluster.peers, ClusterId(1), print, is_alone=True
        )


async def test_too_many_requests_for_the_overview_are_refused_until_the_others_are_served(
    monkeypatch,
):
    monkeypatch.setattr(cluster_overview, "_WAITING_MAX", 2)
    monkeypatch.setattr(cluster_overview, "_ROUND_PAUSE_S", 0.0)
    service = ClusterOverview(MemberLab(1).leader().node.member, "lab", lambda _: None)
    request = HttpRequest(method="POST", path=overview.PATH, query="", headers={}, body=b"")
    serving = asyncio.create_task(service.run())

    def allow(_, respond):
        respond(HttpResponse(status=HTTPStatus.OK, body=b"{}"))

    for _ in range(2):
        responses = []
        for _ in range(3):
            service.serve(allow, request, responses.append)
        await wait_until_async(lambda got=responses: len(got) == 3, what="all", poll_s=0.001)
        assert [response.status for response in responses] == [429, 200, 200]
        assert "too many requests" in json.loads(responses[0].body)["message"]
    serving.cancel()

"""Telling a member from a process on a copy of its disk."""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from kvstore.base.errors import DataLost
from kvstore.base.ids import MemberId
from kvstore.member.repair.messages import NOBODY, Request, Response, Verdict
from kvstore.member.repair.place import Label, is_in_place, must_be_dialed
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.duplicates import Isolation
from kvstore.server.lifecycle.place_file import PlaceFile
from kvstore.server.lifecycle.requester import OBSTACLE_TIMEOUT_S, GiveUp, Requester, Store, Wait
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.simulation.machine import CLUSTER
from tests.unit.member.test_repair import NEW, RepairLab, replacing

HOLDER = MemberId(1)
REGISTERED = Label("db1", ("http://db1:2380",))
OTHER_URLS = ("http://staging:2380",)
REQUEST = Request(cluster_id=CLUSTER, peer_urls=("http://db1:2380",), name="db1", cause="test")


def response(verdict: Verdict, *, is_confirmed: bool = True) -> Response:
    return Response(
        verdict=verdict,
        is_confirmed=is_confirmed,
        cluster_id=CLUSTER,
        membership=Membership(),
        holder=HOLDER,
    )


def test_only_a_copy_or_a_process_with_another_name_and_other_urls_must_be_dialed() -> None:
    assert must_be_dialed(REGISTERED, REGISTERED, is_copy=True)
    assert must_be_dialed(Label("staging", OTHER_URLS), REGISTERED, is_copy=False)
    for flags in (REGISTERED, Label("db1", OTHER_URLS), REGISTERED._replace(name="renamed")):
        assert not must_be_dialed(flags, REGISTERED, is_copy=False)


@pytest.mark.parametrize(
    ("fields", "is_dialable", "expected"),
    [
        ({"dialed_as": HOLDER, "name": "renamed", "peer_urls": OTHER_URLS}, True, True),
        ({"dialed_as": NOBODY}, True, False),
        ({"dialed_as": NEW}, True, False),
        ({"dialed_as": NOBODY, "peer_urls": OTHER_URLS}, False, True),
        ({"dialed_as": NOBODY, "name": "staging", "peer_urls": OTHER_URLS}, False, False),
        ({"dialed_as": None}, True, True),
        ({"dialed_as": None, "peer_urls": OTHER_URLS}, False, False),
    ],
)
def test_who_may_replace_a_member(fields, is_dialable, expected) -> None:
    request = Request.decode(replace(REQUEST, **fields).encode())
    assert is_in_place(request, HOLDER, REGISTERED, is_dialable=is_dialable) == expected


def test_the_leader_replaces_a_member_only_for_the_process_at_its_url() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    undialed = replace(replacing(host), dialed_as=NOBODY)
    earlier_release = replace(replacing(host), old=host.id, peer_urls=OTHER_URLS)
    assert lab.send(leader, undialed).verdict is Verdict.ELSEWHERE
    assert lab.send(leader, earlier_release).verdict is Verdict.CONNECTED
    assert host.id in lab.membership.voters
    lab.send(leader, replace(undialed, dialed_as=host.id))
    assert lab.membership.joining == {NEW}


def test_the_request_of_an_earlier_release_is_understood() -> None:
    fields = json.loads(REQUEST.encode())
    del fields["name"], fields["dialed_as"]
    assert Request.decode(json.dumps(fields).encode()) == replace(REQUEST, name="")


def test_a_copy_asks_for_no_replacement_until_it_is_dialed_even_if_the_leader_would_agree() -> None:
    stored = replace(REQUEST, dialed_as=HOLDER)  # by the process that this one was copied from
    requester = Requester(stored, DataLost(), SeededEntropy(Random(1)), is_copy=True)
    absent = [response(Verdict.ABSENT)]
    assert isinstance(requester.step(absent, 0.0), Wait)
    step = requester.step(absent, 60.0)
    assert isinstance(step, GiveUp)
    assert step.is_elsewhere
    assert not step.is_duplicate, "a later start must be able to ask again"
    requester.on_dialed(HOLDER)
    requester.on_dialed(NEW)
    assert isinstance(requester.step(absent, 60.0), Store)


@pytest.mark.parametrize(("host", "waits"), [("db-1.db-members", True), ("10.0.0.1", False)])
def test_a_repair_outlasts_the_dns_caches_of_its_peers(host, waits) -> None:
    """A pod with a new volume has a new address, and CoreDNS keeps the old one for 30 s."""
    request = replace(REQUEST, peer_urls=(f"https://{host}:2380",))
    requester = Requester(request, DataLost(), SeededEntropy(Random(1)))
    elsewhere = [response(Verdict.ELSEWHERE)]
    assert isinstance(requester.step(elsewhere, 0.0), Wait)
    assert isinstance(requester.step(elsewhere, 35.0), Wait if waits else GiveUp)
    assert isinstance(requester.step(elsewhere, 60.0), GiveUp)


def test_a_copy_that_is_linked_to_a_follower_does_not_block_the_process_at_the_url() -> None:
    requester = Requester(REQUEST, DataLost(), SeededEntropy(Random(1)))
    responses = [response(Verdict.ABSENT), response(Verdict.CONNECTED, is_confirmed=False)]
    assert isinstance(requester.step(responses, 0.0), Wait)
    requester.on_dialed(HOLDER)
    assert isinstance(requester.step(responses, 0.0), Store)


@pytest.mark.parametrize(
    ("has_foreign_flags", "seen", "stops"),
    [
        (False, response(Verdict.CONNECTED), True),
        (True, response(Verdict.ABSENT), True),
        (False, response(Verdict.ABSENT), False),
        (True, response(Verdict.CONNECTED, is_confirmed=False), False),
        (True, response(Verdict.OTHER_CLUSTER), False),
    ],
)
def test_when_a_process_without_links_stops(has_foreign_flags, seen, stops) -> None:
    isolation = Isolation(has_foreign_flags=has_foreign_flags)
    assert not isolation.why_to_stop([seen], 100.0)
    assert bool(isolation.why_to_stop([seen], 100.0 + OBSTACLE_TIMEOUT_S)) == stops


def test_the_link_of_a_dead_predecessor_stops_nobody() -> None:
    isolation = Isolation(has_foreign_flags=False)
    for now, verdict in enumerate((Verdict.CONNECTED, Verdict.ABSENT, Verdict.CONNECTED)):
        assert not isolation.why_to_stop([response(verdict)], now * OBSTACLE_TIMEOUT_S)


def test_a_directory_is_a_copy_until_it_is_dialed_where_it_is(tmp_path: Path) -> None:
    (tmp_path / "one" / "member").mkdir(parents=True)
    original = PlaceFile(tmp_path / "one")
    assert not original.is_copy()
    original.store()
    copy = PlaceFile(shutil.copytree(tmp_path / "one", tmp_path / "two"))
    assert copy.is_copy()
    assert not original.is_copy()
    copy.store()
    assert not copy.is_copy()
    copy.disown()
    assert copy.is_copy()

"""Encoding of keys and comparisons, and lease expiry estimates."""

from array import array
from collections.abc import Callable
from ctypes import c_int
from pathlib import PurePosixPath
from typing import Any

import pytest

from kvstore.client import (
    EVERYTHING,
    Get,
    LeaseOf,
    Put,
    Value,
    Version,
    between,
    calls,
    from_key,
    prefix,
)
from kvstore.client.keys import Keys, on_the_wire
from kvstore.client.leasing import Renewal
from kvstore.client.operations import put_request
from kvstore.wire.pb import rpc_pb2


@pytest.mark.parametrize(
    ("keys", "wire"),
    [
        ("é", ("é".encode(), b"")),
        (prefix("a"), (b"a", b"b")),
        (prefix(b"a\xff"), (b"a\xff", b"b")),
        (prefix(b"\xff"), (b"\xff", b"\x00")),
        (prefix(""), (b"\x00", b"\x00")),
        (EVERYTHING, (b"\x00", b"\x00")),
        (from_key("m"), (b"m", b"\x00")),
        (between("a", "c"), (b"a", b"c")),
    ],
)
def test_ranges_follow_etcds_conventions(keys: Keys, wire: tuple[bytes, bytes]) -> None:
    assert on_the_wire(keys) == wire


@pytest.mark.parametrize("wrong", [5, 0, True, 1.5, None, {}, [], [65], (65,), c_int(5)], ids=repr)
def test_keys_and_values_that_are_neither_text_nor_bytes_are_refused(wrong: Any) -> None:
    for use in (
        lambda: put_request(Put("k", wrong)),
        lambda: put_request(Put(wrong, "v")),
        lambda: Value("k") == wrong,
        lambda: prefix(wrong),
    ):
        with pytest.raises(TypeError, match=f"str or bytes, not {type(wrong).__name__}: convert"):
            use()


@pytest.mark.parametrize(
    "value", [b"ab", bytearray(b"ab"), memoryview(b"ab"), array("B", b"ab"), PurePosixPath("ab")]
)
def test_bytes_like_values_are_sent_as_their_bytes(value: Any) -> None:
    assert put_request(Put("k", value)).value == b"ab"


def test_a_comparison_is_a_message_and_never_a_truth_value() -> None:
    condition = Version("k") > 3
    assert condition.message == rpc_pb2.Compare(
        key=b"k", result=rpc_pb2.Compare.GREATER, target=rpc_pb2.Compare.VERSION, version=3
    )
    assert (Value("k") != "v").message.result == rpc_pb2.Compare.NOT_EQUAL
    with pytest.raises(TypeError):
        bool(condition)


@pytest.mark.parametrize(
    ("use", "message"),
    [
        (lambda: calls.txn([True], [], []), "compare takes conditions .* not bool"),
        (lambda: calls.txn([Version("k")], [], []), "not Version"),
        (lambda: calls.txn(Version("k") == 0, [], []), "compare must be a list"),
        (lambda: calls.txn([], Put("k", "v"), []), "success must be a list"),
        (lambda: calls.txn([], [], [None]), "take Put, Get, Delete and Txn .* not NoneType"),
        (lambda: calls.txn([], [Get("k", sort_by="size")], []), "sort_by must be one of .*'mod'"),
        (lambda: calls.txn([], [Get("k", limit="5")], []), "limit must be an int, not str"),
        (lambda: put_request(Put("k", "v", lease=True)), "lease ID must be an int, not bool"),
        (lambda: calls.revoke(1.0), "lease ID must be an int, not float"),
        (lambda: calls.grant(0.5, lease_id=0), "TTL in seconds must be an int"),
        (lambda: Version("k") == "1", "operand of Version must be an int"),
        (lambda: LeaseOf("k") != "abc", "lease ID must be an int"),
        (lambda: Value("k") >= "a", "swap the two branches"),
    ],
)
def test_a_wrong_argument_is_named(use: Callable[[], object], message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        use()


def test_a_call_needs_a_leader_unless_it_reads_local_state() -> None:
    local = [
        calls.status(),
        calls.member_list(linearizable=False),
        calls.get("k", revision=0, serializable=True),
    ]
    others = [
        calls.keep_alive(1),
        calls.get("k", revision=0, serializable=False),
        calls.txn([Version("k") == 0], [Put("k", "v")], []),
    ]
    assert [call.needs_leader for call in local + others] == [False] * 3 + [True] * 3


def test_a_lease_ttl_counts_from_when_the_renewal_was_sent() -> None:
    renewal = Renewal(9, granted_at=100.0)
    assert renewal.wait_s(100.0) == 3.0
    renewal.renewed(9, sent_at=103.0)
    assert renewal.remaining_s(110.0) == 2.0
    renewal.failed(111.0)
    assert not renewal.is_lost
    renewal.failed(112.0)
    assert renewal.is_lost

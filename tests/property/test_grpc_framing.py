"""gRPC framing yields the same messages however the bytes are split."""

import gzip
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.wire.grpc.framing import BadMessage, MessageReader
from kvstore.wire.grpc.metadata import BadMetadata, metadata_of, percent_encoded, timeout_s
from tests.support.rpc.http2_pair import message

MESSAGES = st.lists(st.tuples(st.binary(max_size=50), st.booleans()), max_size=6)


@pytest.mark.slow
@given(messages=MESSAGES, cuts=st.lists(st.integers(0, 400), max_size=8))
def test_any_split_gives_the_same_messages(
    messages: list[tuple[bytes, bool]], cuts: list[int]
) -> None:
    data = b"".join(
        message(gzip.compress(body), flag=1) if is_packed else message(body)
        for body, is_packed in messages
    )
    reader = MessageReader(message_bytes_max=100, encoding="gzip")
    edges = [0, *sorted({min(cut, len(data)) for cut in cuts}), len(data)]
    found = [
        message for start, end in pairwise(edges) for message in reader.messages(data[start:end])
    ]
    assert found == [body for body, _ in messages]
    assert reader.held_bytes == 0


@given(data=st.binary(max_size=200), encoding=st.sampled_from([None, "gzip"]))
def test_arbitrary_bytes_are_framed_or_refused_with_bounded_buffering(
    data: bytes, encoding: str | None
) -> None:
    reader = MessageReader(message_bytes_max=20, encoding=encoding)
    try:
        for _ in reader.messages(data):
            pass
    except BadMessage:
        return
    assert reader.held_bytes < 25


@given(text=st.text())
def test_status_texts_are_printable_ascii_and_decode_to_the_text(text: str) -> None:
    encoded = percent_encoded(text)
    assert all(0x20 <= byte < 0x7F for byte in encoded)
    out = bytearray()
    place = 0
    while place < len(encoded):
        if encoded[place : place + 1] == b"%":
            out.append(int(encoded[place + 1 : place + 3], 16))
            place += 3
        else:
            out.append(encoded[place])
            place += 1
    assert out.decode() == text


@given(text=st.text(max_size=12))
def test_any_header_text_is_parsed_or_refused(text: str) -> None:
    for read in (timeout_s, lambda value: metadata_of({"x-bin": value})):
        try:
            read(text)
        except BadMetadata:
            continue

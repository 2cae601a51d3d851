"""The blocking client's channels."""

import threading
from collections.abc import Iterator

import grpc
import pytest

from kvstore.client import Client


@pytest.fixture
def stuck(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    """Make `close` hang on channels, as after a signal interrupts grpcio starting a call."""
    ended = threading.Event()

    class Channel:
        def unary_unary(self, *_: object) -> object:
            raise KeyboardInterrupt

        def close(self) -> None:
            ended.wait()

    monkeypatch.setattr(grpc, "insecure_channel", lambda *_: Channel())
    yield ended
    ended.set()


def test_a_client_closes_even_if_a_channel_hangs_after_an_interrupt(
    stuck: threading.Event,
) -> None:
    with pytest.raises(KeyboardInterrupt), Client("127.0.0.1:1") as client:
        client.get("key")
    assert not stuck.is_set()

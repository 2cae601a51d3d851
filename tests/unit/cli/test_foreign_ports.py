"""Commands that scrape a member survive a port that serves only gRPC, as etcd's can."""

import socketserver
import threading
from collections.abc import Iterator

import pytest

from kvstore.cli import doctor, top
from kvstore.ctl.commands import checks
from kvstore.ctl.failure import Stop
from kvstore.ctl.session import Session
from kvstore.ctl.settings import settings_from


class SendsSettings(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while self.rfile.readline().strip():
            pass
        self.wfile.write(bytes.fromhex("000006040000000000000500004000"))


@pytest.fixture
def session() -> Iterator[Session]:
    with socketserver.TCPServer(("127.0.0.1", 0), SendsSettings) as server:
        serving = threading.Thread(target=server.serve_forever, args=(0.01,))
        serving.start()
        yield Session(settings_from({"endpoints": f"127.0.0.1:{server.server_address[1]}"}))
        server.shutdown()
        serving.join()


def test_top_shows_no_rates(session: Session) -> None:
    assert top._Cluster(session)._metrics(session.settings.endpoints[0]) == {}


def test_doctor_does_not_compare_clocks(session: Session) -> None:
    assert doctor._clock_ahead_s(session.settings, session.settings.endpoints[0]) is None


def test_a_data_scale_check_fails(session: Session, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(Stop):
        checks._memory(session, "before")
    printed = capsys.readouterr().out
    assert "fetch error: " in printed
    assert "FAIL: Could not read process_resident_memory_bytes before" in printed

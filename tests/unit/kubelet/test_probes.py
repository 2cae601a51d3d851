"""Probe thresholds, HTTP redirects and pod IP allocation."""

import asyncio
import ssl

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.kubelet import Addresses, AddressesExhausted
from kvstore_kube.kubelet.pods.probes import (
    ContainerHealth,
    NetworkProber,
    Probe,
    Tally,
    http_status,
    probe_of,
)


def probe(successes: int, failures: int) -> Probe:
    return Probe({}, 0, 1, 1, successes, failures)


@given(st.lists(st.booleans()), st.integers(1, 3), st.integers(1, 3))
def test_the_result_flips_at_the_threshold_of_consecutive_results(
    results: list[bool], successes: int, failures: int
) -> None:
    tally, expected = Tally(probe(successes, failures), is_good=False), False
    for index, response in enumerate(results):
        tally.count(succeeded=response)
        if all(results[max(index + 1 - successes, 0) : index + 1]) and index + 1 >= successes:
            expected = True
        if not any(results[max(index + 1 - failures, 0) : index + 1]) and index + 1 >= failures:
            expected = False
        assert tally.is_good is expected


def test_defaults_are_those_of_the_api() -> None:
    found = probe_of({"livenessProbe": {"tcpSocket": {"port": 1}}}, "livenessProbe")
    assert found is not None
    assert (found.period_s, found.timeout_s, found.successes, found.failures) == (10, 1, 1, 3)
    assert probe_of({}, "livenessProbe") is None


def test_a_container_is_healthy_without_probes_and_unready_until_its_readiness_probe_passes() -> (
    None
):
    class Silent:
        async def probe(self, probe: Probe) -> str | None:
            raise AssertionError("must not be called")

    plain = ContainerHealth({}, Silent(), lambda: None, lambda _kind, _why: None)
    assert (plain.health.is_ready, plain.health.is_failed) == (True, False)
    container = {"readinessProbe": {"tcpSocket": {"port": 1}}}
    waiting = ContainerHealth(container, Silent(), lambda: None, lambda _kind, _why: None)
    assert (waiting.health.is_ready, waiting.health.is_failed) == (False, False)


def test_the_failed_probe_is_identified() -> None:
    async def refused(probe: Probe) -> str | None:
        return "no"

    async def given_up(container: JsonObject) -> JsonObject | None:
        prober = type("Refusing", (), {"probe": staticmethod(refused)})()
        changed = asyncio.Event()
        health = ContainerHealth(container, prober, changed.set, lambda _kind, _why: None)
        assert health.failed_probe is None
        async with asyncio.timeout(30):
            running = asyncio.ensure_future(health.run())
            await changed.wait()
        running.cancel()
        return health.failed_probe

    once = {"failureThreshold": 1, "tcpSocket": {"port": 1}}
    for kind in ("startupProbe", "livenessProbe"):
        spec = {**once, "terminationGracePeriodSeconds": 5}
        assert asyncio.run(given_up({kind: spec})) == spec


@pytest.mark.parametrize(
    ("location", "why"),
    [
        ("/well", None),
        ("/ill", "HTTP probe failed with statuscode: 500"),
        ("http://elsewhere.invalid/", None),
        ("/round", "stopped after 10 redirects"),
    ],
)
async def test_an_http_probe_follows_redirects_only_on_the_same_host(
    location: str, why: str | None
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
        status = {"/well": "200 OK", "/ill": "500 Oh"}.get(
            path, f"302 Found\r\nLocation: {location}"
        )
        writer.write(
            f"HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".encode()
        )
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        action = {"httpGet": {"port": port, "path": "/"}, "timeoutSeconds": 30}
        probe = probe_of({"livenessProbe": action}, "livenessProbe")
        assert probe is not None
        assert await NetworkProber("127.0.0.1", {}, _no_command).probe(probe) == why


async def _no_command(_command: list[str], _timeout_s: float) -> tuple[int, str]:
    raise AssertionError("must not be called")


def test_pod_ips_are_kept_released_and_exhausted() -> None:
    addresses = Addresses("127.20.1.0/29")
    assert addresses.take("a", "127.20.1.4") == "127.20.1.4"
    taken = {addresses.take(uid) for uid in "bcde"}
    assert len(taken) == 4
    assert "127.20.1.1" not in taken  # the node's own
    with pytest.raises(AddressesExhausted):
        addresses.take("f")
    addresses.release("a")
    assert addresses.take("f") == "127.20.1.4"


async def test_an_exec_probe_expands_the_containers_variables():
    async def echo(command, _timeout_s):
        return 1, " ".join(command)

    container = {
        "env": [{"name": "PORT", "value": "6379"}],
        "livenessProbe": {"exec": {"command": ["ping", "$(PORT)", "$(date)"]}},
    }
    prober = NetworkProber("127.0.0.1", container, echo)
    assert await prober.probe(probe_of(container, "livenessProbe")) == "ping 6379 $(date)"


async def test_an_http_probe_loads_no_ca_certificates(monkeypatch: pytest.MonkeyPatch) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    monkeypatch.delattr(ssl.SSLContext, "load_default_certs")
    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        assert await http_status({}, *server.sockets[0].getsockname()) == 204

"""Reading container logs: selection, formatting, following and rotation."""

import asyncio
from pathlib import Path

import pytest

from kvstore_kube.apiserver.proxy.node_logs import chosen_container, kubelet_url, why_waiting
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.runtime.logs import BadLogOptions, LogOptions, lines, read_options, shown

FIRST = b"2026-01-01T00:00:01.000000Z stdout F one\n"
SECOND = b"2026-01-01T00:00:02.000000Z stderr F two\n"
PART = b"2026-01-01T00:00:03.000000Z stdout P beginning of a long \n"
REST = b"2026-01-01T00:00:03.000000Z stdout F line\n"


async def read(path: Path, options: LogOptions, *, runs: bool = False) -> bytes:
    return b"".join([line async for line in lines(path, options, lambda: runs)])


@pytest.fixture
def log(tmp_path: Path) -> Path:
    path = tmp_path / "log"
    path.write_bytes(FIRST + SECOND + PART + REST)
    return path


@pytest.fixture
def two_lines(tmp_path: Path) -> Path:
    path = tmp_path / "two"
    path.write_bytes(FIRST + SECOND)
    return path


@pytest.fixture
def begun(tmp_path: Path) -> Path:
    """A log whose second line is only partially written."""
    path = tmp_path / "begun"
    path.write_bytes(FIRST + SECOND[:20])
    return path


async def test_cri_prefixes_are_stripped_and_partial_lines_joined(log: Path) -> None:
    assert await read(log, LogOptions()) == b"one\ntwo\nbeginning of a long line\n"


async def test_tail_lines_limit_bytes_and_since_select_output(two_lines: Path) -> None:
    log = two_lines
    assert await read(log, LogOptions(tail_lines=1)) == b"two\n"
    assert await read(log, LogOptions(tail_lines=0)) == b""
    assert await read(log, LogOptions(bytes_max=6)) == b"one\ntw"
    since = read_options({"sinceTime": "2026-01-01T00:00:02Z"}, now=0)
    assert await read(log, since) == b"two\n"


def test_timestamps_are_prepended_on_request() -> None:
    options = LogOptions(has_timestamps=True)
    assert shown(FIRST, options) == b"2026-01-01T00:00:01.000000Z one\n"


async def test_follow_streams_output_until_the_container_exits(begun: Path) -> None:
    is_running = True
    seen: list[bytes] = []

    async def follow() -> None:
        async for line in lines(begun, LogOptions(follows=True), lambda: is_running):
            seen.append(line)  # noqa: PERF401 - each one as it comes

    following = asyncio.ensure_future(follow())
    async with asyncio.timeout(10):
        while seen != [b"one\n"]:  # noqa: ASYNC110 - a follower has no event to wait for
            await asyncio.sleep(0)
        with begun.open("ab") as file:
            file.write(SECOND[20:])
        is_running = False
        await following
    assert seen == [b"one\n", b"two\n"]


async def test_follow_continues_across_log_rotation(two_lines: Path) -> None:
    log, begins_anew = two_lines, asyncio.Event()
    seen: list[bytes] = []

    async def follow() -> None:
        async for line in lines(log, LogOptions(follows=True), lambda: not begins_anew.is_set()):
            seen.append(line)  # noqa: PERF401 - each one as it comes

    following = asyncio.ensure_future(follow())
    async with asyncio.timeout(10):
        while len(seen) < 2:  # noqa: ASYNC110 - a follower has no event to wait for
            await asyncio.sleep(0)
        log.rename(f"{log}.1")
        log.write_bytes(PART + REST)
        begins_anew.set()
        await following
    whole = b"one\ntwo\nbeginning of a long line\n"
    assert b"".join(seen) == whole
    assert await read(log, LogOptions()) == whole
    assert await read(log, LogOptions(tail_lines=3)) == whole[4:]


@pytest.mark.parametrize("query", [{"tailLines": "-1"}, {"limitBytes": "x"}, {"sinceSeconds": ""}])
def test_an_invalid_number_is_rejected(query: dict[str, str]) -> None:
    with pytest.raises(BadLogOptions):
        read_options(query, now=0)


def pod(*names: str, **status: object) -> JsonObject:
    containers = [{"name": name} for name in names]
    return {"metadata": {"name": "p"}, "spec": {"containers": containers}, "status": status}


def test_a_container_name_is_required_only_if_there_are_several() -> None:
    assert chosen_container(pod("a"), "") == "a"
    with pytest.raises(ApiError) as caught:
        chosen_container(pod("a", "b"), "")
    assert caught.value.code == 400
    assert caught.value.message == (
        "a container name must be specified for pod p, choose one of: [a b]"
    )
    with pytest.raises(ApiError, match="container c is not valid for pod p"):
        chosen_container(pod("a"), "c")


def test_init_and_ephemeral_containers_do_not_make_the_name_required() -> None:
    one, two = pod("a"), pod("a", "b")
    for each in (one, two):
        each["spec"] |= {"initContainers": [{"name": "i"}], "ephemeralContainers": [{"name": "e"}]}
    assert chosen_container(one, "") == "a"
    assert chosen_container(one, "i") == "i"
    with pytest.raises(ApiError, match=r"choose one of: \[i a b e\]"):
        chosen_container(two, "")


def test_a_container_that_waits_for_the_first_time_has_no_log() -> None:
    waiting = {"name": "a", "state": {"waiting": {"reason": "ContainerCreating"}}}
    assert why_waiting(pod("a", containerStatuses=[waiting]), "a") == "ContainerCreating"
    again = {**waiting, "lastState": {"terminated": {"exitCode": 1}}}
    assert why_waiting(pod("a", containerStatuses=[again]), "a") == ""


def test_the_hostname_of_a_node_is_preferred_over_its_ip() -> None:
    node: JsonObject = {
        "status": {
            "addresses": [
                {"type": "InternalIP", "address": "::1"},
                {"type": "Hostname", "address": "n1"},
            ],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 1234}},
        }
    }
    assert kubelet_url(node, is_tls=True) == "https://n1:1234"
    del node["status"]["addresses"][1]
    assert kubelet_url(node, is_tls=False) == "http://[::1]:1234"


async def test_follow_ends_at_the_byte_limit(two_lines: Path) -> None:
    more = [FIRST, FIRST]

    def is_running() -> bool:  # first called when the lines that were present have been read
        with two_lines.open("ab") as file:
            file.write(more.pop() if more else b"")
        return bool(more)

    options = LogOptions(follows=True, bytes_max=14)
    async with asyncio.timeout(10):
        found = [line async for line in lines(two_lines, options, is_running)]
    assert b"".join(found) == b"one\ntwo\none\non"

"""Keys as folders."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.key_range import KeyRange
from kvstore.client import Header, KeyValue, RangeResult
from kvstore.ctl.output.terminal import unescaped, visible
from kvstore.ctl.paths import as_folder, children, resolved


class Keys:
    """A fake client that serves keys without values, in small pages."""

    def __init__(self, keys: set[bytes]) -> None:
        self._keys = sorted(keys)
        self.requests = 0

    def range(self, keys: KeyRange, *, limit: int, keys_only: bool) -> RangeResult:
        assert keys_only
        self.requests += 1
        found = [key for key in self._keys if key in keys]
        kvs = tuple(KeyValue(key, b"", 1, 1, 1, 0) for key in found[: min(limit, 3)])
        return RangeResult(Header(0, 0, 1, 1), kvs, len(found) > len(kvs), len(found))


NAMES = st.text("ab/", min_size=1, max_size=6).map(str.encode) | st.binary(min_size=1, max_size=3)


@pytest.mark.slow
@given(st.binary() | st.text().map(str.encode))
def test_escaping_round_trips(key: bytes) -> None:
    assert unescaped(visible(key)) == key


@pytest.mark.slow
@given(st.sets(NAMES), st.sampled_from([b"", b"a/", b"/", b"a/b/"]), st.sampled_from([b"", b"a"]))
def test_a_folder_lists_its_direct_children(keys: set[bytes], folder: bytes, begun: bytes) -> None:
    below = sorted(key[len(folder) :] for key in keys if key.startswith(folder + begun))
    wanted = [name[: name.find(b"/") + 1] or name for name in below]
    found = [child.name for child in children(Keys(keys), folder, begun)]  # type: ignore[arg-type]
    assert found == list(dict.fromkeys(wanted))


@pytest.mark.slow
@given(st.sets(NAMES), st.lists(st.builds(KeyRange, NAMES, st.none() | NAMES), max_size=4))
def test_a_listing_reads_only_the_allowed_ranges(keys: set[bytes], allowed: list[KeyRange]) -> None:
    readable = sorted(key for key in keys if any(key in interval for interval in allowed))
    wanted = [key[: key.find(b"/") + 1] or key for key in readable]
    found = [child.name for child in children(Keys(keys), b"", b"", allowed)]  # type: ignore[arg-type]
    assert found == list(dict.fromkeys(wanted))


def test_a_large_folder_costs_one_request() -> None:
    client = Keys({b"big/%d" % number for number in range(1000)} | {b"z"})
    assert [child.name for child in children(client, b"")] == [b"big/", b"z"]  # type: ignore[arg-type]
    assert client.requests == 2


@pytest.mark.parametrize(
    ("folder", "path", "expected"),
    [
        (b"", "app", b"app"),
        (b"app/", "size", b"app/size"),
        (b"app/", "/registry/pods", b"/registry/pods"),
        (b"app/db/", "..", b"app/"),
        (b"app/db/", "../web/port", b"app/web/port"),
        (b"app/", "..", b""),
        (b"", "..", b""),
        (b"/registry/", "..", b"/"),
        (b"/", "..", b""),
        (b"app/", "./x", b"app/x"),
        (b"app/", "", b"app/"),
    ],
)
def test_a_path_is_resolved_relative_to_the_current_folder(
    folder: bytes, path: str, expected: bytes
) -> None:
    assert resolved(folder, path) == expected


def test_the_root_has_no_slash() -> None:
    assert [as_folder(prefix) for prefix in (b"", b"a", b"a/")] == [b"", b"a/", b"a/"]

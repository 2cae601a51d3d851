"""The current version keeps the public surface of every release."""

import json
import lzma
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.losses import losses
from tests.compatibility.surface import surface
from tests.support.features import needs_proc
from tests.support.readme import RELEASES

CORRECTED: Mapping[str, str] = {
    f"commands: kvstore kube {command} --endpoints: it was '127.0.0.1:2379' unless given, "
    "and is '' now": "that is still where it looks, unless kvstorectl's variables say otherwise"
    for command in ("diff", "history")
} | {
    "python: kvstore.client.RangeResult: it takes no '_is_count_only' any more": (
        "it was private, and as a field it broke `astuple` and `asdict` for programs of 0.1"
    ),
    "commands: kvstorectl import --nulls: it was 'refuse' unless given, and is '' now": (
        "it still is, but for YAML's, which 0.1 stored as written"
    ),
    "flags of kvstored: --stay-awake: it was '500us' unless given, and is '0' now": (
        "busy polling is opt-in since 0.2.0; that changes latency and CPU use, but no response"
    ),
    **{
        f"flags of kvstored: --{prefix}warning-unary-request-duration: it was '0s' unless given, "
        "and is '300ms' now": "that adds log lines at a limited rate; a given value acts as before"
        for prefix in ("", "experimental-")
    },
    **{
        f"python: {package}.informer.{client}.patch: 'kind' was something unless given, "
        "and is None now": "it is still strategic; a merge patch follows only where that got 415"
        for package in ("cluster", "kvstore_kube")
        for client in ("Api", "http_api.HttpApi")
    },
    "commands: kvstore tls init --name: it was 'member' unless given, and is '' now": (
        "it still is, but for a certificate that is there and has another"
    ),
}
"""Differences that `losses` reports, each with the reason why it is not a breaking change."""


@pytest.fixture(scope="module")
def today() -> Mapping[str, Any]:
    return surface()


@pytest.mark.parametrize("release", sorted(RELEASES.iterdir()), ids=lambda release: release.name)
@needs_proc  # for the process_* metrics
def test_the_surface_of_a_release_is_still_there(release: Path, today: Mapping[str, Any]) -> None:
    before = json.loads(lzma.decompress((release / "surface.json.xz").read_bytes()))

    lost = [loss for loss in losses(before, today) if loss not in CORRECTED]

    assert not lost, "\n".join([f"since {release.name}:", *lost])


CALL = {"is": "function"}
KEY = ["key", "positional or keyword", None]
LIMIT = ["limit", "keyword-only", "0"]
OPTION = {
    "is": "parameter",
    "words": 1,
    "required": False,
    "repeated": True,
    "choices": ["json", "simple"],
    "default": "simple",
}


@pytest.mark.parametrize(
    ("before", "now", "loss"),
    [
        (CALL, None, "python: f is gone"),
        (CALL, {"is": "coroutine function"}, "it was a function, and is a coroutine function now"),
        (
            CALL | {"parameters": [KEY, LIMIT]},
            CALL | {"parameters": [KEY]},
            "it takes no 'limit' any more",
        ),
        (
            CALL | {"parameters": [KEY]},
            CALL | {"parameters": [["first", "positional or keyword", "None"], KEY]},
            "'key' is not its positional argument 1 any more",
        ),
        (
            CALL | {"parameters": [KEY]},
            CALL | {"parameters": [["key", "keyword-only", None]]},
            "'key' is not its positional argument 1 any more",
        ),
        (
            CALL | {"parameters": [LIMIT]},
            CALL | {"parameters": [["limit", "keyword-only", "10"]]},
            "'limit' was 0 unless given, and is 10 now",
        ),
        (
            CALL | {"parameters": [LIMIT]},
            CALL | {"parameters": [["limit", "keyword-only", None]]},
            "'limit' was 0 unless given, and has to be given now",
        ),
        (
            CALL | {"parameters": []},
            CALL | {"parameters": [KEY]},
            "it has to be given 'key' now",
        ),
        (
            {"is": "class", "bases": ["RpcError", "Exception"]},
            {"is": "class", "bases": ["Exception"]},
            "it is no RpcError any more",
        ),
        (OPTION, OPTION | {"choices": ["json"]}, "it cannot be 'simple' any more"),
        (OPTION, OPTION | {"repeated": False}, "it cannot be repeated any more"),
        (OPTION, OPTION | {"required": True}, "it has to be given now"),
        (OPTION, OPTION | {"default": "json"}, "it was 'simple' unless given, and is 'json' now"),
        ({"is": "used"}, {"is": "not supported yet"}, "it was a used"),
        (
            {"is": "field", "number": 1, "type": 8},
            {"is": "field", "number": 2, "type": 8},
            "its number was 1, and is 2 now",
        ),
        (
            {"is": "JSON", "names": ["health", "reason"]},
            {"is": "JSON", "names": ["health"]},
            "it has no reason any more",
        ),
    ],
)
def test_a_breaking_change_is_reported_in_one_line(
    before: Mapping[str, Any], now: Mapping[str, Any] | None, loss: str
) -> None:
    (found,) = losses({"python": {"f": before}}, {"python": {} if now is None else {"f": now}})

    assert loss in found


@pytest.mark.parametrize(
    ("before", "now"),
    [
        (CALL | {"parameters": [KEY]}, CALL | {"parameters": [KEY, LIMIT]}),
        (CALL | {"parameters": [LIMIT]}, CALL | {"parameters": [["limit", *KEY[1:2], "0"]]}),
        (OPTION, OPTION | {"choices": ["json", "simple", "table"]}),
        ({"is": "not supported yet"}, {"is": "used"}),
        ({"is": "class", "bases": []}, {"is": "class", "bases": ["ValueError"]}),
    ],
)
def test_a_widened_surface_is_not_a_breaking_change(
    before: Mapping[str, Any], now: Mapping[str, Any]
) -> None:
    assert not [*losses({"python": {"f": before}}, {"python": {"f": now, "g": now}})]

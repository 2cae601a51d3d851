"""Parsing of query parameters and continue tokens."""

import base64
import json

import pytest

from kvstore_kube.apiserver.registry.reading import FORMAT, read_token
from kvstore_kube.apiserver.request.options import delete_options, list_options, manager_of
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.times import timestamp


def test_a_negative_limit_means_no_limit() -> None:
    assert list_options({"limit": "-1"}, is_watch=False).limit == 0


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("timeoutSeconds", "9" * 400, "value out of range"),
        ("limit", str(1 << 63), "value out of range"),
        ("limit", "1_0", "invalid syntax"),
        ("resourceVersion", "9" * 20, "value out of range"),
        ("resourceVersion", "-1", "invalid syntax"),
    ],
)
def test_a_number_that_is_not_an_int64_is_rejected(name: str, text: str, problem: str) -> None:
    with pytest.raises(ApiError, match=problem) as refused:
        list_options({name: text}, is_watch=False)
    assert refused.value.code == 400


def test_a_grace_period_in_the_query_is_an_int64() -> None:
    assert delete_options({"gracePeriodSeconds": "-1"}, [], {}).grace_s == -1
    with pytest.raises(ApiError, match="value out of range"):
        delete_options({"gracePeriodSeconds": "9" * 30}, [], {})


def test_the_revision_in_a_continue_token_is_an_int64() -> None:
    def token(revision: int) -> str:
        text = json.dumps({"v": FORMAT, "rv": revision, "start": "a\0"})
        return base64.urlsafe_b64encode(text.encode()).decode()

    assert read_token(token(7)) == (7, "a\0")
    with pytest.raises(ApiError, match="invalid continue token"):
        read_token(token(1 << 63))


def test_a_time_beyond_the_year_9999_is_clamped() -> None:
    assert timestamp(0) == "1970-01-01T00:00:00Z"
    assert timestamp(float(1 << 62)) == "9999-12-31T23:59:59Z"


@pytest.mark.parametrize(
    ("user_agent", "manager"),
    [("kubectl/v1.37.0", "kubectl"), ("a\udcff\tb", "ab"), ("x" + "é" * 200, "x" + "é" * 63)],
    ids=["usual", "unprintable", "long"],
)
def test_the_default_field_manager_is_a_valid_one(user_agent: str, manager: str) -> None:
    assert manager_of(user_agent) == manager

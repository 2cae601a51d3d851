"""Bodies that are rejected: too costly, or with a number that JSON would store as null."""

import pytest

from kvstore_kube.apiserver.registry import patching
from kvstore_kube.apiserver.request.bodies import parse
from kvstore_kube.apiserver.request.negotiation import JSON, JSON_PATCH, YAML
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.resource import Kind

WIDGET = Kind("example.com", "v1", "Widget")


@pytest.mark.parametrize(
    ("media_type", "body", "problem"),
    [
        (JSON, b'{"a": NaN}', "invalid character 'N'"),
        (JSON, b'{"a": -Infinity}', "invalid character 'I'"),
        (JSON, b'{"a": 1e999}', "cannot unmarshal number 1e999"),
        (YAML, b"a: .inf", "unsupported value: inf"),
    ],
)
def test_a_body_with_a_non_finite_number_is_rejected(
    media_type: str, body: bytes, problem: str
) -> None:
    with pytest.raises(ApiError, match=problem) as refused:
        parse(body, media_type, WIDGET)
    assert refused.value.code == 400


def test_a_patch_with_a_non_finite_number_is_rejected() -> None:
    body = b'[{"op": "add", "path": "/a", "value": Infinity}]'
    with pytest.raises(ApiError, match="invalid character 'I'"):
        patching.read(body, JSON_PATCH, kind="Widget", is_custom=True)


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        (b"a: &a " + b"x" * 100_000 + b"\nb: [" + b"*a," * 100, "excessive aliasing"),
        (b"a: &a [" + b"1," * 1000 + b"]\nb: [" + b"*a," * 300, "excessive aliasing"),
        (b"a: &a [*a", "excessive aliasing"),
        (b"a: " + b"[" * 600, "exceeded max depth"),
    ],
    ids=["text", "values", "cycle", "depth"],
)
def test_costly_yaml_is_rejected_before_its_end_is_read(body: bytes, problem: str) -> None:
    """Each body ends with a syntax error."""
    with pytest.raises(ApiError, match=problem):
        parse(body, YAML, WIDGET)


@pytest.mark.parametrize(
    ("body", "has_duplicates"),
    [(b'{"a": 1}', False), (b"{a: 1}", False), (b'{"a": 2, "a": 1}', True)],
)
def test_yaml_may_look_like_json(body: bytes, *, has_duplicates: bool) -> None:
    parsed = parse(body, YAML, WIDGET)
    assert (parsed.value, bool(parsed.repeated)) == ({"a": 1}, has_duplicates)


@pytest.mark.parametrize(
    ("escaped", "text"),
    [
        (rb"\ud800", "\ufffd"),
        (rb"\uDC00\uD800x", "\ufffd\ufffdx"),
        (rb"\ud800\uD83D\ude00", "\ufffd\U0001f600"),
        (rb"\\ud800", r"\ud800"),
        (rb"\\\ud800\\udc00", "\\\ufffd\\udc00"),
    ],
    ids=range(5),
)
def test_half_a_surrogate_pair_is_replaced(escaped: bytes, text: str) -> None:
    assert parse(b'{"%b": "%b"}' % (escaped, escaped), JSON, WIDGET).value == {text: text}

"""The Kubernetes components log each record on one line, with its extra fields."""

import logging

import pytest

from kvstore_kube.cli.logs import LineWithFields


@pytest.mark.parametrize(
    ("value", "printed"),
    [
        ("web", "web"),
        (7, "7"),
        ("", '""'),
        ("no such file", '"no such file"'),
        ('a "b"', r'"a \"b\""'),
        ("two\nlines\x1b[31m", r'"two\nlines\x1b[31m"'),
    ],
)
def test_fields_follow_the_message(value: object, printed: str) -> None:
    record = logging.makeLogRecord(
        {"name": "kubelet", "levelname": "WARNING", "msg": "a pod failed", "reason": value}
    )
    assert (
        LineWithFields().format(record).endswith(f"WARNING kubelet a pod failed reason={printed}")
    )


def test_a_field_in_the_message_is_not_repeated_and_forges_no_line() -> None:
    record = logging.makeLogRecord({"msg": "failed: %s", "args": ("a\nb",), "why": "a\nb", "n": 1})
    assert LineWithFields().format(record).endswith(r"failed: a\nb n=1")

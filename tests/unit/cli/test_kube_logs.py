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

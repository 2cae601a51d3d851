"""The client's errors can cross a process boundary."""

import inspect
import pickle

import pytest

import kvstore.client
from kvstore.base import errors as base_errors
from kvstore.base.errors import Code, KvstoreError
from kvstore.client import errors

ARGUMENTS = {Code: Code.ABORTED, int: 7, str: "text"}
CLASSES = {
    found
    for module in (kvstore.client, errors, base_errors)
    for name in getattr(module, "__all__", None) or vars(module)
    if inspect.isclass(found := getattr(module, name)) and issubclass(found, KvstoreError)
}


def instance_of(kind: type[KvstoreError]) -> KvstoreError:
    if not inspect.isfunction(kind.__init__):
        return kind("text")
    parameters = inspect.signature(kind).parameters.values()
    return kind(
        **{parameter.name: ARGUMENTS.get(parameter.annotation, 7) for parameter in parameters}
    )


@pytest.mark.parametrize("kind", sorted(CLASSES, key=str), ids=lambda kind: kind.__name__)
def test_an_error_survives_pickling(kind: type[KvstoreError]) -> None:
    error = instance_of(kind)
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (kind, str(error), vars(error))

"""Parses the YAML or JSON files that the server's flags name."""

import re
from typing import TYPE_CHECKING, TypeVar

import msgspec

from kvstore.base.saved_text import text_of
from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.kube_api.yaml_text import load_first_yaml

if TYPE_CHECKING:
    import yaml
else:
    yaml = LazyModule("yaml")

_Parsed = TypeVar("_Parsed")
_LIKE_A_SECRET = re.compile(r"[A-Za-z0-9+/]{22,}=*")
"""At least 16 bytes in base64. A typo can turn a secret into a field's name or a YAML tag."""


class InvalidFile(Exception):
    """A configuration file is malformed; the message names the line or the field."""


def parsed(content: bytes, form: type[_Parsed]) -> _Parsed:
    """Return a file's first document as a `form`. As in Go, a field that is null is missing.

    Raises:
        InvalidFile: it is not one.
    """
    try:
        document = _without_nulls(load_first_yaml(text_of(content).encode()))
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        raise InvalidFile(_LIKE_A_SECRET.sub("...", str(error))) from None
    return converted(document, form)


def converted(document: object, form: type[_Parsed]) -> _Parsed:
    """Like `parsed`, for a part of a file."""
    try:
        return msgspec.convert(document, form)
    except msgspec.ValidationError as error:
        raise InvalidFile(_LIKE_A_SECRET.sub("...", str(error))) from None


def _without_nulls(value: object) -> object:
    if isinstance(value, dict):
        return {key: _without_nulls(field) for key, field in value.items() if field is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value

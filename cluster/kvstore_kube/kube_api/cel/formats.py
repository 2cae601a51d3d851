"""CEL string formats: `format.dns1123Label().validate(self.name)`, and `'%d'.format([1])`."""

import base64
import re
import uuid
from collections.abc import Callable, Mapping
from datetime import date, datetime
from typing import Any
from urllib.parse import urlsplit

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.cel.library import optional
from kvstore_kube.kube_api.objects import quoted

NAMESPACE = "format"
"""The namespace of the named formats, which the CEL library treats as a variable."""


def _read_by(read: Callable[[str], object], problem: str) -> names.NameRule:
    def problems(text: str) -> list[str]:
        try:
            read(text)
        except ValueError:
            return [problem]
        return []

    return problems


def _uri(text: str) -> None:
    if not text.startswith("/") and not urlsplit(text).scheme:
        raise ValueError(text)


_FORMATS: Mapping[str, names.NameRule] = {
    "dns1123Label": names.dns_label,
    "dns1123Subdomain": names.dns_subdomain,
    "dns1035Label": names.dns_1035_label,
    "qualifiedName": names.qualified_name,
    "dns1123LabelPrefix": names.as_prefix(names.dns_label),
    "dns1123SubdomainPrefix": names.as_prefix(names.dns_subdomain),
    "dns1035LabelPrefix": names.as_prefix(names.dns_1035_label),
    "labelValue": names.label_value,
    "uri": _read_by(_uri, "invalid URI for request"),
    "uuid": _read_by(uuid.UUID, "does not match the UUID format"),
    "byte": _read_by(lambda text: base64.b64decode(text, validate=True), "invalid base64"),
    "date": _read_by(date.fromisoformat, "invalid date"),
    "datetime": _read_by(datetime.fromisoformat, "invalid datetime"),
}


def _validate(name: str, text: str) -> Any:
    """Return a string's format errors as a CEL optional, which is empty if it is valid."""
    return optional(_FORMATS[name](text) or None)


def _named(_: str, name: str) -> Any:
    return optional(name if name in _FORMATS else None)


_VERB = re.compile(r"%(?:\.(\d+))?([a-zA-Z%])")


def _filled(text: str, values: list[Any]) -> str:
    """Return a format string with its verbs replaced by `values`.

    Raises:
        ValueError: there are too few values, or one has the wrong type.
    """
    waiting = iter(values)

    def shown(found: re.Match[str]) -> str:
        precision, verb = found.groups()
        if verb == "%":
            return "%"
        try:
            value = next(waiting)
        except StopIteration:
            raise ValueError(f"index {len(values)} out of range") from None
        if verb == "s":
            return _text(value)
        if verb in "fe":
            return f"{float(value):.{precision or 6}{verb}}"
        if verb in "xX" and isinstance(value, str | bytes):
            digits = (value.encode() if isinstance(value, str) else value).hex()
            return digits if verb == "x" else digits.upper()
        if verb not in "dboxX":
            raise ValueError(f'could not parse formatting clause: unrecognized "{verb}"')
        return f"{value:{verb}}"

    return _VERB.sub(shown, text)


def _text(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return f"[{', '.join(map(_text, value))}]"
    if isinstance(value, dict):
        pairs = (f"{_text(key)}: {_text(value[key])}" for key in sorted(value))
        return f"{{{', '.join(pairs)}}}"
    return "null" if value is None else str(value)


FORMATS: Mapping[str, Callable[..., Any]] = {
    **{name: (lambda _, name=name: name) for name in _FORMATS},
    "named": _named,
    "validate": _validate,
    "format": _filled,
    "quote": lambda _, text: quoted(text),
}

"""YAML as etcd parses it: the type of an unquoted scalar depends on the setting.

PyYAML infers the type from the text, by YAML 1.1 rules that Go's library does not share: it reads
`1:30` as 90, and `4e9` as a string. Here scalars keep their text, and the caller converts them.
"""

import re

import yaml

_FLOAT = re.compile(r"[-+]?(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?", re.ASCII)
_OLD_OCTAL = re.compile(r"[-+]?0[0-7]+")
_BOOLEANS = {
    **dict.fromkeys(("y", "yes", "true", "on"), True),
    **dict.fromkeys(("n", "no", "false", "off"), False),
}
_NULLS = frozenset(("", "~", "null", "Null", "NULL"))


class Unquoted(str):
    """An unquoted YAML scalar."""

    __slots__ = ()


class _Loader(yaml.SafeLoader):
    """Constructs mappings, lists, strings, `Unquoted` scalars, and None for empty values."""

    yaml_implicit_resolvers = {  # noqa: RUF012  # declared so by the base class
        "<": [("tag:yaml.org,2002:merge", re.compile("<<$"))],
        None: [("!unquoted", re.compile(""))],
    }


def _unquoted(loader: yaml.SafeLoader, node: yaml.Node) -> Unquoted | None:
    assert isinstance(node, yaml.ScalarNode)
    text = str(loader.construct_scalar(node))
    return None if text in _NULLS else Unquoted(text)


_Loader.add_constructor("!unquoted", _unquoted)
for _kind in ("int", "float", "bool", "merge"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_kind}", _unquoted)


def load(content: str) -> object:
    """Parse the first document.

    Raises:
        yaml.YAMLError: `content` is not valid YAML.
    """
    try:
        return next(yaml.load_all(content, _Loader), None)
    except RecursionError as problem:
        raise yaml.YAMLError("the document is nested too deeply") from problem


def integer(text: str) -> int:
    """Parse a scalar that Go accepts as an integer: `10000`, `1_000`, `0x10`, `017`, `4e9`.

    Raises:
        ValueError: `text` is not an integer.
    """
    digits = text.replace("_", "")
    if _OLD_OCTAL.fullmatch(digits):
        return int(digits, 8)
    if _FLOAT.fullmatch(digits):
        number = float(digits)
        return int(digits) if digits.lstrip("+-").isdecimal() else _whole(number)
    return int(digits, 0)


def _whole(number: float) -> int:
    if not number.is_integer():
        raise ValueError(f"{number} is not an integer")
    return int(number)


def boolean(text: str) -> bool:
    """Parse `true`, `on`, `yes`, `y` or their opposites, in lower, title or upper case.

    Raises:
        ValueError: `text` is not a boolean.
    """
    value = _BOOLEANS.get(text.lower())
    if value is None or text not in (text.lower(), text.upper(), text.capitalize()):
        raise ValueError(f"{text} is neither true nor false")
    return value

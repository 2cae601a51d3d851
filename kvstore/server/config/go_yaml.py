"""YAML as etcd reads it: an unquoted word is text, a number or a boolean, as its flag wants.

PyYAML decides by the looks of a word, and by rules of YAML 1.1 that Go's library does not share:
`1:30` is 90 there, and `4e9` a text. Here words keep their text, and the caller converts them.
"""

import re

import yaml

_FLOAT = re.compile(r"[-+]?(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?", re.ASCII)
_OLD_OCTAL = re.compile(r"[-+]?0[0-7]+")
_TRUTHS = {
    **dict.fromkeys(("y", "yes", "true", "on"), True),
    **dict.fromkeys(("n", "no", "false", "off"), False),
}
_NULLS = frozenset(("", "~", "null", "Null", "NULL"))


class Plain(str):
    """A text that stood without quotes."""

    __slots__ = ()


class _Loader(yaml.SafeLoader):
    """Constructs mappings, lists, texts, `Plain` words, and None for empty values."""

    yaml_implicit_resolvers = {  # noqa: RUF012 - as in the class above
        "<": [("tag:yaml.org,2002:merge", re.compile("<<$"))],
        None: [("!plain", re.compile(""))],
    }


def _plain(loader: yaml.SafeLoader, node: yaml.Node) -> Plain | None:
    assert isinstance(node, yaml.ScalarNode)
    text = str(loader.construct_scalar(node))
    return None if text in _NULLS else Plain(text)


_Loader.add_constructor("!plain", _plain)
for _kind in ("int", "float", "bool", "merge"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_kind}", _plain)


def load(content: str) -> object:
    """Return the content of the first document.

    Raises:
        yaml.YAMLError: it is no YAML.
    """
    try:
        return next(yaml.load_all(content, _Loader), None)
    except RecursionError as problem:
        raise yaml.YAMLError("it is nested too deeply") from problem


def whole_number(text: str) -> int:
    """Read a number that Go takes for a whole one: `10000`, `1_000`, `0x10`, `017`, `4e9`.

    Raises:
        ValueError: `text` is not a whole number.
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
        raise ValueError(f"{number} is no whole number")
    return int(number)


def truth(text: str) -> bool:
    """Read `true`, `on`, `yes`, `y` or the contrary, in `small`, `Mixed` or `CAPITAL` letters.

    Raises:
        ValueError: `text` is none of these words.
    """
    found = _TRUTHS.get(text.lower())
    if found is None or text not in (text.lower(), text.upper(), text.capitalize()):
        raise ValueError(f"{text} is neither true nor false")
    return found

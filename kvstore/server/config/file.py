"""etcd's YAML configuration file (`--config-file`), as versions 3.4 to 3.7 read it.

It holds the settings of the flags under the same names, some of them in groups. With a file, flags
and variables are ignored, and the log says so.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import NamedTuple

from kvstore.base.go_values import boolean, duration_s, integer, natural
from kvstore.base.saved_text import NotText, text_of
from kvstore.server.config.flags import (
    FLAGS,
    Flag,
    FlagError,
    retention,
)

GROUPS: Mapping[str, Mapping[str, str]] = {
    "": {"grpc-additional-server-options": ""},
    "client-transport-security": {
        "allowed-cn": "client-cert-allowed-cn",
        "allowed-hostname": "client-cert-allowed-hostname",
        "allowed-hostnames": "client-cert-allowed-hostname",
        "client-allowed-hostname": "client-cert-allowed-hostname",
        "skip-client-san-verification": "",
    },
    "peer-transport-security": {
        "allowed-cn": "peer-cert-allowed-cn",
        "allowed-hostname": "peer-cert-allowed-hostname",
        "allowed-hostnames": "peer-cert-allowed-hostname",
    },
    "socket-options": {
        "reuse-port": "socket-reuse-port",
        "reuse-address": "socket-reuse-address",
    },
    "discovery-config": {"token": "discovery-token"},
    "discovery-config.client": {
        "endpoints": "discovery-endpoints",
        "request-timeout": "discovery-request-timeout",
        "dial-timeout": "discovery-dial-timeout",
        "keepalive-time": "discovery-keepalive-time",
        "keepalive-timeout": "discovery-keepalive-timeout",
        "max-request-bytes": "",
        "max-recv-bytes": "",
    },
    "discovery-config.client.secure": {
        "cert": "discovery-cert",
        "key": "discovery-key",
        "cacert": "discovery-cacert",
        "server-name": "",
        "insecure-transport": "discovery-insecure-transport",
        "insecure-skip-tls-verify": "discovery-insecure-skip-tls-verify",
    },
    "discovery-config.client.auth": {
        "username": "discovery-user",
        "password": "discovery-password",
        "token": "",
    },
}
"""The flag of each setting in a group; empty: it has no meaning here."""
_PREFIXES = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""The other settings of these groups are flags with this prefix."""

_HARD_SPACE = re.compile("^\\s*\u00a0|:\u00a0|\u00a0\\s*$")
_UNITS_NS = (("s", 1_000_000_000), ("ms", 1_000_000))
_EXPECTED: Mapping[Callable[[str], object], str] = {
    natural: "a whole number",
    integer: "a whole number",
    boolean: "true or false",
    duration_s: "a number of nanoseconds, or a duration such as 10s",
}
"""The values that a flag expects, if its own error says too little."""


class FileSettings(NamedTuple):
    """The settings in a configuration file."""

    values: dict[str, str]
    """By flag, each as the flag would be written."""
    without_effect: tuple[str, ...]
    """Settings in the file that have no effect here."""


def read_config_file(path: Path) -> FileSettings:
    """Return the settings of a file.

    Raises:
        FlagError: it cannot be read, or has an unknown setting or an invalid value.
    """
    # Few members have such a file, and the library takes long to load.
    import yaml  # noqa: PLC0415

    from kvstore.server.config import go_yaml  # noqa: PLC0415

    try:
        text = text_of(path.read_bytes())
        _refuse_hard_spaces(text)
        content = go_yaml.load(text)
        return _settings({} if content is None else content)
    except (OSError, NotText, yaml.YAMLError, _Unfit) as problem:
        reason = " ".join(str(problem).split())
        raise FlagError(f"error loading config file {path}: {reason}") from problem


class _Unfit(Exception):
    """A setting cannot be obeyed; the text says which one, and why."""


def _refuse_hard_spaces(text: str) -> None:
    """Refuse no-break spaces where people see a space, and YAML a letter.

    They come with text copied from web pages, and would become part of a name or a path.
    """
    for number, line in enumerate(text.splitlines(), 1):
        setting = line.partition(" #")[0]
        if _HARD_SPACE.search(setting) and not setting.lstrip().startswith("#"):
            raise _Unfit(f"line {number} has a no-break space: put an ordinary one in its place")


def _settings(content: object) -> FileSettings:
    if not isinstance(content, Mapping):
        raise _Unfit("it holds no settings")
    values: dict[str, str] = {}
    without_effect = []
    for name, flag_name, value in _entries(content):
        flag = FLAGS.get(flag_name)
        if flag is None and flag_name:
            raise _Unfit(_unknown(name))
        if value is None:
            continue
        if flag is None:
            without_effect.append(name)
            continue
        text = _written(flag, name, value)
        if flag.name == "logger" and text == "capnslog":  # of 3.4; its lines are no JSON
            without_effect.append(f"{name}={text}")
        elif text and (flag_name == flag.name or flag.name not in values):  # a newer name wins
            values[flag.name] = text
    return FileSettings(values, tuple(without_effect))


def _entries(
    content: Mapping[object, object], group: str = ""
) -> Iterator[tuple[str, str, object]]:
    """Yield name, flag and value of each setting."""
    flags, prefix = GROUPS.get(group, {}), _PREFIXES.get(group)
    for key, value in content.items():
        name = str(key)
        if name not in flags and name not in FLAGS:
            name = name.lower()  # Go finds fields in any case
        path = f"{group}.{name}" if group else name
        if path in GROUPS:
            if isinstance(value, Mapping):
                yield from _entries(value, path)
            elif value is not None:
                raise _Unfit(f"{path} is a group of settings, not a value")
        else:
            is_flag = not group or prefix is not None
            yield path, flags.get(name, f"{prefix or ''}{name}" if is_flag else path), value


def _written(flag: Flag, name: str, value: object) -> str:
    """Return a value as the flag would be written; empty if the default is left in force."""
    if isinstance(value, list) and not any(isinstance(item, list | Mapping) for item in value):
        text = ",".join(str(item) for item in value if item is not None)
    elif isinstance(value, str):
        text = _converted(flag, value)
    else:
        raise _Unfit(f"{name} is one value, not a group of settings")
    if not text and not flag.is_boolean:
        return ""
    try:
        flag.check(text)
    except ValueError as problem:
        expected = _EXPECTED.get(flag.check)
        reason = f"{expected} is expected" if expected else problem
        raise _Unfit(f'invalid value "{value}" for {name}: {reason}') from problem
    return text


def _converted(flag: Flag, text: str) -> str:
    """Return an unquoted value as its flag is written; a quoted one stays as it is."""
    from kvstore.server.config import go_yaml  # noqa: PLC0415

    if not isinstance(text, go_yaml.Plain):
        return text
    try:
        if flag.check is boolean:
            return str(go_yaml.truth(text)).lower()
        if flag.check in (natural, integer, retention):
            return str(go_yaml.whole_number(text))
        if flag.check is duration_s:
            return _duration(go_yaml.whole_number(text))
    except ValueError:
        pass  # a text such as `10s` or `1`, which the flag may take
    return str(text)


def _duration(nanoseconds: int) -> str:
    for unit, length in _UNITS_NS:
        if nanoseconds % length == 0:
            return f"{nanoseconds // length}{unit}"
    return f"{nanoseconds}ns"


def _unknown(name: str) -> str:
    names = [
        *FLAGS,
        *(f"{group}.{one}" for group, flags in GROUPS.items() for one in flags if group),
    ]
    close = get_close_matches(name, names, n=1, cutoff=0.8)
    return f"unknown setting {name!r}" + (f", did you mean {close[0]!r}?" if close else "")

"""etcd's YAML configuration file (`--config-file`), as versions 3.4 to 3.7 read it.

Its settings have the names of the flags, and some are nested in groups. If a file is given, flags
and environment variables are ignored, and a warning is logged.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import NamedTuple

from kvstore.base.go_values import boolean, duration_s, integer, natural
from kvstore.base.saved_text import NotText, text_of
from kvstore.server.config.flags import FLAGS, Flag, retention
from kvstore.server.config.parser import FlagError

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
"""For each group, the flag of each setting; empty if the setting has no effect in kvstore."""
_PREFIXES = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""The remaining settings of these groups map to flags with this prefix."""

_NO_BREAK_SPACE = re.compile("^\\s*\u00a0|:\u00a0|\u00a0\\s*$")
_UNITS_NS = (("s", 1_000_000_000), ("ms", 1_000_000))
_EXPECTED: Mapping[Callable[[str], object], str] = {
    natural: "an integer",
    integer: "an integer",
    boolean: "true or false",
    duration_s: "a number of nanoseconds, or a duration such as 10s",
}
"""What each kind of flag expects, for a better message than Go's "parse error"."""


class FileSettings(NamedTuple):
    """The settings in a configuration file."""

    values: dict[str, str]
    """The values by flag name, in command line syntax."""
    without_effect: tuple[str, ...]
    """The settings in the file that have no effect in kvstore."""


def read_config_file(path: Path) -> FileSettings:
    """Parse a configuration file.

    Raises:
        FlagError: the file is unreadable, or has an unknown setting or an invalid value.
    """
    # Imported lazily: PyYAML is slow to import, and few members use a file.
    import yaml  # noqa: PLC0415

    from kvstore.server.config import go_yaml  # noqa: PLC0415

    try:
        text = text_of(path.read_bytes())
        _reject_no_break_spaces(text)
        content = go_yaml.load(text)
        return _settings({} if content is None else content)
    except (OSError, NotText, yaml.YAMLError, _InvalidSetting) as problem:
        reason = " ".join(str(problem).split())
        raise FlagError(f"error loading config file {path}: {reason}") from problem


class _InvalidSetting(Exception):
    """A setting is invalid; the message says which one and why."""


def _reject_no_break_spaces(text: str) -> None:
    """Reject no-break spaces that look like whitespace but are ordinary characters to YAML.

    They come from text copied off web pages, and would silently become part of a name or a path.
    """
    for number, line in enumerate(text.splitlines(), 1):
        setting = line.partition(" #")[0]
        if _NO_BREAK_SPACE.search(setting) and not setting.lstrip().startswith("#"):
            raise _InvalidSetting(
                f"line {number} has a no-break space: replace it with an ordinary space"
            )


def _settings(content: object) -> FileSettings:
    if not isinstance(content, Mapping):
        raise _InvalidSetting("the file is not a YAML mapping")
    values: dict[str, str] = {}
    without_effect = []
    for name, flag_name, value in _entries(content):
        flag = FLAGS.get(flag_name)
        if flag is None and flag_name:
            raise _InvalidSetting(_unknown(name))
        if value is None:
            continue
        if flag is None:
            without_effect.append(name)
            continue
        text = _flag_text(flag, name, value)
        if flag.name == "logger" and text == "capnslog":  # etcd 3.4's text logger
            without_effect.append(f"{name}={text}")
        elif text and (flag_name == flag.name or flag.name not in values):  # aliases lose
            values[flag.name] = text
    return FileSettings(values, tuple(without_effect))


def _entries(
    content: Mapping[object, object], group: str = ""
) -> Iterator[tuple[str, str, object]]:
    """Yield the path, flag name and value of each setting."""
    flags, prefix = GROUPS.get(group, {}), _PREFIXES.get(group)
    for key, value in content.items():
        name = str(key)
        if name not in flags and name not in FLAGS:
            name = name.lower()  # Go matches field names case-insensitively
        path = f"{group}.{name}" if group else name
        if path in GROUPS:
            if isinstance(value, Mapping):
                yield from _entries(value, path)
            elif value is not None:
                raise _InvalidSetting(f"{path} is a group of settings, not a value")
        else:
            is_flag = not group or prefix is not None
            yield path, flags.get(name, f"{prefix or ''}{name}" if is_flag else path), value


def _flag_text(flag: Flag, name: str, value: object) -> str:
    """Convert a value to command line syntax; return "" to keep the default."""
    if isinstance(value, list) and not any(isinstance(item, list | Mapping) for item in value):
        text = ",".join(str(item) for item in value if item is not None)
    elif isinstance(value, str):
        text = _converted(flag, value)
    else:
        raise _InvalidSetting(f"{name} is one value, not a group of settings")
    if not text and not flag.is_boolean:
        return ""
    try:
        flag.check(text)
    except ValueError as problem:
        expected = _EXPECTED.get(flag.check)
        reason = f"{expected} is expected" if expected else problem
        raise _InvalidSetting(f'invalid value "{value}" for {name}: {reason}') from problem
    return text


def _converted(flag: Flag, text: str) -> str:
    """Convert an unquoted scalar to its flag's syntax; a quoted one is returned unchanged."""
    from kvstore.server.config import go_yaml  # noqa: PLC0415

    if not isinstance(text, go_yaml.Unquoted):
        return text
    try:
        if flag.check is boolean:
            return str(go_yaml.boolean(text)).lower()
        if flag.check in (natural, integer, retention):
            return str(go_yaml.integer(text))
        if flag.check is duration_s:
            return _duration(go_yaml.integer(text))
    except ValueError:
        pass  # such as `10s` or `1`, which the flag's own parser may accept
    return str(text)


def _duration(nanoseconds: int) -> str:
    for unit, length in _UNITS_NS:
        if nanoseconds % length == 0:
            return f"{nanoseconds // length}{unit}"
    return f"{nanoseconds}ns"


def _unknown(name: str) -> str:
    names = [
        *FLAGS,
        *(f"{group}.{flag}" for group, flags in GROUPS.items() for flag in flags if group),
    ]
    close = get_close_matches(name, names, n=1, cutoff=0.8)
    return f"unknown setting {name!r}" + (f", did you mean {close[0]!r}?" if close else "")

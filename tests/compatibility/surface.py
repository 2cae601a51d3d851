"""Describes the public surface of the installed version: Python API, protobuf, CLI and HTTP.

`python tests/compatibility/surface.py` prints it as JSON. docs/reference/api.md says what is
public. This file imports no other test code, so that the interpreter of the last release can run it
on the version that it has installed.
"""

import ast
import importlib
import inspect
import json
import re
import sys
import textwrap
import urllib.error
import urllib.request
from collections.abc import Iterator
from enum import Enum
from importlib.metadata import entry_points
from pathlib import Path
from types import ModuleType
from typing import Any

import click
from google.protobuf.descriptor import Descriptor, EnumDescriptor

from kvstore.cli.umbrella import main as kvstore
from kvstore.ctl.commands import root as kvstorectl
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.server.config.flags import FLAGS
from kvstore.testing import Cluster
from kvstore_kube.cli.kube_apiserver import kube_apiserver

Described = dict[str, Any]

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "api.md"


def listed(heading: str) -> dict[str, tuple[str, ...]]:
    """Return the table under a heading of `PAGE`: each first cell, and the names in the second."""
    section = PAGE.read_text().split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    rows = re.findall(r"^\| `([^`]+)` \|([^|]*)\|", section, re.MULTILINE)
    return {first: tuple(re.findall(r"`(\w+)`", second)) for first, second in rows}


MESSAGES = listed("Protobuf modules")
"""The public protobuf modules, and their stubs."""
MODULES = listed("Modules") | {f"{path}_grpc": stubs for path, stubs in MESSAGES.items() if stubs}
"""The other public modules, and their public names; no names means all that a module exports."""
_FORMER_MODULES = {
    path.replace("kvstore_kube", "cluster"): names
    for path, names in MODULES.items()
    if path.startswith(("kvstore_kube.informer", "kvstore_kube.testing"))
}

PACKAGES = frozenset(("kvstore", "kvstore_kube", "cluster"))
"""The packages whose classes are described; `cluster` is the former name of kvstore_kube."""
GROUPS = (
    "console_scripts",
    "kvstore.commands",
    "kvstore.companions",
    "pytest11",
    "torchrun.handlers",
)

_PROTOCOLS = frozenset(
    f"__{name}__"
    for names in ("enter exit aenter aexit", "iter next aiter anext", "eq ne lt gt", "len call")
    for name in names.split()
)
"""The special methods behind `with`, `for` and operators."""


def surface() -> dict[str, Described]:
    """Describe the installed version, as JSON-serializable values."""
    return {
        "python": dict(python_names()),
        "messages": dict(messages()),
        "entry points": dict(sorted(_entry_points())),
        "flags of kvstored": flags(),
        "commands": dict(commands()),
        "http": http_responses(),
    }


# --- Python


def python_names() -> Iterator[tuple[str, Described]]:
    """Yield the description of each documented name, and those of its members."""
    for path, chosen in (MODULES | _FORMER_MODULES).items():
        module = importlib.import_module(path)
        for name in chosen or _exported(module):
            found = getattr(module, name)
            yield f"{path}.{name}", _described(found)
            if inspect.isclass(found):
                for member, description in _members(found):
                    yield f"{path}.{name}.{member}", description


def _exported(module: ModuleType) -> list[str]:
    """Return the module's `__all__`, or else its constants."""
    return sorted(getattr(module, "__all__", None) or filter(str.isupper, vars(module)))


def _described(found: object) -> Described:
    if inspect.isclass(found):
        # The base classes that user code may name in `except` and `isinstance`.
        bases = [
            base.__name__
            for base in found.__mro__[1:-1]
            if base.__module__ == "builtins" or issubclass(base, Exception)
        ]
        is_called = _is_ours(inspect.getattr_static(found, "__init__")) and not issubclass(
            found, Enum
        )
        return {"is": "class", "bases": bases} | (_parameters(found) if is_called else {})
    if inspect.isroutine(found) and callable(found):  # other descriptors count as routines too
        is_coroutine = inspect.iscoroutinefunction(found)
        return {"is": "coroutine function" if is_coroutine else "function"} | _parameters(found)
    return {"is": "value"}


def _members(owner: type) -> Iterator[tuple[str, Described]]:
    """Yield the members of a class, except those inherited from other packages."""
    for kind in reversed(owner.__mro__):
        if not _is_ours(kind):
            continue
        for name in _attributes_set_by(kind):
            yield name, {"is": "value"}
        for name in (*vars(kind), *getattr(kind, "__dataclass_fields__", ())):
            if name in _PROTOCOLS:
                yield name, {"is": "protocol"}
            elif name[0] != "_":
                found = inspect.getattr_static(owner, name, None)
                if isinstance(found, staticmethod | classmethod):
                    found = getattr(owner, name)
                yield name, _described(found)


def _is_ours(found: Any) -> bool:
    return getattr(found, "__module__", "").partition(".")[0] in PACKAGES


def _attributes_set_by(kind: type) -> list[str]:
    """Return the public attributes that the constructor of a class sets."""
    constructor = vars(kind).get("__init__")
    if not inspect.isfunction(constructor) or hasattr(kind, "__dataclass_fields__"):
        return []
    tree = ast.parse(textwrap.dedent(inspect.getsource(constructor)))
    return [
        node.attr
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute)
        and isinstance(node.ctx, ast.Store)
        and isinstance(node.value, ast.Name)
        and node.value.id == "self"
        and node.attr[0] != "_"
    ]


def _parameters(found: Any) -> Described:
    """Describe a signature as [name, kind, default] per parameter; None means no default."""
    try:
        parameters = inspect.signature(found).parameters.values()
    except ValueError:
        return {}  # a builtin without a signature
    return {
        "parameters": [
            [each.name, each.kind.description, _default(each)]
            for each in parameters
            if each.name != "self"
        ]
    }


def _default(parameter: inspect.Parameter) -> str | None:
    value = parameter.default
    if value is inspect.Parameter.empty:
        return None
    return repr(value) if _has_stable_repr(value) else "something"


def _has_stable_repr(value: object) -> bool:
    """Whether the value's repr is stable across versions."""
    if type(value) is tuple:
        return all(map(_has_stable_repr, value))
    return type(value) in {type(None), bool, int, float, str, bytes}


def messages() -> Iterator[tuple[str, Described]]:
    """Yield the fields, enums and methods of the protobuf contract, with numbers and types."""
    for path in MESSAGES:
        file = importlib.import_module(path).DESCRIPTOR
        for message in file.message_types_by_name.values():
            yield from _fields(message)
        for enum in file.enum_types_by_name.values():
            yield from _numbers(enum)
        for service in file.services_by_name.values():
            for method in service.methods:
                kinds = [method.input_type.full_name, method.output_type.full_name]
                yield method.full_name, {"is": "method", "types": kinds}


def _fields(message: Descriptor) -> Iterator[tuple[str, Described]]:
    for field in message.fields:
        kind = field.message_type or field.enum_type
        yield (
            field.full_name,
            {"is": "field", "number": field.number, "type": kind.full_name if kind else field.type},
        )
    for enum in message.enum_types:
        yield from _numbers(enum)
    for nested in message.nested_types:
        yield from _fields(nested)


def _numbers(enum: EnumDescriptor) -> Iterator[tuple[str, Described]]:
    for value in enum.values:
        yield f"{enum.full_name}.{value.name}", {"is": "constant", "number": value.number}


# --- command lines


def _entry_points() -> Iterator[tuple[str, Described]]:
    for group in GROUPS:
        for found in entry_points(group=group):
            if found.dist is not None and found.dist.name == "kvstore-raft":
                yield f"{group}: {found.name}", {"is": "entry point"}


def flags() -> dict[str, Described]:
    """Describe the server's flags, each of which is also an `ETCD_*` variable."""
    return {
        f"--{name}": {"is": flag.use.value, "default": flag.default}
        for name, flag in sorted(FLAGS.items())
    }


def commands() -> Iterator[tuple[str, Described]]:
    """Yield every command with its options and arguments."""
    roots = {"kvstore": kvstore, "kvstorectl": kvstorectl, "kube-apiserver": kube_apiserver}
    for name in listed("Commands"):
        if name != "kvstored":  # `flags` describes it
            yield from _commands(roots[name], click.Context(roots[name], info_name=name))


def _commands(command: click.Command, context: click.Context) -> Iterator[tuple[str, Described]]:
    path = context.command_path
    yield path, {"is": "command"}
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for number, argument in enumerate(arguments, 1):
        yield f"{path} <{number}>", _taken(argument)
    for option in command.params:
        if isinstance(option, click.Option):
            for name in (*option.opts, *option.secondary_opts):
                yield f"{path} {name}", _taken(option) | _default_of(option, context)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            found = command.get_command(context, name)
            assert found is not None
            yield from _commands(found, click.Context(found, info_name=name, parent=context))


def _taken(parameter: click.Parameter) -> Described:
    """Describe the values that a parameter accepts."""
    choices = parameter.type.choices if isinstance(parameter.type, click.Choice) else ()
    return {
        "is": "flag" if getattr(parameter, "is_flag", False) else "parameter",
        "words": parameter.nargs,
        "required": parameter.required,
        "repeated": bool(getattr(parameter, "multiple", False)),
        "choices": [getattr(choice, "value", choice) for choice in choices],
    }


def _default_of(option: click.Option, context: click.Context) -> Described:
    value = option.get_default(context, call=False)
    is_scalar = isinstance(value, int | float | str) and not isinstance(value, Enum)
    return {"default": str(value) if is_scalar and value is not False else ""}


# --- HTTP


def http_responses() -> dict[str, Described]:
    """Start a member, and describe the responses of its HTTP routes."""
    checks = [f"/{kind}/{name}" for kind, names in HealthChecks.names.items() for name in names]
    paths = ["/health", "/livez", "/readyz", *checks, "/version", "/metrics", "/debug/vars"]
    with Cluster() as cluster:
        address = f"http://{cluster.endpoints[0]}"
        responses = {f"GET {path}": _response(address + path) for path in paths}
    return responses | {f"POST {path}": {"is": route.method} for path, route in ROUTES.items()}


def _response(url: str) -> Described:
    try:
        with urllib.request.urlopen(url) as response:
            text = response.read().decode()
    except urllib.error.HTTPError as refusal:
        refusal.close()
        return {"is": f"refused with {refusal.code}"}
    if text[0] == "{":
        return {"is": "JSON", "names": sorted(json.loads(text))}
    series = re.findall(r"^[a-z_]+", text, re.MULTILINE)
    return {"is": "text", "names": sorted(set(series))}


if __name__ == "__main__":
    json.dump(surface(), sys.stdout, indent=0, ensure_ascii=False)

"""Parses an EncryptionConfiguration: which keys encrypt which resources. Pure.

No error message has a value from the file that could be a secret.
"""

import base64
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import Annotated, Literal

import msgspec

from kvstore_kube.apiserver.config_files import InvalidFile, parsed

IDENTITY, KMS = "identity", "kms"
_KEY_BYTES = {"aescbc": (16, 24, 32), "aesgcm": (16, 24, 32), "secretbox": (32,)}
_NOT_EMPTY = msgspec.Meta(min_length=1)
_FORMER_GROUPS = ("events.k8s.io", "extensions")

GroupResource = tuple[str, str]
"""A group and a plural name; in a rule, either may be `*`."""


@dataclass(frozen=True, slots=True)
class Key:
    """One key of a provider. `identity` and `kms` have one without a secret."""

    provider: str
    name: str = ""
    secret: bytes = field(default=b"", repr=False)


class _Key(msgspec.Struct, forbid_unknown_fields=True):
    name: Annotated[str, _NOT_EMPTY]
    secret: str


class _Keys(msgspec.Struct, forbid_unknown_fields=True):
    keys: Annotated[list[_Key], _NOT_EMPTY]


class _Provider(msgspec.Struct, forbid_unknown_fields=True):
    aescbc: _Keys | None = None
    aesgcm: _Keys | None = None
    secretbox: _Keys | None = None
    identity: dict[str, object] | None = None
    kms: dict[str, object] | None = None


class _Rule(msgspec.Struct, forbid_unknown_fields=True):
    resources: Annotated[list[str], _NOT_EMPTY]
    providers: Annotated[list[_Provider], _NOT_EMPTY]


class _File(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    api_version: Literal["apiserver.config.k8s.io/v1", "v1"]
    kind: Literal["EncryptionConfiguration", "EncryptionConfig"]
    resources: Annotated[list[_Rule], _NOT_EMPTY]


def parse(text: bytes) -> Mapping[GroupResource, tuple[Key, ...]]:
    """Return the keys of each resource and wildcard, in the order of the file.

    Raises:
        InvalidFile: kube-apiserver would refuse it too.
    """
    found: dict[GroupResource, tuple[Key, ...]] = {}
    for number, rule in enumerate(parsed(text, _File).resources):
        path = f"resources[{number}]"
        keys = tuple(
            key
            for index, provider in enumerate(rule.providers)
            for key in _keys(provider, f"{path}.providers[{index}]")
        )
        own = [_resource(name, path) for name in rule.resources]
        for name, resource in zip(rule.resources, own, strict=True):
            if sum(map(own.count, set(covering(resource)))) > 1:
                raise InvalidFile(f'{path}: "{name}" overlaps with another resource of the list')
            if ("*", "*") in found or (resource[0], "*") in found:
                raise InvalidFile(f'{path}: "{name}" is masked by an earlier wildcard')
            found[resource] = found.get(resource, ()) + keys
    return found


def covering(resource: GroupResource) -> tuple[GroupResource, ...]:
    """Return what a rule may name to cover a resource, from the most specific."""
    return resource, (resource[0], "*"), ("*", "*")


def name_of(resource: GroupResource) -> str:
    """Return a resource or a wildcard as the file names it."""
    group, plural = resource
    return f"{plural}.{group}" if group or plural == "*" else plural


def unknown_resources(
    configured: Iterable[GroupResource], known: Collection[GroupResource]
) -> list[str]:
    """Return a warning for each configured name that covers no known resource."""
    names = sorted({name_of(rule) for resource in known for rule in covering(resource)})
    warnings = []
    for name in map(name_of, configured):
        if name in names:
            continue
        plural = name.partition(".")[0]
        namesakes = [other for other in names if other.partition(".")[0] == plural]
        close = get_close_matches(name, namesakes or names, n=1, cutoff=0 if namesakes else 0.6)
        warnings.append(
            f'"{name}" is no known resource, so it encrypts nothing unless a CRD defines it later'
            + (f'; did you mean "{close[0]}"?' if close else "")
        )
    return warnings


def _resource(name: str, path: str) -> GroupResource:
    plural, _, group = name.partition(".")
    if name == "*" or not plural or (group == "*" and plural != "*") or name != name.lower():
        forms = "secrets, deployments.apps, *.apps, *. or *.*"
        raise InvalidFile(f'{path}: "{name}" is not a resource; write it like {forms}')
    if group in _FORMER_GROUPS:
        raise InvalidFile(f'{path}: "{name}": nothing is stored under the group {group}')
    return group, plural


def _keys(provider: _Provider, path: str) -> Iterator[Key]:
    given = [name for name in provider.__struct_fields__ if getattr(provider, name) is not None]
    if len(given) != 1:
        raise InvalidFile(
            f"{path}: expected exactly one of {', '.join(provider.__struct_fields__)}"
        )
    (name,) = given
    if name not in _KEY_BYTES:
        yield Key(name)
        return
    for key in getattr(provider, name).keys:
        what = f'{path}.{name}: the secret of the key "{key.name}"'
        try:  # Go skips line breaks, such as the one that a YAML block ends with
            secret = base64.b64decode("".join(key.secret.splitlines()), validate=True)
        except ValueError:
            raise InvalidFile(f"{what} is not base64") from None
        if len(secret) not in _KEY_BYTES[name]:
            sizes = " or ".join(map(str, _KEY_BYTES[name]))
            raise InvalidFile(f"{what} has {len(secret)} bytes, but needs {sizes}")
        yield Key(name, key.name, secret)

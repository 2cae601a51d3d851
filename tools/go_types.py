"""Reads the type declarations of Kubernetes' API packages: fields, struct tags and comment tags."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

_COMMENTS = r"((?:^[ \t]*(?://.*)?\n)*)"
_TYPE = re.compile(_COMMENTS + r"^type (\w+) (?:struct \{\n((?s:.*?))^\}|(= )?(\S+))", re.MULTILINE)
_FIELD = re.compile(_COMMENTS + r"^[ \t]*(?:\w+[ \t]+)?([*\[\]\w.]+)[ \t]+`(.*)`", re.MULTILINE)
_COMMENT_TAG = re.compile(r"^\s*// ?\+(.*\S)", re.MULTILINE)
_JSON_TAG = re.compile(r'json:"([^"]*)"')
_PROTOBUF_TAG = re.compile(r'protobuf:"\w+,(\d+),(?:[^"]*name=(\w+))?')
_IMPORT = re.compile(r'^(?:import|\t)\s*(\w*)\s*"(k8s\.io/[^"]+)"$', re.MULTILINE)
_WRAPPING = re.compile(r"(?:\*|\[\]|map\[[\w.]+\])*")
_CONSTANT = re.compile(
    r'^[ \t]*(?:const )?(?!type\b)(\w+)\s+(?:(\w+)\s*=|=\s*(\w+)\()\s*(?:"([^"]*)"|v1\.(\w+))',
    re.MULTILINE,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Field:
    """A field of a struct. An embedded struct that JSON inlines has no name."""

    name: str
    number: int | None
    wrapping: str
    """What precedes the type's name: `*`, `[]`, `map[string]`."""
    type: str
    options: list[str]
    """The options of the JSON tag, such as `omitempty`."""
    tags: list[str]


@dataclass(slots=True)
class Types:
    """The types of one release, by their names in OpenAPI."""

    structs: dict[str, list[Field]] = field(default_factory=dict)
    tags: dict[str, list[str]] = field(default_factory=dict)
    aliases: dict[str, str] = field(default_factory=dict)
    constants: dict[str, str] = field(default_factory=dict)
    values: dict[str, list[str]] = field(default_factory=dict)
    """The constants of each string type."""

    def read(self, directory: Path, import_path: str) -> None:
        """Add a package. A package whose constants it repeats must have been read before."""
        package = definition_prefix(import_path)
        for file in sorted(directory.glob("*.go")):
            if not file.name.startswith(("zz_", "generated", "types_swagger")) and (
                "_test" not in file.name
            ):
                self._read_file(file.read_text(), package)

    def _read_file(self, text: str, package: str) -> None:
        packages = {"": package} | {
            alias or path.rpartition("/")[2]: definition_prefix(path)
            for alias, path in _IMPORT.findall(text)
        }
        for comments, name, body, is_alias, other in _TYPE.findall(text):
            self.tags[f"{package}.{name}"] = _COMMENT_TAG.findall(comments)
            if is_alias:
                self.aliases[f"{package}.{name}"] = _qualified(other, packages)
            elif body:
                self.structs[f"{package}.{name}"] = list(_fields(body, packages))
        for name, before, around, value, other in _CONSTANT.findall(text):
            self.constants[name] = self.constants[other] if other else value
            self.values.setdefault(f"{package}.{before or around}", []).append(self.constants[name])

    def resolved(self, name: str) -> str:
        """Return the type that `name` is an alias of, or `name`."""
        return self.aliases.get(name, name)

    def flattened(self, name: str) -> Iterator[Field]:
        """Yield the fields that a struct has in JSON, including those of embedded structs."""
        for member in self.structs.get(self.resolved(name), ()):
            if member.name:
                yield member
            else:
                yield from self.flattened(member.type)


def definition_prefix(import_path: str) -> str:
    """Return `io.k8s.api.core.v1` for `k8s.io/api/core/v1`."""
    return import_path.replace("k8s.io", "io.k8s").replace("/", ".")


def _qualified(name: str, packages: Mapping[str, str]) -> str:
    package, _, bare = name.rpartition(".")
    return f"{packages.get(package, package)}.{bare}"


def _fields(body: str, packages: Mapping[str, str]) -> Iterator[Field]:
    for comments, go_type, tags in _FIELD.findall(body):
        protobuf, json = _PROTOBUF_TAG.search(tags), _JSON_TAG.search(tags)
        if json is None and protobuf is None:
            continue
        # Types with custom marshaling have no JSON tags; their fields go by their protobuf names.
        name, *options = (json[1] if json else protobuf[2] if protobuf else "").split(",")
        bare = _WRAPPING.sub("", go_type, count=1)
        yield Field(
            name=name,
            number=int(protobuf[1]) if protobuf else None,
            wrapping=go_type.removesuffix(bare),
            type=_qualified(bare, packages),
            options=options,
            tags=_COMMENT_TAG.findall(comments),
        )

"""Adds a cluster's entries to the user's own kubeconfig, or removes them, preserving the rest.

Comments, order and quoting are preserved. All scalars are read as strings, since YAML would parse
`password: 1:20` as a number. A backup of the old file is kept in the same directory.
"""

import os
import re
from dataclasses import dataclass
from io import StringIO
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError
from ruamel.yaml.resolver import VersionedResolver
from ruamel.yaml.scalarstring import SingleQuotedScalarString

from kvstore.base.atomic_file import write_atomically
from kvstore.base.saved_text import NotText, encoding_of, text_of
from kvstore_kube.launcher.kubeconfig import Document

_SECTIONS = {"clusters": "cluster", "users": "user", "contexts": "context"}
_INDENTED_LIST = re.compile(r"^(?:clusters|users|contexts):[^\n]*\n +- ", re.MULTILINE)
COPY_SUFFIX = ".before-kvstore"


class BadKubeconfig(Exception):
    """The user's kubeconfig is invalid and cannot be edited."""


def default_path() -> Path:
    """Return the file that kubectl writes to: the first of KUBECONFIG, or `~/.kube/config`."""
    named = [part for part in os.environ.get("KUBECONFIG", "").split(os.pathsep) if part]
    return Path(named[0]) if named else Path.home() / ".kube" / "config"


@dataclass(slots=True)
class OwnKubeconfig:
    """A user's kubeconfig, open for changes; `save` writes them."""

    path: Path
    encoding: str
    yaml: YAML
    document: Document

    @classmethod
    def open(cls, path: Path) -> "OwnKubeconfig":
        """Read a kubeconfig; a missing file counts as an empty one.

        Raises:
            BadKubeconfig: the file is not a kubeconfig.
        """
        saved = path.read_bytes() if path.exists() else b""
        try:
            text = text_of(saved)
            yaml = _round_trip(text)
            document = yaml.load(text)
        except (NotText, YAMLError) as error:
            raise BadKubeconfig(f"{path}: {error}") from error
        if document in (None, ""):
            document = {"apiVersion": "v1", "kind": "Config"}
        if not isinstance(document, dict) or document.get("kind", "Config") != "Config":
            raise BadKubeconfig(f"{path} is not a kubeconfig")
        for section in _SECTIONS:
            entries = document.get(section) or []
            if not isinstance(entries, list) or not all(isinstance(e, dict) for e in entries):
                raise BadKubeconfig(f"{path}: {section} is not a list of entries")
        return cls(path, encoding_of(saved), yaml, document)

    def add(self, cluster: Document) -> str:
        """Merge a cluster's kubeconfig and make it current; return the name of its context.

        Existing entries of this cluster are replaced. If another cluster already has the name, a
        numeric suffix is added.
        """
        name = self.name_of(cluster) or self._free_name(cluster["current-context"])
        for section, part in _SECTIONS.items():
            content = dict(cluster[section][0][part])
            if section == "contexts":
                content |= {"cluster": name, "user": f"{name}-admin"}
            entry = {"name": f"{name}-admin" if section == "users" else name, part: content}
            self._replace(section, entry)
        self.document["current-context"] = name
        return name

    def remove(self, cluster: Document) -> str | None:
        """Remove a cluster's entries; return the name of its context, if there was one."""
        name = self.name_of(cluster)
        if name is None:
            return None
        for section in _SECTIONS:
            gone = f"{name}-admin" if section == "users" else name
            entries = self._entries(section)
            for index in reversed(range(len(entries))):
                if entries[index].get("name") == gone:
                    del entries[index]
        if self.document.get("current-context") == name:
            self.document["current-context"] = SingleQuotedScalarString("")
        return name

    def name_of(self, cluster: Document) -> str | None:
        """Return the name of the entry with the cluster's server address and CA, if any."""
        wanted = _identity(cluster["clusters"][0])
        names = (
            cluster["name"] for cluster in self._entries("clusters") if _identity(cluster) == wanted
        )
        return next(names, None)

    def save(self) -> None:
        """Write the file atomically, following a symlink."""
        path = self.path.resolve()
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.exists():
            write_atomically(
                path.with_name(path.name + COPY_SUFFIX), path.read_bytes(), is_secret=True
            )
        written = StringIO()
        self.yaml.dump(self.document, written)
        write_atomically(path, written.getvalue().encode(self.encoding), is_secret=True)

    def _entries(self, section: str) -> list[Any]:
        return self.document.get(section) or []

    def _replace(self, section: str, entry: Document) -> None:
        entries = self._entries(section)
        for index, present in enumerate(entries):
            if present.get("name") == entry["name"]:
                entries[index] = entry
                return
        entries.append(entry)
        self.document[section] = entries

    def _free_name(self, wanted: str) -> str:
        taken = {entry.get("name") for section in _SECTIONS for entry in self._entries(section)}
        name, number = wanted, 1
        while name in taken or f"{name}-admin" in taken:
            number += 1
            name = f"{wanted}-{number}"
        return name


def _identity(entry: Document) -> tuple[str, str]:
    cluster = entry.get("cluster") or {}
    return cluster.get("server", ""), cluster.get("certificate-authority-data", "")


def _round_trip(text: str) -> YAML:
    yaml = YAML()
    yaml.Resolver = _EverythingIsText
    yaml.preserve_quotes = True
    yaml.width = 1 << 30
    if _INDENTED_LIST.search(text):
        yaml.indent(mapping=2, sequence=4, offset=2)
    return yaml


class _EverythingIsText(VersionedResolver):
    """Resolves every scalar as a string, never as a number, date or boolean."""

    def add_version_implicit_resolver(self, *_: object) -> None:
        """Do not register implicit resolvers."""

    @property
    def versioned_resolver(self) -> dict[str, Any]:
        """The implicit resolvers, of which there are none."""
        return {}

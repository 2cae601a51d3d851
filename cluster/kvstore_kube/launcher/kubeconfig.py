"""Generates kubeconfigs."""

import base64
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from kvstore.base.atomic_file import write_atomically
from kvstore_kube.launcher.pki import Pair

Document = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """A cluster's address and one user's credentials for it."""

    name: str
    """The name of the cluster and context; the user entry is named `<name>-admin`."""
    server: str
    ca: bytes | None = None
    client: Pair | None = None
    namespace: str = "default"

    def document(self) -> Document:
        """Return a kubeconfig whose current context is this cluster and user."""
        cluster: Document = {"server": self.server}
        if self.ca is not None:
            cluster["certificate-authority-data"] = _encoded(self.ca)
        user: Document = {}
        if self.client is not None:
            user["client-certificate-data"] = _encoded(self.client.certificate)
            user["client-key-data"] = _encoded(self.client.key)
        user_name = f"{self.name}-admin"
        context = {"cluster": self.name, "user": user_name, "namespace": self.namespace}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": self.name, "cluster": cluster}],
            "users": [{"name": user_name, "user": user}],
            "contexts": [{"name": self.name, "context": context}],
            "current-context": self.name,
        }


def _encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def write(path: Path, document: Document) -> None:
    """Write a kubeconfig atomically, readable only by its owner."""
    path.parent.mkdir(parents=True, exist_ok=True)
    text: str = yaml.dump(document, Dumper=yaml.CSafeDumper, sort_keys=False)
    write_atomically(path, text.encode(), is_secret=True)

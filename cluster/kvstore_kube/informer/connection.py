"""Reads the API server's address and our credentials from a kubeconfig, or from inside a pod."""

import base64
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from kvstore.base.certificate_files import load_key_pair
from kvstore.base.saved_text import NotText, text_of
from kvstore.base.trust import client_context
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.yaml_text import load_yaml

_IN_POD = Path("/var/run/secrets/kubernetes.io/serviceaccount")


class BadKubeconfig(Exception):
    """A kubeconfig is invalid or incomplete."""


@dataclass(frozen=True, slots=True)
class Connection:
    """An API server's address and credentials. `token_file` is reread for each request."""

    server: str
    tls: ssl.SSLContext | None = None
    token: str = ""
    token_file: Path | None = None
    namespace: str = "default"
    certificate_authority: str = ""
    """The PEM CA bundle that verifies the server; empty means the system's trust store."""
    socket_path: str = ""
    """A Unix socket to connect to in place of the server's host and port."""

    def authorization(self) -> str:
        """Return the value of the Authorization header, or "" if there is no token."""
        token = self.token_file.read_text().strip() if self.token_file else self.token
        return f"Bearer {token}" if token else ""


def from_kubeconfig(path: Path | str, *, context: str = "") -> Connection:
    """Read a kubeconfig; `context` defaults to its current context.

    Raises:
        BadKubeconfig: the file is not a kubeconfig, or refers to a missing entry.
        OSError: the file, or a file that it refers to, cannot be read.
    """
    path = Path(path)
    try:
        config = load_yaml(text_of(path.read_bytes()), has_numbers=False)
    except (NotText, yaml.YAMLError) as error:
        raise BadKubeconfig(f"{path} is not valid YAML: {error}") from error
    if not isinstance(config, Mapping):
        raise BadKubeconfig(f"{path} is not a kubeconfig")
    name = context or string_at(config, "current-context")
    chosen = _named(config, "contexts", name, "context", path)
    cluster = _named(config, "clusters", string_at(chosen, "cluster"), "cluster", path)
    user = _named(config, "users", string_at(chosen, "user"), "user", path)
    server = string_at(cluster, "server").rstrip("/")
    if not server:
        raise BadKubeconfig(f"{path} names no server in context {name!r}")
    token_file = string_at(user, "tokenFile")
    return Connection(
        server,
        _tls(cluster, user, path.parent) if server.startswith("https:") else None,
        token=string_at(user, "token"),
        token_file=path.parent / token_file if token_file else None,
        namespace=string_at(chosen, "namespace") or "default",
        certificate_authority=_material(cluster, "certificate-authority", path.parent).decode(),
    )


def from_pod() -> Connection:
    """Return the in-cluster configuration, which uses the pod's service account.

    Raises:
        BadKubeconfig: this process is not in a pod with a service account.
    """
    host, port = (
        os.environ.get("KUBERNETES_SERVICE_HOST"),
        os.environ.get("KUBERNETES_SERVICE_PORT"),
    )
    token = _IN_POD / "token"
    if not host or not port or not token.exists():
        raise BadKubeconfig("not in a pod with a service account")
    return Connection(
        f"https://{f'[{host}]' if ':' in host else host}:{port}",
        client_context(file=_IN_POD / "ca.crt"),
        token_file=token,
        namespace=(_IN_POD / "namespace").read_text().strip(),
        certificate_authority=(_IN_POD / "ca.crt").read_text(),
    )


def _named(config: Mapping[str, Any], section: str, name: str, part: str, path: Path) -> JsonObject:
    for entry in list_at(config, section):
        if string_at(entry, "name") == name:
            return object_at(entry, part)
    raise BadKubeconfig(f"{path} has no {part} named {name!r}")


def _tls(cluster: JsonObject, user: JsonObject, folder: Path) -> ssl.SSLContext:
    """Return a TLS context that trusts the cluster's CA and presents the user's certificate."""
    if member(cluster, "insecure-skip-tls-verify") is True:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        context = client_context(pem=_material(cluster, "certificate-authority", folder) or None)
    certificate = _material(user, "client-certificate", folder)
    key = _material(user, "client-key", folder)
    if certificate and key:
        sources = ("the user's certificate", "its key")
        load_key_pair(context, certificate=certificate, key=key, sources=sources)
    return context


def _material(part: JsonObject, name: str, folder: Path) -> bytes:
    """Return the inline `<name>-data` field, or else the file that the `<name>` field points to."""
    if data := string_at(part, f"{name}-data"):
        return base64.b64decode(data)
    file = string_at(part, name)
    return (folder / file).read_bytes() if file else b""

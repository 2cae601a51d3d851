"""Reads the API server's address and our credentials from a kubeconfig, or from inside a pod."""

import base64
import logging
import os
import ssl
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import yaml

from kvstore.base.certificate_files import load_key_pair
from kvstore.base.saved_text import NotText, text_of
from kvstore.base.trust import client_context
from kvstore_kube.informer.credential_plugin import (
    API_VERSIONS,
    INTERACTIVE_MODES,
    CredentialPlugin,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.yaml_text import load_yaml

logger = logging.getLogger(__name__)

_PLUGIN_EXTENSION = "client.authentication.k8s.io/exec"
_CLUSTER_TYPES = dict.fromkeys(
    ("certificate-authority", "certificate-authority-data", "tls-server-name", "proxy-url"), str
)
_USER_TYPES = {"as-user-extra": dict, "exec": dict} | dict.fromkeys(
    ("as", "as-uid", "token", "tokenFile", "username", "password"), str
)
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
    server_name: str = ""
    """The name that the server's certificate must have, if not the host of `server`."""
    proxy: str = field(default="", repr=False)
    """The URL of an HTTP proxy."""
    basic_auth: str = field(default="", repr=False)
    """`username:password`."""
    impersonation: tuple[tuple[str, str], ...] = ()
    """The Impersonate headers of every request."""
    plugin: CredentialPlugin | None = None
    """Provides the credentials, if there are no others."""

    def authorization(self) -> str:
        """Return the value of the Authorization header; "" if there is none, or `plugin` has it."""
        token = self.token_file.read_text().strip() if self.token_file else self.token
        if token:
            return f"Bearer {token}"
        return self.basic_auth and f"Basic {base64.b64encode(self.basic_auth.encode()).decode()}"


def from_kubeconfig(path: Path | str, *, context: str = "") -> Connection:
    """Read a kubeconfig; `context` defaults to its current context.

    Like kubectl, `HttpApi` will run the program that the file names in `exec`.

    Raises:
        BadKubeconfig: the file is not a kubeconfig, refers to a missing entry, or has a field
            about identity or trust that cannot be honored.
        OSError: the file, or a file that it refers to, cannot be read.
    """
    path = Path(path)
    try:
        text = text_of(path.read_bytes())
        config = load_yaml(text, has_numbers=False)
    except (NotText, yaml.YAMLError) as error:
        raise BadKubeconfig(f"{path} is not valid YAML: {error}") from error
    if not isinstance(config, Mapping):
        raise BadKubeconfig(f"{path} is not a kubeconfig")
    name = context or string_at(config, "current-context")
    chosen = _named(config, "contexts", name, "context", path)
    cluster = _named(config, "clusters", string_at(chosen, "cluster"), "cluster", path)
    user_name = string_at(chosen, "user")
    is_anonymous = not user_name and all(
        string_at(user, "name") for user in list_at(config, "users")
    )
    user = {} if is_anonymous else _named(config, "users", user_name, "user", path)
    if cluster.get("extensions"):  # a plugin's settings keep their numbers
        place = [object_at(entry, "cluster") for entry in config["clusters"]].index(cluster)
        typed = load_yaml(text)["clusters"][place]["cluster"]
        cluster = cluster | {"extensions": typed["extensions"]}
    if not string_at(cluster, "server"):
        raise BadKubeconfig(f"{path} names no server in context {name!r}")
    try:
        _check_supported(cluster, user)
        return _connection(cluster, user, string_at(chosen, "namespace"), path.absolute().parent)
    except ValueError as error:
        raise BadKubeconfig(f"{path}, context {name!r}: {error}") from error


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


def _check_supported(cluster: JsonObject, user: JsonObject) -> None:
    """Raise ValueError rather than ignore a field, which would give another identity."""
    for part, types in ((cluster, _CLUSTER_TYPES), (user, _USER_TYPES)):
        for name, expected in types.items():
            if part.get(name) is not None and not isinstance(part[name], expected):
                raise ValueError(f"{name} must be a {expected.__name__}")
    credentials = "token", "tokenFile", "client-certificate", "client-certificate-data"
    if user.get("auth-provider"):
        problem = "auth-provider is not supported: use an exec plugin, such as kubelogin"
        if not any(map(user.get, credentials)):
            raise ValueError(problem)
        logger.warning("%s. The user's token or certificate is sent instead", problem)
    if not (string_at(cluster, "proxy-url") or "http://").startswith(("http://", "https://")):
        raise ValueError("proxy-url must be an http or https URL; SOCKS is not supported")


def _connection(cluster: JsonObject, user: JsonObject, namespace: str, folder: Path) -> Connection:
    server = string_at(cluster, "server").rstrip("/")
    is_tls = server.lower().startswith("https:")
    authority = _material(cluster, "certificate-authority", folder)
    is_verified = member(cluster, "insecure-skip-tls-verify") is not True
    if authority and not is_verified:
        logger.warning("%s is not verified: insecure-skip-tls-verify overrides its CA", server)
    tls_with = partial(_tls, authority, is_verified=is_verified)
    token, token_file, username = (
        string_at(user, name) for name in ("token", "tokenFile", "username")
    )
    connection = Connection(
        server,
        token=token,
        token_file=folder / token_file if token_file else None,
        namespace=namespace or "default",
        certificate_authority=authority.decode(),
        proxy=string_at(cluster, "proxy-url"),
        impersonation=tuple(_impersonation(user)),
    )
    if not is_tls:  # like kubectl, send no password and no plugin's token in clear
        return connection
    certificate = _material(user, "client-certificate", folder)
    key = _material(user, "client-key", folder)
    if certificate and not key:
        raise ValueError("client-certificate needs client-key")
    has_plugin = user.get("exec") is not None and not (
        token or token_file or username or certificate
    )
    return replace(
        connection,
        tls=tls_with(certificate, certificate and key),
        server_name=string_at(cluster, "tls-server-name"),
        basic_auth=username and f"{username}:{string_at(user, 'password')}",
        plugin=_plugin(user["exec"], _cluster_info(cluster, authority), tls_with, folder)
        if has_plugin
        else None,
    )


def _impersonation(user: JsonObject) -> Iterator[tuple[str, str]]:
    if not (name := string_at(user, "as")):
        if any(user.get(other) for other in ("as-uid", "as-groups", "as-user-extra")):
            raise ValueError("as-uid, as-groups and as-user-extra need `as`")
        return
    yield "Impersonate-User", name
    if uid := string_at(user, "as-uid"):
        yield "Impersonate-Uid", uid
    for group in _texts(user, "as-groups"):
        yield "Impersonate-Group", group
    for key in (extra := object_at(user, "as-user-extra")):
        for value in _texts(extra, key):
            yield f"Impersonate-Extra-{quote(str(key), safe='')}", value


def _plugin(
    section: JsonObject,
    cluster: JsonObject,
    tls_with: Callable[[bytes, bytes], ssl.SSLContext],
    folder: Path,
) -> CredentialPlugin:
    command, api_version = string_at(section, "command"), string_at(section, "apiVersion")
    mode = string_at(section, "interactiveMode") or "IfAvailable"
    if not command:
        raise ValueError("exec has no command")
    if api_version not in API_VERSIONS:
        raise ValueError(f"exec.apiVersion must be {' or '.join(API_VERSIONS)}")
    if mode not in INTERACTIVE_MODES:
        raise ValueError(f"exec.interactiveMode must be one of {', '.join(INTERACTIVE_MODES)}")
    variables = section.get("env") or []
    if not isinstance(variables, list) or not all(
        string_at(variable, "name") and isinstance(variable.get("value", ""), str | None)
        for variable in variables
    ):
        raise ValueError("exec.env must be a list of names and values, which are strings")
    is_path = Path(command).name != command
    return CredentialPlugin(
        command=(str(folder / command) if is_path else command, *_texts(section, "args")),
        environment={variable["name"]: string_at(variable, "value") for variable in variables},
        api_version=api_version,
        interactive_mode=mode,
        install_hint=string_at(section, "installHint").strip(),
        cluster=cluster if member(section, "provideClusterInfo") is True else None,
        tls_with=tls_with,
    )


def _cluster_info(cluster: JsonObject, authority: bytes) -> JsonObject:
    """Return `spec.cluster` of an ExecCredential."""
    names = (
        "server",
        "tls-server-name",
        "insecure-skip-tls-verify",
        "proxy-url",
        "disable-compression",
    )
    info = {name: cluster[name] for name in names if cluster.get(name)} | {"config": None}
    if authority:
        info["certificate-authority-data"] = base64.b64encode(authority).decode()
    for extension in list_at(cluster, "extensions"):
        if string_at(extension, "name") == _PLUGIN_EXTENSION:
            info["config"] = member(extension, "extension")
    return info


def _texts(part: JsonObject, name: str) -> list[str]:
    texts = part.get(name) or []
    if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
        raise ValueError(f"{name} must be a list of strings")
    return texts


def _named(config: Mapping[str, Any], section: str, name: str, part: str, path: Path) -> JsonObject:
    for entry in list_at(config, section):
        if string_at(entry, "name") == name:
            return object_at(entry, part)
    raise BadKubeconfig(f"{path} has no {part} named {name!r}")


def _tls(authority: bytes, certificate: bytes, key: bytes, *, is_verified: bool) -> ssl.SSLContext:
    """Return a TLS context that trusts the cluster's CA and presents the user's certificate."""
    if not is_verified:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        context = client_context(pem=authority or None)
    if certificate or key:
        sources = ("the user's certificate", "its key")
        load_key_pair(context, certificate=certificate, key=key, sources=sources)
    return context


def _material(part: JsonObject, name: str, folder: Path) -> bytes:
    """Return the inline `<name>-data` field, or else the file that the `<name>` field points to."""
    if data := string_at(part, f"{name}-data"):
        try:
            return base64.b64decode(data)
        except ValueError as error:
            raise ValueError(f"{name}-data is not base64: {error}") from error
    file = string_at(part, name)
    return (folder / file).read_bytes() if file else b""

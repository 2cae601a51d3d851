"""Validates ConfigMaps, Secrets and Namespaces."""

import base64

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.rules import NO_PATH, parsed

DATA_BYTES_MAX = 1 << 20
_ACCOUNT = "kubernetes.io/service-account.name"
_FROZEN = "field is immutable when `immutable` is set"
_DOCKER_KEYS = {
    "kubernetes.io/dockercfg": ".dockercfg",
    "kubernetes.io/dockerconfigjson": ".dockerconfigjson",
}


def _entry(data: Field, key: str) -> Field:
    return data[key].at(f"{data.path}[{key}]")


def _decoded_bytes(data: Field) -> int:
    return sum(len(encoded.text.rstrip("=")) * 3 // 4 for _, encoded in data.entries())


def _frozen(new: Field, old: Field, *fields: str) -> None:
    if not old["immutable"]:
        return
    if not new["immutable"]:
        new["immutable"].forbidden(_FROZEN)
    for name in fields:
        if (new[name].value or {}) != (old[name].value or {}):
            new[name].forbidden(_FROZEN)


def config_map(new: Field, old: Field) -> None:
    """Check a ConfigMap."""
    _frozen(new, old, "data", "binaryData")
    size = _decoded_bytes(new["binaryData"])
    for key, text in new["data"].entries():
        key.follows(names.config_key)
        if new["binaryData"][key.text].is_set:
            key.invalid("duplicate of key present in binaryData")
        size += len(text.text.encode())
    for key, _ in new["binaryData"].entries():
        key.follows(names.config_key)
    if size > DATA_BYTES_MAX:
        new.at(NO_PATH).too_long(DATA_BYTES_MAX)


def secret(new: Field, old: Field) -> None:
    """Check a Secret."""
    if old.is_set:
        new["type"].keeps(old["type"])
    _frozen(new, old, "data")
    for key, _ in new["data"].entries():
        key.follows(names.config_key)
    if _decoded_bytes(new["data"]) > DATA_BYTES_MAX:
        new["data"].too_long(DATA_BYTES_MAX)
    _typed_data(new)


def _typed_data(new: Field) -> None:
    kind, data = new["type"].text, new["data"]
    if kind == "kubernetes.io/service-account-token":
        _entry(new["metadata"]["annotations"], _ACCOUNT).require()
    elif kind in _DOCKER_KEYS and (entry := _entry(data, _DOCKER_KEYS[kind])).require_set():
        _, problem = parsed(base64.b64decode(entry.text), dict, "map[string]interface {}")
        if problem:
            entry.invalid(problem, "<secret contents redacted>")
    elif kind == "kubernetes.io/basic-auth":
        if not data["username"].is_set and not data["password"].is_set:
            _entry(data, "username").missing()
            _entry(data, "password").missing()
    elif kind == "kubernetes.io/ssh-auth":
        _entry(data, "ssh-privatekey").require()
    elif kind == "kubernetes.io/tls":
        _entry(data, "tls.crt").require_set()
        _entry(data, "tls.key").require_set()


def _finalizer(name: Field) -> None:
    name.follows(names.qualified_name)
    if "/" not in name.text and name.text not in names.STANDARD_FINALIZERS:
        name.invalid("name is neither a standard finalizer name nor is it fully qualified")


def namespace(new: Field, _: Field) -> None:
    """Check a Namespace."""
    for name in new["spec"]["finalizers"]:
        _finalizer(name.at("spec.finalizers"))


def namespace_finalizers(new: Field, _: Field) -> None:
    """Check an update through `/finalize`."""
    for name in new["spec"]["finalizers"]:
        _finalizer(name)


def namespace_status(new: Field, _: Field) -> None:
    """Check that a namespace's phase tells whether it is being deleted."""
    is_deleted, phase = bool(new["metadata"]["deletionTimestamp"]), new["status"]["phase"]
    wanted, state = ("Terminating", "not empty") if is_deleted else ("Active", "empty")
    if phase.text != wanted:
        phase.at("status.Phase").invalid(
            f"may only be '{wanted}' if `deletionTimestamp` is {state}"
        )

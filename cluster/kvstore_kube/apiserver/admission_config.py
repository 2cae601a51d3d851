"""Reads an AdmissionConfiguration, of which the settings of PodSecurity apply."""

from pathlib import Path
from typing import Literal

import msgspec

from kvstore_kube.apiserver.config_files import InvalidFile, converted, parsed
from kvstore_kube.kube_api.admission.pod_security import LABEL, Policy, policy_of

_MODES = ("enforce", "audit", "warn")
_BARE = {"imagePolicy": "ImagePolicyWebhook", "podNodeSelectorPluginConfig": "PodNodeSelector"}
"""The keys by which a file may configure a plugin without being an AdmissionConfiguration."""


class Exemptions(msgspec.Struct, rename="camel", frozen=True, forbid_unknown_fields=True):
    """The requests that PodSecurity does not check."""

    usernames: frozenset[str] = frozenset()
    namespaces: frozenset[str] = frozenset()
    runtime_classes: frozenset[str] = frozenset()


class AdmissionConfig(msgspec.Struct, frozen=True):
    """The settings of the admission plugins."""

    defaults: Policy = msgspec.field(default_factory=Policy)
    """The Pod Security Standards of a namespace without labels."""
    exemptions: Exemptions = Exemptions()
    ignored: tuple[str, ...] = ()
    """The other plugins that the file configures."""


class _PodSecurity(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    api_version: Literal[
        "pod-security.admission.config.k8s.io/v1",
        "pod-security.admission.config.k8s.io/v1beta1",
        "pod-security.admission.config.k8s.io/v1alpha1",
    ]
    kind: Literal["PodSecurityConfiguration"]
    defaults: dict[str, str] = {}
    exemptions: Exemptions = Exemptions()


class _Plugin(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    path: str = ""
    configuration: object = None


class _File(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    api_version: Literal["apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1"]
    kind: Literal["AdmissionConfiguration"]
    plugins: tuple[_Plugin, ...] = ()


def read(file: Path) -> AdmissionConfig:
    """Return the settings in a file, and in those that it names.

    Raises:
        InvalidFile: one of them is malformed.
        OSError: one cannot be read.
    """
    document = parsed(file.read_bytes(), dict[str, object])
    if bare := tuple(name for key, name in _BARE.items() if key in document):
        return AdmissionConfig(ignored=bare)
    plugins = {plugin.name: plugin for plugin in reversed(converted(document, _File).plugins)}
    plugin = plugins.pop("PodSecurity", None)
    ignored = tuple(sorted(plugins))
    if plugin is not None and plugin.configuration is not None:
        settings = converted(plugin.configuration, _PodSecurity)
    elif plugin is not None and plugin.path and (text := (file.parent / plugin.path).read_bytes()):
        settings = parsed(text, _PodSecurity)
    else:
        return AdmissionConfig(ignored=ignored)
    return AdmissionConfig(_policy(settings.defaults), settings.exemptions, ignored)


def _policy(defaults: dict[str, str]) -> Policy:
    labels = {f"{LABEL}{mode}": "privileged" for mode in _MODES}
    for name, value in defaults.items():
        label = {f"{LABEL}{name}": value} if value else {}
        if name.removesuffix("-version") not in _MODES or policy_of(label).errors:
            raise InvalidFile(f"PodSecurity: invalid default {name}: {value}")
        labels |= label
    return policy_of(labels)

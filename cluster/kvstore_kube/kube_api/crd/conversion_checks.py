"""Validates `spec.conversion` of a CRD."""

import base64
import re
from collections.abc import Iterator

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.crd.conversion import REVIEW_VERSIONS
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at

_STRATEGY = "spec.conversion.strategy"
_CLIENT = "spec.conversion.webhookClientConfig"
_VERSIONS = "spec.conversion.conversionReviewVersions"
_URL = r"(?s)(?:([A-Za-z][-+.\w]*):)?(?://(?:([^/?#]*)@)?([^/?#]*))?[^?#]*(?:\?([^#]*))?(?:#(.*))?"
_CERTIFICATE = rb"-----BEGIN CERTIFICATE-----\s+MI[A-Za-z0-9+/=\s]++-----END CERTIFICATE-----"


def conversion_errors(spec: JsonObject) -> Iterator[FieldError]:
    """Validate the conversion in a CRD's spec, except for its CA bundle."""
    strategy = string_at(spec, "conversion", "strategy") or "None"
    webhook = object_at(spec, "conversion", "webhook")
    client, versions = webhook.get("clientConfig"), list_at(webhook, "conversionReviewVersions")
    if strategy != "None" and spec.get("preserveUnknownFields"):
        yield invalid(_STRATEGY, strategy, "must be None if spec.preserveUnknownFields is true")
    if strategy not in ("None", "Webhook"):
        yield not_supported(_STRATEGY, strategy, ("None", "Webhook"))
    if strategy != "Webhook":
        why = "should not be set when strategy is not set to Webhook"
        present = {_CLIENT: client is not None, _VERSIONS: bool(versions)}
        yield from (forbidden(path, why) for path, is_set in present.items() if is_set)
        return
    if client is None:
        yield required(_CLIENT, "required when strategy is set to Webhook")
    elif (client.get("url") is None) == (client.get("service") is None):
        yield required(_CLIENT, "exactly one of url or service is required")
    elif client.get("url") is not None:
        yield from _url_errors(client["url"], f"{_CLIENT}.url")
    else:
        yield from _service_errors(client["service"], f"{_CLIENT}.service")
    yield from _version_errors(versions)


def _url_errors(url: str, path: str) -> Iterator[FieldError]:
    found = re.fullmatch(_URL, url)
    assert found is not None, "every part is optional"
    scheme, _, host, query, fragment = found.groups("")
    form = "; desired format: https://host[/path]"
    if scheme.lower() != "https":
        yield invalid(path, scheme.lower(), f"'https' is the only allowed URL scheme{form}")
    if not host:
        yield invalid(path, host, f"host must be specified{form}")
    if found[2] is not None:
        yield invalid(path, found[2], "user information is not permitted in the URL")
    for part, what in ((fragment, "fragments"), (query, "query parameters")):
        if part:
            yield invalid(path, part, f"{what} are not permitted in the URL")


def _service_errors(service: JsonObject, path: str) -> Iterator[FieldError]:
    # Kubernetes swaps the two in its messages.
    for name, reported in (("namespace", "name"), ("name", "namespace")):
        if not service.get(name):
            why = "" if release.since(34) else f"service {reported} is required"
            yield required(f"{path}.{reported}", why)
    port, text = service.get("port", 443), string_at(service, "path")
    for why in names.port_number(port):
        yield invalid(f"{path}.port", port, f"port is not valid: {why}")
    if text in ("", "/"):
        return
    if not text.startswith("/"):
        yield invalid(f"{path}.path", text, "must start with a '/'")
    for index, step in enumerate(text[1:].removesuffix("/").split("/")):
        problems = [f": {one}" for one in names.dns_subdomain(step)]
        for why in problems if step else [" may not be empty"]:
            yield invalid(f"{path}.path", text, f"segment[{index}]{why}")


def _version_errors(versions: list[str]) -> Iterator[FieldError]:
    if not versions:
        yield required(_VERSIONS)
        return
    seen: set[str] = set()
    for index, version in enumerate(versions):
        for why in ["duplicate version"] if version in seen else names.dns_1035_label(version):
            yield invalid(f"{_VERSIONS}[{index}]", version, why)
        seen.add(version)
    if seen.isdisjoint(REVIEW_VERSIONS):
        why = f"must include at least one of {', '.join(REVIEW_VERSIONS)}"
        yield invalid(_VERSIONS, versions, why)


def ca_bundle_errors(spec: JsonObject) -> list[FieldError]:
    """Return an error if the conversion webhook has a CA bundle without a certificate."""
    bundle = member(spec, "conversion", "webhook", "clientConfig", "caBundle")
    if not bundle or re.search(_CERTIFICATE, base64.b64decode(bundle)):
        return []
    why = "unable to load root certificates: unable to parse bytes as PEM block"
    return [invalid(f"{_CLIENT}.caBundle", bundle, why)]

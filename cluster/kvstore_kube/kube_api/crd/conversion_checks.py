"""Validates `spec.conversion` of a CRD."""

import base64
import re
from collections.abc import Iterator

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.crd.conversion import REVIEW_VERSIONS
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at

_STRATEGY = "spec.conversion.strategy"
CLIENT = "spec.conversion.webhookClientConfig"
_VERSIONS = "spec.conversion.conversionReviewVersions"
_CERTIFICATE = rb"-----BEGIN CERTIFICATE-----\s+MI[A-Za-z0-9+/=\s]++-----END CERTIFICATE-----"


def conversion_errors(spec: JsonObject) -> Iterator[FieldError]:
    """Validate the conversion in a CRD's spec, except for its URL, Service and CA bundle."""
    strategy = string_at(spec, "conversion", "strategy") if "conversion" in spec else "None"
    webhook = object_at(spec, "conversion", "webhook")
    client, versions = webhook.get("clientConfig"), list_at(webhook, "conversionReviewVersions")
    if strategy != "None" and spec.get("preserveUnknownFields"):
        yield invalid(_STRATEGY, strategy, "must be None if spec.preserveUnknownFields is true")
    if not strategy:
        yield required(_STRATEGY)
    elif strategy not in ("None", "Webhook"):
        yield not_supported(_STRATEGY, strategy, ("None", "Webhook"))
    if strategy != "Webhook":
        why = "should not be set when strategy is not set to Webhook"
        present = {CLIENT: client is not None, _VERSIONS: bool(versions)}
        yield from (forbidden(path, why) for path, is_set in present.items() if is_set)
        return
    if client is None:
        yield required(CLIENT, "required when strategy is set to Webhook")
    elif (client.get("url") is None) == (client.get("service") is None):
        yield required(CLIENT, "exactly one of url or service is required")
    yield from _version_errors(versions)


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
        yield invalid(_VERSIONS, go_list(versions), why)


def ca_bundle_errors(spec: JsonObject) -> list[FieldError]:
    """Return an error if the conversion webhook has a CA bundle without a certificate."""
    bundle = member(spec, "conversion", "webhook", "clientConfig", "caBundle")
    if not bundle or re.search(_CERTIFICATE, base64.b64decode(bundle)):
        return []
    why = "unable to load root certificates: unable to parse bytes as PEM block"
    return [invalid(f"{CLIENT}.caBundle", bundle, why)]

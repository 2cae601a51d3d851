"""EncryptionConfigurations for tests, whose secrets are derived from the names of their keys."""

import base64
import hashlib
import json
from pathlib import Path

PROVIDERS = ("aescbc", "aesgcm", "secretbox")
RECORDED = Path(__file__).parents[2] / "unit/apiserver/encrypted_by_kube_apiserver.json"
"""By key, what kube-apiserver stored; tests/interop/test_kube_protections.py records it."""


def secret_of(name):
    return base64.b64encode(hashlib.sha256(name.encode()).digest()).decode()


def provider(text):
    """Return the provider for `identity`, `kms`, or `PROVIDER:KEY,KEY`."""
    kind, _, names = text.partition(":")
    keys = [{"name": name, "secret": secret_of(name)} for name in names.split(",")]
    return {kind: {"keys": keys} if names else {}}


def write_config(file, *rules):
    """Write a rule for each `RESOURCE,RESOURCE PROVIDER PROVIDER`, and return the file."""
    resources = [
        {"resources": names.split(","), "providers": list(map(provider, providers))}
        for names, *providers in map(str.split, rules)
    ]
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    draft = file.with_suffix(".new")
    draft.write_text(json.dumps(head | {"resources": resources}))
    return draft.replace(file)

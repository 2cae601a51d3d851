"""The handwritten inputs of the generator: valid objects, and valid values of fields."""

import base64
import datetime
import json
import re
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

_HERE = Path(__file__).parent
_FILES = ("core", "workloads", "others", "custom")
"""In this order, because a type is mutated most where it occurs first."""


@cache
def objects() -> Sequence[dict[str, Any]]:
    return [obj for name in _FILES for obj in _load(_HERE / "objects" / f"{name}.yaml")]


@cache
def values() -> Mapping[str, Any]:
    return dict(_load(_HERE / "values.yaml"))


def _load(file: Path) -> Any:
    text = json.dumps(yaml.safe_load(file.read_text()))
    return json.loads(re.sub(r'"\$([A-Z_]+)"', lambda name: json.dumps(_signed()[name[1]]), text))


@cache
def _signed() -> Mapping[str, str]:
    """Return certificates and requests for them. Ed25519 signs the same way in every run."""
    key = Ed25519PrivateKey.from_private_bytes(bytes(32))
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "differential")])
    start, end = (datetime.datetime(year, 1, 1, tzinfo=datetime.UTC) for year in (2020, 2120))
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, start, end)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, None)
        .public_bytes(Encoding.PEM)
    )
    request = x509.CertificateSigningRequestBuilder(name).sign(key, None)
    stub = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, None)
    return {
        "BUNDLE": certificate.decode(),
        "CERTIFICATE": base64.b64encode(certificate).decode(),
        "REQUEST": base64.b64encode(request.public_bytes(Encoding.PEM)).decode(),
        "STUB_REQUEST": base64.b64encode(stub.public_bytes(Encoding.DER)).decode(),
    }

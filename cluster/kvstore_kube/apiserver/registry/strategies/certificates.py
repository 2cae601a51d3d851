"""The strategy for CertificateSigningRequests."""

import base64
from typing import TYPE_CHECKING

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import conditions_of
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.pem import pem_blocks
from kvstore_kube.kube_api.validation.signers import signer_name_errors

if TYPE_CHECKING:
    from cryptography import exceptions, x509
    from cryptography.hazmat.primitives.asymmetric import rsa
else:
    exceptions = LazyModule("cryptography.exceptions")
    rsa = LazyModule("cryptography.hazmat.primitives.asymmetric.rsa")
    x509 = LazyModule("cryptography.x509")

DECISIONS = ("Approved", "Denied")
_FINAL = (*DECISIONS, "Failed")
LIFETIME_S_MIN = 600
USAGES = frozenset(
    {
        *("any", "cert sign", "client auth", "code signing", "content commitment", "crl sign"),
        *("data encipherment", "decipher only", "digital signature", "email protection"),
        *("encipher only", "ipsec end system", "ipsec tunnel", "ipsec user", "key agreement"),
        *("key encipherment", "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime"),
        *("server auth", "signing", "timestamping"),
    }
)
_REQUESTER_FIELDS = ("username", "uid", "groups", "extra")
_CONDITIONS = "status.conditions"


class CertificateRequestStrategy(Strategy):
    """The spec is immutable; /approval sets the decision, and /status sets the certificate."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Overwrite the requester's identity in the spec with the authenticated user."""
        spec = object_at(obj, "spec")
        kept = {name: value for name, value in spec.items() if name not in _REQUESTER_FIELDS}
        obj["spec"] = kept | call.user.to_json()

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Preserve the fields that this subresource cannot write, and timestamp the conditions."""
        new["spec"] = old.get("spec", {})
        if not call.subresource:
            return
        conditions = [dict(condition) for condition in conditions_of(new)]
        before = {string_at(condition, "type"): condition for condition in conditions_of(old)}
        if call.subresource == "approval":
            new["status"] = dict(object_at(old, "status"))
        else:
            conditions = [
                dict(before.get(string_at(condition, "type"), condition))
                if _decides(condition)
                else condition
                for condition in conditions
            ]
        now = call.context.now()
        for condition in conditions:
            condition["lastUpdateTime"] = condition.get("lastUpdateTime") or now
            last = before.get(string_at(condition, "type"), {})
            unchanged = last.get("lastTransitionTime") if _same_status(condition, last) else None
            condition["lastTransitionTime"] = (
                condition.get("lastTransitionTime") or unchanged or now
            )
        if conditions:
            new["status"] = object_at(new, "status") | {"conditions": conditions}
        else:
            object_at(new, "status").pop("conditions", None)

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Validate the PKCS #10 request, usages, signer name and expiration."""
        spec = object_at(obj, "spec")
        problems = []
        request = string_at(spec, "request")
        try:
            check_signature(parsed(request))
        except (ValueError, exceptions.UnsupportedAlgorithm) as error:
            problems.append(invalid("spec.request", request, str(error)))
        problems += _usage_errors(list_at(spec, "usages"))
        problems += _signer_errors(string_at(spec, "signerName"))
        lifetime_s = member(spec, "expirationSeconds")
        if lifetime_s is not None and lifetime_s < LIFETIME_S_MIN:
            why = "may not specify a duration less than 600 seconds (10 minutes)"
            problems.append(invalid("spec.expirationSeconds", lifetime_s, why))
        return problems

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Validate the conditions, and reject changes to a decision or an issued certificate."""
        if not call.subresource:
            return []
        before, after = _types(old), _types(new)
        problems = _condition_errors(new)
        problems += [
            forbidden(_CONDITIONS, f'updates may not remove a condition of type "{kind}"')
            for kind in _FINAL
            if kind in before and kind not in after
        ]
        if call.subresource == "approval":
            return problems
        problems += [
            forbidden(_CONDITIONS, f'updates may not add a condition of type "{kind}"')
            for kind in DECISIONS
            if kind in after and kind not in before
        ]
        issued = string_at(old, "status", "certificate")
        certificate = string_at(new, "status", "certificate")
        if issued and issued != certificate:
            why = "updates may not modify existing certificate content"
            problems.append(forbidden("status.certificate", why))
        elif certificate != issued:
            try:
                check_certificates(base64.b64decode(certificate))
            except ValueError as error:
                where = ("status.certificate", "<certificate data>")
                problems.append(invalid(*where, str(error)))
        return problems


def parsed(request: str) -> "x509.CertificateSigningRequest":
    """Parse a base64-encoded PEM certificate request.

    Raises:
        ValueError: it is not exactly one PKCS #10 request (a signer might read a different one).
    """
    pem = base64.b64decode(request, validate=True)
    if pem.count(b"-----BEGIN ") != 1 or b"-----BEGIN CERTIFICATE REQUEST-----" not in pem:
        raise ValueError("PEM block type must be CERTIFICATE REQUEST")
    return x509.load_pem_x509_csr(pem)


def check_signature(request: "x509.CertificateSigningRequest") -> None:
    """Check that the request was signed with its own key.

    Raises:
        ValueError: the signature is not valid.
        UnsupportedAlgorithm: it cannot be checked.
    """
    if not request.is_signature_valid:
        is_rsa = isinstance(request.public_key(), rsa.RSAPublicKey)
        raise ValueError(
            "crypto/rsa: verification error" if is_rsa else "x509: ECDSA verification failure"
        )


def organizations(request: str) -> list[str]:
    """Return the organizations (groups) in the subject of a base64-encoded PEM request.

    Raises:
        ValueError: the request is invalid.
    """
    subject = parsed(request).subject
    return [
        str(attribute.value)
        for attribute in subject.get_attributes_for_oid(x509.oid.NameOID.ORGANIZATION_NAME)
    ]


def common_names(request: str) -> list[str]:
    """Like `organizations`, for the common names."""
    found = parsed(request).subject.get_attributes_for_oid(x509.oid.NameOID.COMMON_NAME)
    return [str(attribute.value) for attribute in found]


def _usage_errors(usages: list[JsonValue]) -> list[FieldError]:
    if not usages:
        return [required("spec.usages")]
    unknown = [
        not_supported(f"spec.usages[{at}]", usage, sorted(USAGES))
        for at, usage in enumerate(usages)
        if usage not in USAGES
    ]
    return unknown + [
        duplicate(f"spec.usages[{at}]", usage)
        for at, usage in enumerate(usages)
        if usage in usages[:at]
    ]


def _signer_errors(name: str) -> list[FieldError]:
    if name == "kubernetes.io/legacy-unknown":
        why = "the legacy signerName is not allowed via this API version"
        return [invalid("spec.signerName", name, why)]
    return signer_name_errors(name, "spec.signerName")


def check_certificates(text: bytes) -> None:
    """Check that `text` has at least one PEM certificate; text between blocks is allowed.

    Raises:
        ValueError: there is no certificate, or a block is invalid.
    """
    blocks = list(pem_blocks(text.decode(errors="replace")))
    if not blocks:
        raise ValueError("must contain at least one CERTIFICATE PEM block")
    for block in blocks:
        if block.label != "CERTIFICATE":
            raise ValueError(f'only CERTIFICATE PEM blocks are allowed, found "{block.label}"')
        if block.has_headers:
            raise ValueError("no PEM block headers are permitted")
        if not block.der:
            raise ValueError("found CERTIFICATE PEM block containing 0 certificates")
        if block.certificate() is None:
            raise ValueError("x509: malformed certificate")


def _decides(condition: JsonObject) -> bool:
    return condition.get("type") in DECISIONS


def _same_status(condition: JsonObject, other: JsonObject) -> bool:
    return condition.get("status") == other.get("status")


def _types(obj: JsonObject) -> list[str]:
    return [string_at(condition, "type") for condition in conditions_of(obj)]


def _condition_errors(obj: JsonObject) -> list[FieldError]:
    problems, seen = [], set[str]()
    for at, condition in enumerate(conditions_of(obj)):
        path, name = f"{_CONDITIONS}[{at}]", string_at(condition, "type")
        allowed = ("True",) if name in _FINAL else ("False", "True", "Unknown")
        if not name:
            problems.append(required(f"{path}.type"))
        if not condition.get("status"):
            problems.append(required(f"{path}.status"))
        elif condition["status"] not in allowed:
            problems.append(not_supported(f"{path}.status", condition["status"], allowed))
        if name in DECISIONS and seen & (set(DECISIONS) - {name}):
            why = "Approved and Denied conditions are mutually exclusive"
            problems.append(
                invalid(_CONDITIONS if release.since(34) else f"{path}.type", name, why)
            )
        if name in seen:
            problems.append(duplicate(f"{path}.type", name))
        seen.add(name)
    return problems

"""The strategy for PodCertificateRequests."""

import base64
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies.signers import may_use_signer
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.metadata import ANNOTATIONS_BYTES_MAX
from kvstore_kube.kube_api.objects import JsonObject, quoted, same
from kvstore_kube.kube_api.pem import pem_blocks
from kvstore_kube.kube_api.quantity import NANO
from kvstore_kube.kube_api.times import unix_of
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.formats import check_conditions
from kvstore_kube.kube_api.validation.signers import signer_name_errors

if TYPE_CHECKING:
    from cryptography import exceptions, x509
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
else:
    exceptions = LazyModule("cryptography.exceptions")
    x509 = LazyModule("cryptography.x509")
    ec, ed25519, rsa = (
        LazyModule(f"cryptography.hazmat.primitives.asymmetric.{name}")
        for name in ("ec", "ed25519", "rsa")
    )

_OUTCOMES = ("Issued", "Denied", "Failed")
_UID_BYTES_MAX, _REQUEST_BYTES_MAX, _CHAIN_BYTES_MAX = 128, 10 << 10, 100 << 10
_HOUR_S, _DAY_S = 3600, 86400
_LIFETIME_S_MAX = 91 * _DAY_S
_SKEW_S_MAX, _REFRESH_MARGIN_S = 300, 600


class PodCertificateStrategy(Strategy):
    """The spec is immutable. Its signer decides once, and must issue what was requested."""

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Validate the pod's identity, the lifetime and the key."""
        spec = Field(obj)["spec"]
        _identity(spec)
        domain = spec["signerName"].text.partition("/")[0]
        longest_s = _DAY_S if f".{domain}".endswith(".kubernetes.io") else _LIFETIME_S_MAX
        if not _HOUR_S <= spec["maxExpirationSeconds"].number <= longest_s:
            spec["maxExpirationSeconds"].invalid(f"must be in the range [{_HOUR_S}, {longest_s}]")
        if spec["stubPKCS10Request"]:
            _stub(spec["stubPKCS10Request"])
        else:
            spec.inconsistent(
                "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be"
                " set"
            )
        return spec.errors

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Validate a decision, and the user's permission for the signer."""
        request, before = Field(new), Field(old)
        status, signer = request["status"], request["spec"]["signerName"]
        request["spec"].keeps(before["spec"])
        if same(status.value, before["status"].value):
            return request.errors
        _conditions(status["conditions"])
        if not request.errors:
            _decision(request, before, unix_of(call.context.now()))
        if not request.errors and not may_use_signer(
            call.context.rbac, call.user, "sign", signer.text
        ):
            signer.forbidden(
                f'User {quoted(call.user.name)} is not permitted to "sign" for signer'
                f" {quoted(signer.text)}"
            )
        return request.errors


def _identity(spec: Field) -> None:
    spec.add(signer_name_errors(spec["signerName"].text, "spec.signerName"))
    annotations, size = spec["unverifiedUserAnnotations"], 0
    for key, value in annotations.entries():
        size += len(f"{key.text}{value.text}".encode())
        name = annotations.holding(key.text.lower())
        if name.require_name(names.qualified_name) and "/" not in name.text:
            name.invalid('must be a domain-prefixed key (such as "acme.io/foo")')
    if size > ANNOTATIONS_BYTES_MAX:
        annotations.too_long(ANNOTATIONS_BYTES_MAX)
    for holder in ("pod", "serviceAccount", "node"):
        spec[f"{holder}Name"].follows(names.dns_subdomain)
        uid = spec[f"{holder}UID"]
        if not uid:
            uid.invalid("must not be empty", "")
        uid.bytes_max(_UID_BYTES_MAX)


def _stub(stub: Field) -> None:
    der = base64.b64decode(stub.text)
    if len(der) > _REQUEST_BYTES_MAX:
        stub.too_long(_REQUEST_BYTES_MAX)
        return
    try:
        request = x509.load_der_x509_csr(der)
        key, is_signed = request.public_key(), request.is_signature_valid
    except (ValueError, x509.InvalidVersion, exceptions.UnsupportedAlgorithm):
        stub.inconsistent("must be a valid PKCS#10 CSR")
        return
    curves = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
    if isinstance(key, ec.EllipticCurvePublicKey) and not isinstance(key.curve, curves):
        why = "elliptic public keys must use curve P256, P384, or P521"
        stub.invalid(why, f"curve P-{key.key_size}")
    elif isinstance(key, rsa.RSAPublicKey) and key.key_size not in (3072, 4096):
        stub.invalid("RSA keys must have modulus size 3072 or 4096", f"{key.key_size}-bit modulus")
    elif not isinstance(
        key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey
    ):
        stub.inconsistent("unknown public key type; supported types are Ed25519, ECDSA, and RSA")
    elif not is_signed:
        stub.inconsistent("invalid signature")


def _conditions(conditions: Field) -> None:
    is_decided = False
    for index, value in enumerate(conditions.items):
        condition = conditions.holding(value).at(f"{conditions.path}.[{index}]")  # as in Kubernetes
        if not condition["type"].one_of(_OUTCOMES):
            continue
        if is_decided:
            why = 'There may be at most one condition with type "Issued", "Denied", or "Failed"'
            condition["type"].invalid(why)
        condition["status"].one_of(("True",))
        is_decided = True
    check_conditions(conditions)


def _decision(request: Field, before: Field, now: float) -> None:
    """Check a changed status, which has at most one condition: its outcome."""
    status = request["status"]
    outcome = next((condition["type"].text for condition in status["conditions"]), "")
    if before["status"]["conditions"]:
        status.inconsistent("immutable after PodCertificateRequest is issued, denied, or failed")
    elif not outcome:
        why = 'status is immutable unless transitioning to "Issued", "Denied", or "Failed"'
        status.inconsistent(why)
    elif outcome == "Issued":
        _issued(request, now)
    elif any(status[name] for name in status.value if name != "conditions"):
        status.inconsistent(
            "non-condition status fields must be empty when denying or failing the"
            " PodCertificateRequest"
        )


def _issued(request: Field, now: float) -> None:
    status = request["status"]
    chain = status["certificateChain"].holding(status["certificateChain"].text)
    if not chain.bytes_max(_CHAIN_BYTES_MAX) or (leaf := _leaf(chain)) is None:
        return
    _alternative_names(chain, leaf)
    stub = x509.load_der_x509_csr(base64.b64decode(request["spec"]["stubPKCS10Request"].text))
    if not _has_key_of(leaf, stub):
        chain.invalid("leaf certificate was not issued to the requested public key")
        return
    for name in ("notBefore", "notAfter"):
        status[name].require("must be present and consistent with the issued certificate")
    status["beginRefreshAt"].require(
        "must be present and in the range [notbefore+10min, notafter-10min]"
    )
    if not status.errors and (first := next(_time_problems(request, leaf, now), None)):
        first[0].invalid(first[1])


def _leaf(chain: Field) -> "x509.Certificate | None":
    """Check that a chain has only certificates, and return the first."""
    leaf = None
    for block in pem_blocks(chain.text):
        if block.label != "CERTIFICATE":
            label = "CERTIFICATE" if leaf is None else "CERTFICATE"  # as in Kubernetes
            chain.invalid(f"issued certificate chain must consist entirely of {label} PEM blocks")
            return None
        if (certificate := block.certificate()) is None:
            role = "leaf" if leaf is None else "intermediate"
            chain.invalid(f"{role} certificate does not parse as valid X.509")
            return None
        leaf = leaf or certificate
    if leaf is None:
        chain.invalid("issued certificate chain must contain at least one certificate")
    return leaf


def _has_key_of(leaf: "x509.Certificate", stub: "x509.CertificateSigningRequest") -> bool:
    try:
        return leaf.public_key() == stub.public_key()
    except (ValueError, exceptions.UnsupportedAlgorithm):
        return False


def _alternative_names(chain: Field, leaf: "x509.Certificate") -> None:
    for extension in leaf.extensions:
        if not isinstance(extension.value, x509.SubjectAlternativeName):
            continue
        for name in extension.value.get_values_for_type(x509.DNSName):
            if not name:
                chain.invalid("leaf certificate should not contain empty DNSName", name)
            if ".." in name:
                chain.invalid("leaf certificate's DNSName should not contain '..'", name)
            if name != name.strip("."):
                chain.invalid("leaf certificate's DNSName should not start or end with '.'", name)
        for address in extension.value.get_values_for_type(x509.RFC822Name):
            if not all(address.rpartition("@")):
                chain.invalid("leaf certificate should not contain invalid EmailAddress", address)


def _time_problems(
    request: Field, leaf: "x509.Certificate", now: float
) -> Iterator[tuple[Field, str]]:
    status, longest_s = request["status"], request["spec"]["maxExpirationSeconds"].number
    first, last, refresh = status["notBefore"], status["notAfter"], status["beginRefreshAt"]
    start, end = leaf.not_valid_before_utc.timestamp(), leaf.not_valid_after_utc.timestamp()
    lifetime = status["certificateChain"].holding(int(end - start) * NANO)
    if unix_of(first.text) != start:
        yield first, "must be set to the NotBefore time encoded in the leaf certificate"
    if abs(start - now) >= _SKEW_S_MAX:
        yield first, "must be set to within 5 minutes of kube-apiserver's current time"
    if unix_of(last.text) != end:
        yield last, "must be set to the NotAfter time encoded in the leaf certificate"
    if end - start < _HOUR_S:
        yield lifetime, "leaf certificate lifetime must be >= 1 hour"
    if end - start > longest_s:
        yield (
            lifetime,
            f"leaf certificate lifetime must be <= spec.maxExpirationSeconds ({longest_s})",
        )
    if unix_of(refresh.text) < start + _REFRESH_MARGIN_S:
        yield refresh, "must be at least 10 minutes after status.notBefore"
    if unix_of(refresh.text) > end - _REFRESH_MARGIN_S:
        yield refresh, "must be at least 10 minutes before status.notAfter"

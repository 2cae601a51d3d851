"""Obtains and renews the keys and certificates of `podCertificate` volume sources.

For each source, the kubelet generates a key and creates a PodCertificateRequest, which the signer
issues, denies or fails. A renewal uses a new key. Nothing here survives a restart of the kubelet:
it then requests all certificates again, and the pods keep their files meanwhile.
"""

import asyncio
import base64
import logging
from dataclasses import dataclass, field
from typing import NamedTuple

from kvstore_kube.informer.api import ApiError, Ref, Unreachable, is_not_found, ref_to
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NODES, POD_CERTIFICATE_REQUESTS, SERVICE_ACCOUNTS
from kvstore_kube.kube_api.accessors import uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, string_at
from kvstore_kube.kube_api.pem import certificates_text, pem_blocks
from kvstore_kube.kube_api.times import unix_of
from kvstore_kube.kubelet.sandbox.volumes import FailedMount

logger = logging.getLogger(__name__)

_JITTER_S = 300.0
"""The longest random delay of a renewal, so that pods that started together renew apart."""
_OVERDUE_S = 600.0
_REFUSALS = {"Denied": "denied", "Failed": "failed"}


class _Key(NamedTuple):
    private: bytes
    """PKCS #8, as PEM."""
    proof: bytes
    """An empty PKCS #10 request that the key has signed, as DER."""


@dataclass(slots=True)
class _Issued:
    key: bytes
    chain: bytes
    renew_at: float
    expires_at: float
    warned: set[str] = field(default_factory=set)
    """The reasons of the events that were recorded about this certificate."""


@dataclass(slots=True)
class _State:
    issued: _Issued | None = None
    key: _Key | None = None
    """The key of the next certificate. It is kept across failures, because RSA keys are costly."""
    request: Ref | None = None
    """The pending request for `key`."""
    refusal: str = ""
    """Why the signer refused. That is final for the pod."""


class PodCertificates:
    """The certificates of one node's pods."""

    def __init__(self, environment: Environment, node_name: str) -> None:
        self._api = environment.api
        self._clock = environment.clock
        self._entropy = environment.entropy
        self._recorder = environment.recorder
        self._node_name = node_name
        self._states: dict[str, dict[tuple[str, int], _State]] = {}

    async def files(
        self, pod: JsonObject, place: tuple[str, int], source: JsonObject
    ) -> dict[str, bytes]:
        """Advance a source's request by one step, and return its files. Call this periodically.

        `place` is the volume's name and the source's index in it.

        Raises:
            FailedMount: no certificate is issued yet, or the signer has refused.
            ApiError, Unreachable: the first certificate could not be requested.
        """
        of_pod = self._states.setdefault(uid_of(pod), {})
        state = of_pod.setdefault(place, _State())
        try:
            await self._advance(state, pod, source)
        except (ApiError, Unreachable) as error:
            if state.issued is None:
                raise
            extra = {"pod": uid_of(pod), "error": str(error)}
            logger.warning("pod certificate not renewed yet", extra=extra)
        issued = state.issued
        if state.refusal or issued is None:
            raise FailedMount(state.refusal or "credential bundle is not issued yet")
        self._warn_if_late(pod, issued)
        texts = {
            "credentialBundlePath": issued.key + issued.chain,
            "keyPath": issued.key,
            "certificateChainPath": issued.chain,
        }
        return {source[name]: text for name, text in texts.items() if source.get(name)}

    def forget(self, uid: str) -> None:
        """Drop the keys of a deleted pod."""
        self._states.pop(uid, None)

    async def _advance(self, state: _State, pod: JsonObject, source: JsonObject) -> None:
        if state.request is not None:
            try:
                self._take_decision(state, pod, await self._api.get(state.request))
            except ApiError as error:
                if not is_not_found(error):
                    raise
                state.request = None
        is_due = state.issued is None or state.issued.renew_at <= self._clock.unix()
        if is_due and state.request is None and not state.refusal:
            if state.key is None:
                state.key = await asyncio.to_thread(_new_key, string_at(source, "keyType"))
            request = await self._request(pod, source, state.key.proof)
            created = await self._api.create(POD_CERTIFICATE_REQUESTS, request)
            state.request = ref_to(POD_CERTIFICATE_REQUESTS, created)

    def _take_decision(self, state: _State, pod: JsonObject, request: JsonObject) -> None:
        assert state.key is not None, "a pending request has a key"
        status = object_at(request, "status")
        for condition in list_at(status, "conditions"):
            outcome = string_at(condition, "type")
            if outcome == "Issued":
                blocks = pem_blocks(string_at(status, "certificateChain"))
                delay_s = _JITTER_S * self._entropy.fraction()
                state.issued = _Issued(
                    state.key.private,
                    certificates_text(block.der for block in blocks),
                    renew_at=unix_of(string_at(status, "beginRefreshAt")) + delay_s,
                    expires_at=unix_of(string_at(status, "notAfter")),
                )
            elif outcome in _REFUSALS:
                reason, message = (quoted(string_at(condition, at)) for at in ("reason", "message"))
                state.refusal = (
                    f"PodCertificateRequest was permanently {_REFUSALS[outcome]}:"
                    f" reason={reason} message={message}"
                )
                self._recorder.warning(pod, outcome, state.refusal)
            else:
                continue
            state.key = state.request = None
            return

    async def _request(self, pod: JsonObject, source: JsonObject, proof: bytes) -> JsonObject:
        namespace, name, uid = (
            string_at(pod, "metadata", at) for at in ("namespace", "name", "uid")
        )
        account_name = string_at(pod, "spec", "serviceAccountName") or "default"
        account = await self._api.get(Ref(SERVICE_ACCOUNTS, namespace, account_name))
        node = await self._api.get(Ref(NODES, "", self._node_name))
        spec = {
            "signerName": source.get("signerName"),
            "podName": name,
            "podUID": uid,
            "serviceAccountName": account_name,
            "serviceAccountUID": uid_of(account),
            "nodeName": self._node_name,
            "nodeUID": uid_of(node),
            "maxExpirationSeconds": source.get("maxExpirationSeconds"),
            "stubPKCS10Request": base64.b64encode(proof).decode(),
            "unverifiedUserAnnotations": source.get("userAnnotations"),
        }
        owner = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid}
        return {
            "apiVersion": POD_CERTIFICATE_REQUESTS.api_version,
            "kind": POD_CERTIFICATE_REQUESTS.kind,
            "metadata": {
                "namespace": namespace,
                "generateName": "req-",
                "ownerReferences": [owner],
            },
            "spec": {key: value for key, value in spec.items() if value is not None},
        }

    def _warn_if_late(self, pod: JsonObject, issued: _Issued) -> None:
        overdue_at = issued.renew_at + _OVERDUE_S
        for since, reason, message in (
            (overdue_at, "CertificateOverdueForRefresh", "PodCertificate refresh overdue"),
            (issued.expires_at, "CertificateExpired", "PodCertificate expired"),
        ):
            if since < self._clock.unix() and reason not in issued.warned:
                issued.warned.add(reason)
                self._recorder.warning(pod, reason, message)


def _new_key(key_type: str) -> _Key:
    # These are slow to import, and few pods have certificates.
    from cryptography import x509  # noqa: PLC0415
    from cryptography.hazmat.primitives import hashes, serialization  # noqa: PLC0415
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa  # noqa: PLC0415

    curves: dict[str, tuple[ec.EllipticCurve, hashes.SHA256 | hashes.SHA384 | hashes.SHA512]] = {
        "ECDSAP256": (ec.SECP256R1(), hashes.SHA256()),
        "ECDSAP384": (ec.SECP384R1(), hashes.SHA384()),
        "ECDSAP521": (ec.SECP521R1(), hashes.SHA512()),
    }
    stub = x509.CertificateSigningRequestBuilder(x509.Name([]))
    key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
    if key_type in ("RSA3072", "RSA4096"):
        key = rsa.generate_private_key(65537, int(key_type.removeprefix("RSA")))
        proof = stub.sign(key, hashes.SHA256())
    elif key_type in curves:
        key = ec.generate_private_key(curves[key_type][0])
        proof = stub.sign(key, curves[key_type][1])
    elif key_type == "ED25519":
        key = ed25519.Ed25519PrivateKey.generate()
        proof = stub.sign(key, None)
    else:
        raise FailedMount(f"unknown key type {quoted(key_type)}")
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return _Key(private, proof.public_bytes(serialization.Encoding.DER))

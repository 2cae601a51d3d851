"""PodCertificateRequests and ClusterTrustBundles have the certificates that they promise."""

import base64
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from kvstore_kube.apiserver.admission.certificates import CertificateRequests
from kvstore_kube.apiserver.admission.node_certificates import NodeCertificateRequests
from kvstore_kube.apiserver.admission_interface import Operation
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies import strategy_of
from kvstore_kube.apiserver.request.user import LOOPBACK_USER, User
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.field_errors import aggregate
from kvstore_kube.kube_api.times import timestamp
from tests.support.kube.rights import Rights
from tests.support.simulated.manual_clock import ManualClock

NOW, HOUR = 1_800_000_000, 3600
KEY, NAME = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=a")
STUB = x509.CertificateSigningRequestBuilder(NAME).sign(KEY, None).public_bytes(Encoding.DER)
SPEC = {
    "signerName": "a.io/s",
    "maxExpirationSeconds": 2 * HOUR,
    "stubPKCS10Request": base64.b64encode(STUB).decode(),
} | {f"{kind}{part}": "a" for kind in ("pod", "serviceAccount", "node") for part in ("Name", "UID")}


def call(plural: str, user: User = LOOPBACK_USER) -> RegistryCall:
    context = replace(Rights().context(), clock=ManualClock(NOW))
    resource = BY_PLURAL["certificates.k8s.io", "v1", plural]
    return RegistryCall(context=context, resource=resource, user=user)


def certificate(
    start: int = NOW, end: int = NOW + HOUR, key: Ed25519PrivateKey = KEY, *, is_ca: bool = False
) -> str:
    first, last = (datetime.fromtimestamp(moment, UTC) for moment in (start, end))
    builder = x509.CertificateBuilder(NAME, NAME, key.public_key(), 1, first, last)
    builder = builder.add_extension(x509.BasicConstraints(is_ca, None), critical=True)
    return builder.sign(KEY, None).public_bytes(Encoding.PEM).decode()


def issued(start: int = NOW, end: int = NOW + HOUR, key: Ed25519PrivateKey = KEY) -> dict[str, Any]:
    condition = {"type": "Issued", "status": "True", "reason": "R"}
    return {
        "conditions": [condition | {"lastTransitionTime": timestamp(NOW)}],
        "certificateChain": certificate(start, end, key),
        "notBefore": timestamp(start),
        "beginRefreshAt": timestamp(start + 900),
        "notAfter": timestamp(end),
    }


async def decision_errors(status: Any, before: Any = None, user: User = LOOPBACK_USER) -> str:
    made = call("podcertificaterequests", user)
    strategy = strategy_of(made.resource)
    assert await strategy.create_errors(made, {"spec": SPEC}) == []
    new, old = ({"spec": SPEC, "status": side or {}} for side in (status, before))
    return aggregate(await strategy.update_errors(made, new, old))


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        (issued(), "[]"),
        (issued(key=Ed25519PrivateKey.generate()), "was not issued to the requested public key"),
        (issued(start=NOW - HOUR), "within 5 minutes of kube-apiserver's current time"),
        (issued(end=NOW + HOUR - 1), "lifetime must be >= 1 hour"),
        (issued(end=NOW + 3 * HOUR), "lifetime must be <= spec.maxExpirationSeconds (7200)"),
        (issued() | {"beginRefreshAt": timestamp(NOW)}, "10 minutes after status.notBefore"),
        (issued() | {"certificateChain": "text"}, "must contain at least one certificate"),
        (issued() | {"conditions": []}, "status is immutable unless transitioning"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_an_issued_certificate_fits_its_request(status: Any, problem: str) -> None:
    assert problem in await decision_errors(status)


async def test_only_the_signer_decides_and_only_once() -> None:
    assert 'not permitted to "sign"' in await decision_errors(issued(), user=User("eve", ()))
    assert "immutable after" in await decision_errors(issued(end=NOW + 2 * HOUR), issued())


@pytest.mark.parametrize(
    ("name", "anchors", "problem"),
    [
        ("a.io:s:x", certificate(is_ca=True), "[]"),
        ("x", certificate(is_ca=True), "must be named with prefix a.io:s:"),
        ("a.io:s:x", certificate(), "entry 0 does not have the CA bit set"),
        ("a.io:s:x", 2 * certificate(is_ca=True), "duplicate trust anchor (indices [0 1])"),
        ("a.io:s:x", "", "at least one trust anchor must be provided"),
    ],
    ids=["valid", "name", "leaf", "twice", "empty"],
)
async def test_a_bundle_has_distinct_authorities(name: str, anchors: str, problem: str) -> None:
    made = call("clustertrustbundles")
    bundle = {"metadata": {"name": name}, "spec": {"signerName": "a.io/s", "trustBundle": anchors}}
    assert problem in aggregate(await strategy_of(made.resource).create_errors(made, bundle))


async def test_a_bundle_for_a_signer_needs_the_right_to_attest() -> None:
    made = call("clustertrustbundles", User("eve", ()))
    attributes = made.attributes(Operation.CREATE, {"spec": {"signerName": "a.io/s"}})
    with pytest.raises(ApiError, match="not permitted to attest"):
        await CertificateRequests(made.context.rbac).validate(attributes)


MOUNTS = [{"projected": {"sources": [{"podCertificate": {"signerName": "a.io/s"}}]}}]


@pytest.mark.parametrize(
    ("asked", "pod", "problem"),
    [
        ({}, {}, ""),
        ({"nodeName": "b"}, {}, "not the requesting node"),
        ({"nodeUID": "old"}, {}, 'no node "a" with the UID "old"'),
        ({"podName": "gone"}, {}, 'no pod "gone"'),
        ({"serviceAccountUID": "old"}, {}, "no serviceAccount"),
        ({}, {"nodeName": "b"}, "is not running on node"),
        ({}, {"serviceAccountName": "other"}, "differs from running pod"),
        ({}, {"annotations": {"kubernetes.io/config.mirror": "x"}}, "is a mirror pod"),
        ({"signerName": "b.io/s"}, {}, "does not mount a podCertificate projected volume"),
        ({"signerName": "granted.io/s"}, {}, ""),
    ],
)
async def test_a_node_requests_only_what_its_pods_mount(asked: Any, pod: Any, problem: str) -> None:
    rights, user = Rights(), User("system:node:a", ("system:nodes",))
    context = rights.context()
    spec = {"nodeName": "a", "serviceAccountName": "a", "volumes": MOUNTS} | pod
    metadata = {"name": "a", "uid": "a", "annotations": spec.pop("annotations", {})}
    for plural, namespace in (("nodes", ""), ("pods", "n"), ("serviceaccounts", "n")):
        key = context.key(BY_PLURAL["", "v1", plural], namespace, "a")
        rights.put(key.removeprefix(context.root), {"metadata": metadata, "spec": spec})
    verbs = ["request-serviceaccounts-podcertificate-signer"]
    rights.role("r", {"verbs": verbs, "apiGroups": ["*"], "resources": ["granted.io:s"]})
    rights.bind("r", {"kind": "Group", "name": "system:nodes"})
    made = call("podcertificaterequests", user)
    attributes = replace(made.attributes(Operation.CREATE, {"spec": SPEC | asked}), namespace="n")
    with pytest.raises(ApiError, match=problem) if problem else nullcontext():
        await NodeCertificateRequests(context, rights.rbac).validate(attributes)

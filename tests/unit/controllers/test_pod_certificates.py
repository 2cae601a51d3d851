"""Old PodCertificateRequests are deleted, and the CA is its signer's only trust bundle."""

import asyncio
from datetime import UTC, datetime
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from kvstore.base.entropy import SystemEntropy
from kvstore_kube.controllers.identity.pod_certificates import (
    REQUEST_KEPT_S,
    SERVING_SIGNER,
    PodCertificateCleaner,
    TrustBundlePublisher,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.resources import CLUSTER_TRUST_BUNDLES, POD_CERTIFICATE_REQUESTS
from tests.support.controllers.fake_api import FakeApi, SettableClock


def environment_of(api: FakeApi) -> Environment:
    recorder: Any = None  # unused
    entropy = SystemEntropy()
    return Environment(api, SharedInformers(api, entropy), recorder, api.clock, entropy)


def certificate(*, is_ca: bool) -> str:
    key, name = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=a")
    day = datetime(2030, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day)
    builder = builder.add_extension(x509.BasicConstraints(is_ca, None), critical=True)
    return builder.sign(key, None).public_bytes(Encoding.PEM).decode()


async def settle(controller: Controller) -> None:
    running = asyncio.create_task(controller.run())
    for _ in range(100):  # the fake answers at once, so turns of the loop are enough
        await asyncio.sleep(0)
    running.cancel()
    await asyncio.wait([running])


async def test_only_old_requests_are_deleted() -> None:
    api = FakeApi(SettableClock())
    for name in ("old", "new"):
        await api.create(POD_CERTIFICATE_REQUESTS, {"metadata": {"namespace": "n", "name": name}})
        api.clock.now += REQUEST_KEPT_S - 1
    await settle(PodCertificateCleaner(environment_of(api)))
    assert [obj["metadata"]["name"] for obj in api.objects(POD_CERTIFICATE_REQUESTS)] == ["new"]


async def test_a_new_ca_replaces_the_old_one_and_an_edit_is_undone() -> None:
    api = FakeApi(SettableClock())
    api.put(CLUSTER_TRUST_BUNDLES, {"metadata": {"name": "z"}, "spec": {"trustBundle": "theirs"}})
    leaf, old, new = (certificate(is_ca=is_ca) for is_ca in (False, True, True))
    for ca in (old, new, new):
        await settle(TrustBundlePublisher(environment_of(api), leaf + ca + ca))
        ours, theirs = api.objects(CLUSTER_TRUST_BUNDLES)
        assert ours["spec"] == {"signerName": SERVING_SIGNER, "trustBundle": ca}
        assert theirs["spec"] == {"trustBundle": "theirs"}
        api.put(CLUSTER_TRUST_BUNDLES, {**ours, "spec": ours["spec"] | {"trustBundle": "edited"}})

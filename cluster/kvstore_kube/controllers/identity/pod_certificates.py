"""Deletes old PodCertificateRequests, and publishes the cluster's CA as a ClusterTrustBundle."""

import asyncio
import hashlib
from collections.abc import Sequence

from cryptography import x509

from kvstore_kube.informer.api import DeleteOptions, delete_if_there, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.reflector import OptionalReflector
from kvstore_kube.informer.resources import CLUSTER_TRUST_BUNDLES, POD_CERTIFICATE_REQUESTS
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.kube_api.accessors import created_at, is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.pem import certificates_text, pem_blocks
from kvstore_kube.kube_api.resource import Resource

REQUEST_KEPT_S = 900.0
SERVING_SIGNER = "kubernetes.io/kube-apiserver-serving"


class _OfNewKind(Controller):
    """Follows a kind that older releases lack, for which a shared informer would never sync."""

    resource: Resource

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._objects = Store()
        self._reflector = OptionalReflector(
            self._api, self.resource, self._objects, self._changed, environment.entropy
        )

    async def run(self) -> None:
        """Follow the kind, once it is served."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._reflector.run())
            await self._reflector.synced.wait()
            await super().run()

    def _changed(self, changes: Sequence[Change]) -> None:
        for change in changes:
            self.enqueue(key_of(change.object))

    async def _delete(self, value: JsonObject) -> None:
        options = DeleteOptions(uid=uid_of(value))
        await delete_if_there(self._api, ref_to(self.resource, value), options)


class PodCertificateCleaner(_OfNewKind):
    """Deletes requests by age, whatever their state. A kubelet that still waits asks again."""

    name = "podcertificaterequest-cleaner"
    resource = POD_CERTIFICATE_REQUESTS

    async def reconcile(self, key: str) -> None:
        """Delete one request if it is old; otherwise requeue it for when it will be."""
        request = self._objects.get(key)
        if request is None or is_deleting(request):
            return
        left_s = created_at(request) + REQUEST_KEPT_S - self.clock.unix()
        if left_s > 0:
            self.enqueue_after(key, left_s)
        else:
            await self._delete(request)


class TrustBundlePublisher(_OfNewKind):
    """Keeps the API server's CA as the only bundle of its signer, named after its content."""

    name = "kube-apiserver-serving-clustertrustbundle-publisher"
    resource = CLUSTER_TRUST_BUNDLES

    def __init__(self, environment: Environment, root_certificate: str) -> None:
        super().__init__(environment)
        anchors = _authorities(root_certificate)
        digest = hashlib.sha256(anchors).hexdigest()[:24]
        self._own_name = f"{SERVING_SIGNER.replace('/', ':')}:{digest}"
        self._spec = {"signerName": SERVING_SIGNER, "trustBundle": anchors.decode()}
        self.enqueue(self._own_name)

    async def run(self) -> None:
        """Publish the CA, if there is one."""
        if self._spec["trustBundle"]:
            await super().run()

    async def reconcile(self, key: str) -> None:
        """Create or restore the CA's bundle, or delete another one of its signer."""
        bundle = self._objects.get(key)
        if key != self._own_name:
            if bundle is not None and string_at(bundle, "spec", "signerName") == SERVING_SIGNER:
                await self._delete(bundle)
        elif bundle is None:
            head = {"apiVersion": self.resource.api_version, "kind": self.resource.kind}
            body = {**head, "metadata": {"name": key}, "spec": self._spec}
            await self._api.create(self.resource, body)
        elif bundle.get("spec") != self._spec:
            await self._api.update(self.resource, {**bundle, "spec": self._spec})


def _authorities(text: str) -> bytes:
    """Return the distinct CAs in PEM text, which may also have the server's own certificate."""
    certificates = [
        block.der
        for block in pem_blocks(text)
        if (certificate := block.certificate()) is not None
        for extension in certificate.extensions
        if isinstance(extension.value, x509.BasicConstraints) and extension.value.ca
    ]
    return certificates_text(dict.fromkeys(certificates))

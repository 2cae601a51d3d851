"""Signs approved CertificateSigningRequests, and deletes old ones."""

import base64

from cryptography import x509

from kvstore_kube.controllers.identity.certificate_authority import (
    CHECKS,
    CertificateAuthority,
    CsrRejected,
    instant,
    lifetime_of,
)
from kvstore_kube.informer.api import DeleteOptions, delete_if_there, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import CERTIFICATE_REQUESTS
from kvstore_kube.kube_api.accessors import conditions_of, created_at, is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.times import timestamp, unix_of

_HOUR_S = 3600.0
DECIDED_S = _HOUR_S
"""How long a CSR is kept after it was issued, denied or failed."""
PENDING_S = 24 * _HOUR_S
"""How long a pending CSR is kept."""


def _condition(request: JsonObject, *types: str) -> JsonObject:
    for condition in conditions_of(request):
        if string_at(condition, "type") in types:
            return condition
    return {}


class CertificateSigningController(Controller):
    """Signs approved requests for Kubernetes' built-in signers; other signers run elsewhere."""

    name = "csrsigning"

    def __init__(self, environment: Environment, authority: CertificateAuthority | None) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._ca = authority
        self._requests = environment.informers.store(CERTIFICATE_REQUESTS)
        self.follow(environment.informers, CERTIFICATE_REQUESTS)

    async def reconcile(self, key: str) -> None:
        """Sign one CSR, or mark it Failed."""
        request = self._requests.get(key)
        if request is None or self._ca is None or is_deleting(request):
            return
        spec, status = object_at(request, "spec"), object_at(request, "status")
        check = CHECKS.get(string_at(spec, "signerName"))
        is_due = _condition(request, "Approved") and not _condition(request, "Denied", "Failed")
        if check is None or not is_due or status.get("certificate"):
            return
        usages = [str(usage) for usage in list_at(spec, "usages")]
        now = self.clock.unix()
        try:
            csr = x509.load_pem_x509_csr(base64.b64decode(string_at(spec, "request")))
            check(csr, usages)
            lifetime = lifetime_of(member(spec, "expirationSeconds"))
            signed = self._ca.sign(csr, usages, lifetime=lifetime, now=instant(now))
            status = {**status, "certificate": base64.b64encode(signed).decode()}
        except (CsrRejected, ValueError) as error:
            failed = {
                "type": "Failed",
                "status": "True",
                "reason": "SignerValidationFailure",
                "message": str(error),
                "lastUpdateTime": timestamp(now),
            }
            status = {**status, "conditions": [*list_at(status, "conditions"), failed]}
        body = {**request, "status": status}
        await self._api.update(CERTIFICATE_REQUESTS, body, subresource="status")


class CertificateCleaner(Controller):
    """Deletes old CSRs, which kubelet certificate rotation would otherwise accumulate."""

    name = "csrcleaner"

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._requests = environment.informers.store(CERTIFICATE_REQUESTS)
        self.follow(environment.informers, CERTIFICATE_REQUESTS)

    async def reconcile(self, key: str) -> None:
        """Delete one CSR if it has expired; otherwise requeue it for its expiry."""
        request = self._requests.get(key)
        if request is None or is_deleting(request):
            return
        end = _expiry(request)
        if end is None:
            return
        left_s = end - self.clock.unix()
        if left_s > 0:
            self.enqueue_after(key, left_s)
            return
        options = DeleteOptions(uid=uid_of(request))
        await delete_if_there(self._api, ref_to(CERTIFICATE_REQUESTS, request), options)


def _expiry(request: JsonObject) -> float | None:
    """Return when to delete a CSR; None while it is waiting for its signer."""
    is_signed = bool(string_at(request, "status", "certificate"))
    final = _condition(request, "Denied", "Failed", *(["Approved"] if is_signed else []))
    if final:
        return unix_of(string_at(final, "lastUpdateTime")) + DECIDED_S
    if conditions_of(request):
        return None
    return created_at(request) + PENDING_S

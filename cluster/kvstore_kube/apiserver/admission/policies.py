"""ValidatingAdmissionPolicy: validates requests with CEL expressions stored in the cluster."""

import json
import logging
from functools import partial

from kvstore_kube.apiserver.admission.policy_bindings import Invocation, PolicyPlugin
from kvstore_kube.apiserver.admission.requests import request_of, seen_as
from kvstore_kube.apiserver.admission_interface import Attributes
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.exchange import annotate
from kvstore_kube.apiserver.request.evaluation import evaluated
from kvstore_kube.kube_api.admission.policies import ValidationFailure, Verdict, evaluate, refusal
from kvstore_kube.kube_api.objects import JsonObject, list_at

logger = logging.getLogger(__name__)

_FAILURES = "validation.policy.admission.k8s.io/validation_failure"


class AdmissionPolicies(PolicyPlugin):
    """Evaluates every bound policy, and reports the first denial to the client.

    Audit annotations also go to the server's log, because the audit log is off by default.
    """

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        super().__init__(context, rbac, "validating")

    async def validate(self, attributes: Attributes) -> None:
        """Evaluate all policies, then raise the error of the first one that denies."""
        denials: list[tuple[Invocation, ValidationFailure]] = []
        audited: list[JsonObject] = []
        for invocation in list(self._invocations(attributes)):
            verdict = await self._verdict(invocation, attributes)
            _audit(attributes, verdict.annotations)
            policy, binding = invocation.names
            actions = list_at(invocation.binding, "spec", "validationActions")
            for broken in verdict.broken if "Warn" in actions else ():
                attributes.warnings.append(
                    f"Validation failed for ValidatingAdmissionPolicy '{policy}' with binding"
                    f" '{binding}': {broken.message}"
                )
            audited += [
                {"message": broken.message, "policy": policy, "binding": binding}
                | {"expressionIndex": broken.index, "validationActions": actions}
                for broken in verdict.broken
                if "Audit" in actions
            ]
            denying = (verdict.broken if "Deny" in actions else []) + verdict.denials
            denials += [(invocation, broken) for broken in denying]
        if audited:
            _audit(attributes, {_FAILURES: json.dumps(audited, separators=(",", ":"))})
        if denials:
            invocation, broken = denials[0]
            raise refusal(request_of(self._context, attributes), *invocation.names, broken)

    async def _verdict(self, invocation: Invocation, attributes: Attributes) -> Verdict:
        if invocation.problem:
            failures = (
                [] if invocation.ignores_failures else [ValidationFailure(invocation.problem)]
            )
            return Verdict(denials=failures)
        own = request_of(self._context, attributes)
        request = await seen_as(self._context, own, invocation.resource)
        inputs = self._inputs(invocation, request, attributes)
        return await evaluated(partial(evaluate, invocation.policy, inputs))


def _audit(attributes: Attributes, entries: dict[str, str]) -> None:
    for key, value in entries.items():
        annotate(key, value)
    if entries:
        about = {"resource": attributes.resource.plural, "object": attributes.name}
        extra = about | {"annotations": entries}
        logger.info("admission policy audit annotation: %s", entries, extra=extra)

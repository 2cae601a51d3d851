"""TokenRequest: issues a service account token, optionally bound to another object."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.serviceaccount.tokens import Account
from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.kube_api import field_errors, names, release
from kvstore_kube.kube_api.built_in import NODES, PODS, SECRETS
from kvstore_kube.kube_api.errors import bad_request, conflict, internal, invalid, not_found
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.times import timestamp

LIFETIME_S_DEFAULT = 3600
_GROUP = "authentication.k8s.io"
_BOUND = {
    ("v1", "Pod"): PODS,
    ("v1", "Secret"): SECRETS,
    ("v1", "Node"): NODES,
}


async def create(call: RegistryCall, wanted: JsonObject) -> JsonObject:
    """Return the TokenRequest with its token.

    Raises:
        ApiError: 404, 409, 422.
    """
    context = call.context
    spec = object_at(wanted, "spec")
    lifetime_s = integer_at(spec, "expirationSeconds", default=LIFETIME_S_DEFAULT)
    stored = await context.store.get(call.key)
    if stored is None:
        raise call.not_found()
    uid = string_at(decode(stored.value), "metadata", "uid")
    _check_account(call, object_at(wanted, "metadata"), uid)
    _check(lifetime_s, object_at(spec, "attestations"))
    if context.signer is None:
        raise internal("no service account signing key is configured")
    if 0 < (limit_s := context.token_lifetime_s_max) < lifetime_s:
        call.warnings.append(
            f"requested expiration of {lifetime_s} seconds shortened to {limit_s} seconds"
        )
        lifetime_s = limit_s
    audiences = list(map(str, list_at(spec, "audiences"))) or [context.signer.audience]
    reference = spec.get("boundObjectRef")
    bound = {} if reference is None else await _bound(call, reference)
    token, end = context.signer.sign(
        Account(call.namespace, call.name, uid, context.uid(), bound),
        audiences=audiences,
        lifetime_s=lifetime_s,
    )
    now = context.now()
    return {
        "kind": "TokenRequest",
        "apiVersion": "authentication.k8s.io/v1",
        "metadata": object_at(wanted, "metadata")
        | {"name": call.name, "namespace": call.namespace, "creationTimestamp": now}
        | ({"uid": uid} if release.since(34) else {}),
        "spec": {
            "audiences": audiences,
            "expirationSeconds": lifetime_s,
            "boundObjectRef": reference,
        },
        "status": {"token": token, "expirationTimestamp": timestamp(end)},
    }


def _check_account(call: RegistryCall, metadata: JsonObject, uid: str) -> None:
    """Check that the request's metadata, as far as it has any, is that of the account."""
    if (name := string_at(metadata, "name")) not in ("", call.name):
        why = "must match the service account name if specified"
        problem = field_errors.invalid("metadata.name", name, why)
        raise invalid("TokenRequest", _GROUP, call.name, [problem])
    wanted = string_at(metadata, "uid")
    if wanted not in ("", uid) and release.enabled("TokenRequestServiceAccountUIDValidation"):
        why = (
            f"the UID in the token request ({wanted}) does not match the UID of the service account"
            f" ({uid})"
        )
        raise conflict("TokenRequest", _GROUP, call.name, why)


def _check(lifetime_s: int, attestations: JsonObject) -> None:
    if attestations:  # tokens that are bound to webhooks are an alpha feature
        why = "attestations may only be specified with a webhook bound object reference"
        error = field_errors.invalid("spec.attestations", attestations, why)
        raise invalid("TokenRequest", _GROUP, "", [error])
    if problems := names.token_lifetime(lifetime_s):
        error = field_errors.invalid("spec.expirationSeconds", lifetime_s, problems[0])
        raise invalid("TokenRequest", _GROUP, "", [error])


async def _bound(call: RegistryCall, reference: JsonObject) -> dict[str, dict[str, str]]:
    """Return the claims of the object to which the token is bound."""
    kind = (string_at(reference, "apiVersion"), string_at(reference, "kind"))
    resource = _BOUND.get(kind)
    if resource is None:
        raise bad_request(
            f"cannot bind token to object of type {'' if '/' in kind[0] else '/'}{kind[0]},"
            f" Kind={kind[1]}"
        )
    name, uid = string_at(reference, "name"), string_at(reference, "uid")
    if not name:
        raise bad_request("Name parameter required.")
    stored = await call.context.store.get(call.context.key(resource, call.namespace, name))
    if stored is None:
        raise not_found(resource.plural, "", name)
    obj = decode(stored.value)
    found = string_at(obj, "metadata", "uid")
    if uid and uid != found:
        raise conflict(
            kind[1],
            "",
            name,
            f"the UID in the bound object reference ({uid}) does not match the UID in record. The"
            " object might have been deleted and then recreated",
        )
    bound = {kind[1].lower(): {"name": name, "uid": found}}
    if kind[1] == "Pod":
        if string_at(obj, "spec", "serviceAccountName") != call.name:
            raise bad_request(
                f'cannot bind token for serviceaccount "{call.name}" to pod running with different'
                f" serviceaccount name."
            )
        if node := string_at(obj, "spec", "nodeName"):
            bound["node"] = {"name": node, "uid": _node_uid(call, node)}
    return bound


def _node_uid(call: RegistryCall, name: str) -> str:
    entry = call.context.cache.get(call.context.key(_BOUND["v1", "Node"], "", name))
    return "" if entry is None else string_at(entry.decoded(), "metadata", "uid")

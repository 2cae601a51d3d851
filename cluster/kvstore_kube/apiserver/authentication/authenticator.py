"""Authenticates requests by client certificate, bearer token or as anonymous."""

import base64
import binascii
import hashlib
import hmac
from collections.abc import Mapping, Sequence

from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.request.user import (
    ANONYMOUS_USER,
    AUTHENTICATED,
    User,
    service_account_groups,
    service_account_name,
)
from kvstore_kube.apiserver.serviceaccount.tokens import Account, BadToken
from kvstore_kube.kube_api.built_in import SERVICE_ACCOUNTS
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import unauthorized
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.times import unix_of

CREDENTIAL_ID = "authentication.kubernetes.io/credential-id"
DELETED_S = 60.0
"""How long a token stays valid after the deletionTimestamp of its account or bound object."""
_WEBSOCKET_PREFIX = "base64url.bearer.authorization.k8s.io."
_BOUND = {kind: BY_PLURAL["", "v1", f"{kind}s"] for kind in ("pod", "secret", "node")}


class Authenticator:
    """Identifies the user of a request."""

    def __init__(
        self,
        context: ServerContext,
        *,
        static_tokens: Mapping[str, User],
        issuer: str,
        accepts_anonymous: bool = True,
    ) -> None:
        self._accepts_anonymous = accepts_anonymous
        self._issuer = issuer
        self._context = context
        self._static = static_tokens

    def user(self, request: web.BaseRequest) -> User:
        """Return the authenticated user, or the anonymous user if there are no credentials.

        Raises:
            ApiError: 401, the credentials are invalid, or missing where they are required.
        """
        found = certificate_user(request) or self._token_user(request)
        if found is None and not self._accepts_anonymous:
            raise unauthorized()
        return found or ANONYMOUS_USER

    def _token_user(self, request: web.BaseRequest) -> User | None:
        token = _bearer(request)
        if token is None:
            return None
        try:
            return self.user_of_token(token, ())[0]
        except BadToken:
            raise unauthorized() from None

    def user_of_token(self, token: str, audiences: Sequence[str]) -> tuple[User, list[str]]:
        """Return a token's user, and those of `audiences` that the token is valid for.

        Raises:
            BadToken: the token is invalid.
        """
        if not token.isascii():
            raise BadToken("the token is not ASCII")  # RFC 6750; a header may contain any bytes
        for known, user in self._static.items():
            if hmac.compare_digest(known.encode(), token.encode()):
                return user, self._for_us(audiences)
        if self._context.signer is None:
            raise BadToken("no service account key is configured")
        account, fitting = self._context.signer.verify(token, audiences=audiences)
        self._check_exists(account)
        return _account_user(account), fitting

    def _for_us(self, audiences: Sequence[str]) -> list[str]:
        """Return the API server's own audience, which is implied for static tokens."""
        if audiences and self._issuer not in audiences:
            raise BadToken(f"the token is for {self._issuer}")
        return [self._issuer]

    def _check_exists(self, account: Account) -> None:
        context = self._context
        entry = context.cache.get(context.key(SERVICE_ACCOUNTS, account.namespace, account.name))
        if entry is None:
            raise BadToken("the service account does not exist")
        found = entry.decoded()
        if string_at(found, "metadata", "uid") != account.uid:
            raise BadToken("the service account's UID does not match the token")
        if self._is_deleted(found):
            raise BadToken("the service account is being deleted")
        for kind, bound in (account.bound or {}).items():
            if kind == "node" and "pod" in (account.bound or {}):
                continue  # informational only: the token is bound to the pod
            held = context.cache.get(context.key(_BOUND[kind], account.namespace, bound["name"]))
            if held is None or string_at(held.decoded(), "metadata", "uid") != bound["uid"]:
                raise BadToken(f"the {kind} that the token is bound to no longer exists")
            if self._is_deleted(held.decoded()):
                raise BadToken(f"the {kind} that the token is bound to is being deleted")

    def _is_deleted(self, obj: JsonObject) -> bool:
        """Whether an object counts as deleted, even if a finalizer still delays its removal."""
        deleted = string_at(obj, "metadata", "deletionTimestamp")
        return bool(deleted) and self._context.clock.unix() > unix_of(deleted) + DELETED_S


def certificate_user(request: web.BaseRequest) -> User | None:
    """Return the user in a verified client certificate: the last CN is the name, each O a group."""
    transport = request.transport
    if transport is None:
        return None
    certificate = transport.get_extra_info("peercert")
    if not certificate:
        return None
    parts = [pair for part in certificate.get("subject", ()) for pair in part]
    names = [value for key, value in parts if key == "commonName"]
    if not names:
        return None
    groups = [value for key, value in parts if key == "organizationName"]
    extra: dict[str, tuple[str, ...]] = {}
    tls = transport.get_extra_info("ssl_object")
    der = tls.getpeercert(binary_form=True) if tls is not None else None
    if der:
        extra[CREDENTIAL_ID] = (f"X509SHA256={hashlib.sha256(der).hexdigest()}",)
    return User(names[-1], tuple(dict.fromkeys([*groups, AUTHENTICATED])), extra=extra)


def _account_user(account: Account) -> User:
    extra = {CREDENTIAL_ID: (f"JTI={account.token_id}",)} if account.token_id else {}
    for kind, bound in (account.bound or {}).items():
        if kind in {"pod", "node"}:
            extra[f"authentication.kubernetes.io/{kind}-name"] = (bound["name"],)
            extra[f"authentication.kubernetes.io/{kind}-uid"] = (bound["uid"],)
    return User(
        service_account_name(account.namespace, account.name),
        (*service_account_groups(account.namespace), AUTHENTICATED),
        account.uid,
        extra,
    )


def _bearer(request: web.BaseRequest) -> str | None:
    scheme, _, token = request.headers.get("Authorization", "").strip().partition(" ")
    if scheme.lower() == "bearer" and token.strip():
        return token.strip()
    for protocol in request.headers.get("Sec-WebSocket-Protocol", "").split(","):
        name = protocol.strip()
        if name.startswith(_WEBSOCKET_PREFIX):
            return _decoded(name.removeprefix(_WEBSOCKET_PREFIX))
    return None


def _decoded(text: str) -> str:
    try:
        return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)).decode()
    except (binascii.Error, ValueError):
        raise unauthorized() from None

"""Names the client behind a call, for accounting, fairness and limits, but never for permissions.

Every unary or streaming call has an `origin`, and `AccessControl.clients.of(call)` returns its
`Client`. The calls of a batch from the wire share both, so `calls.one(0)` stands for all. A local
call has those of the call on whose behalf it is made.
"""

from collections.abc import Mapping
from typing import Final

from kvstore.base.errors import AuthRevisionOld
from kvstore.member.keyspace import Keyspace
from kvstore.rpc.call import Caller
from kvstore.rpc.tokens import TokenProvider
from kvstore.wire.meters import Meter
from kvstore.wire.origin import Client, Origin

_BEARER: Final = "Bearer "


class Clients:
    """Resolves credentials to clients, and verifies a token once per connection."""

    def __init__(
        self, keyspace: Keyspace, tokens: TokenProvider, *, trusts_certificates: bool
    ) -> None:
        self._keyspace = keyspace
        self._tokens = tokens
        self._trusts_certificates = trusts_certificates

    def of(self, caller: Caller) -> Client:
        """Return the caller's client; with an invalid token, that is its host without a user.

        While authentication is off, a certificate still names its client, though it is no user.
        """
        return self._client(caller, is_auth_on=self._keyspace.is_auth_enabled)

    def of_meter(self, meter: Meter) -> Client:
        """Like `of`, but it applies no deferred entries, and so is safe during any response."""
        if meter.client is not None:
            return meter.client
        client = self._client(meter, is_auth_on=self._keyspace.applied_auth.is_enabled)
        if client.user:
            meter.client = client
        return client

    def _client(self, caller: Caller, *, is_auth_on: bool) -> Client:
        origin = caller.origin
        if is_auth_on and (token := token_of(caller.metadata)) is not None:
            return self._holder_of(token, origin)
        name = caller.client_name
        if name and (self._trusts_certificates or not is_auth_on):
            return Client(name, origin.host)
        return origin.anonymous

    def _holder_of(self, token: str, origin: Origin) -> Client:
        store = self._keyspace.applied_auth
        credentials = (token, store.revision)
        if credentials != origin.last_credentials:
            try:
                identity = self._tokens.identity_of(token, store)
            except AuthRevisionOld:
                identity = None  # the handler reports it
            if identity is None:
                return origin.anonymous
            origin.last_credentials = credentials
            origin.last_user = Client(identity.name, origin.host)
        return origin.last_user


def token_of(metadata: Mapping[str, str]) -> str | None:
    """Return the auth token in a call's metadata, if there is one."""
    token = metadata.get("token")
    if token is None:
        token = metadata.get("authorization")
    return None if token is None else token.removeprefix(_BEARER)

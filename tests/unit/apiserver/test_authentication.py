"""Token validity while bound objects are deleted, and anonymous authentication."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvstore.base.entropy import SystemEntropy
from kvstore_kube.apiserver.authentication.authenticator import DELETED_S, Authenticator
from kvstore_kube.apiserver.context import Resources, ServerContext
from kvstore_kube.apiserver.request.user import ANONYMOUS_USER
from kvstore_kube.apiserver.serviceaccount.tokens import Account, BadToken, TokenSigner
from kvstore_kube.kube_api.catalogue import BUILT_IN
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.times import timestamp
from kvstore_kube.launcher.pki import signing_key
from tests.support.controllers.fake_api import SettableClock
from tests.support.kube.rights import ROOT, Rights

ISSUER = "https://cluster.example.com"
KEYS = {
    "serviceaccount": "serviceaccounts/default/robot",
    "pod": "pods/default/web",
    "secret": "secrets/default/web",
    "node": "minions/web",
}


@pytest.fixture(scope="module")
def key() -> bytes:
    return signing_key()


@pytest.mark.parametrize(
    ("going", "bound"),
    [("serviceaccount", "pod"), ("pod", "pod"), ("secret", "secret"), ("node", "node")],
)
def test_a_token_expires_soon_after_its_object_is_deleted_despite_finalizers(
    key: bytes, going: str, bound: str
) -> None:
    rights, clock = Rights(), SettableClock()
    store: Any = rights
    context = ServerContext(
        store=store,
        cache=rights.cache,
        clock=clock,
        entropy=SystemEntropy(),
        resources=Resources(BUILT_IN),
        root=ROOT,
        signer=TokenSigner(key, issuers=[ISSUER], clock=clock),
    )
    assert context.signer is not None
    authenticator = Authenticator(context, static_tokens={}, issuer=ISSUER)
    account = Account("default", "robot", "u", "t", {bound: {"name": "web", "uid": "u"}})
    token, _ = context.signer.sign(account, audiences=[], lifetime_s=3600)
    for kind in ("serviceaccount", bound):
        rights.put(KEYS[kind], {"metadata": {"name": "web", "uid": "u"}})
    assert authenticator.user_of_token(token, ())[0].name == "system:serviceaccount:default:robot"

    held = {"deletionTimestamp": timestamp(clock.unix()), "finalizers": ["example.com/hold"]}
    rights.put(KEYS[going], {"metadata": {"name": "web", "uid": "u", **held}})
    clock.now += DELETED_S - 1
    authenticator.user_of_token(token, ())
    clock.now += 2
    with pytest.raises(BadToken, match="is being deleted"):
        authenticator.user_of_token(token, ())


def test_requests_without_credentials_are_rejected_if_anonymous_auth_is_off() -> None:
    context: Any = None
    request: Any = SimpleNamespace(transport=None, headers={})
    for accepts_anonymous in (True, False):
        authenticator = Authenticator(
            context,
            static_tokens={},
            issuer=ISSUER,
            accepts_anonymous=accepts_anonymous,
        )
        if accepts_anonymous:
            assert authenticator.user(request) == ANONYMOUS_USER
        else:
            with pytest.raises(ApiError, match="Unauthorized"):
                authenticator.user(request)

"""Populates service account token Secrets, and deletes them with their ServiceAccount."""

import base64

from kvstore_kube.informer.api import DeleteOptions, Ref, delete_if_there, get_if_there, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import SECRETS, SERVICE_ACCOUNTS
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import is_deleting, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at

TYPE = "kubernetes.io/service-account-token"
ACCOUNT = "kubernetes.io/service-account.name"
ACCOUNT_UID = "kubernetes.io/service-account.uid"
LIFETIME_S = 1 << 32
"""The longest lifetime that a TokenRequest allows. Deleting the Secret revokes the token."""


class AccountTokensController(Controller):
    """Populates a Secret with a token bound to it, so deleting the Secret revokes the token.

    kube-controller-manager signs non-expiring tokens itself. Here the API server signs them, as it
    does for pods, so that no other process needs the signing key.
    """

    name = "serviceaccount-token"

    def __init__(self, environment: Environment, certificate: str) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._certificate = certificate
        self._secrets = environment.informers.store(SECRETS)
        self._accounts = environment.informers.store(SERVICE_ACCOUNTS)
        environment.informers.subscribe(SECRETS, self._secret_changed)
        environment.informers.subscribe(SERVICE_ACCOUNTS, self._account_changed)

    async def reconcile(self, key: str) -> None:
        """Populate one Secret, or delete it if its ServiceAccount is gone."""
        secret = self._secrets.get(key)
        if secret is None or is_deleting(secret) or string_at(secret, "type") != TYPE:
            return
        annotations = object_at(secret, "metadata", "annotations")
        namespace = namespace_of(secret)
        name = string_at(annotations, ACCOUNT)
        account = await self._account(Ref(SERVICE_ACCOUNTS, namespace, name))
        uid = string_at(annotations, ACCOUNT_UID)
        if account is None or (uid and uid != uid_of(account)):
            ref = ref_to(SECRETS, secret)
            await delete_if_there(self._api, ref, DeleteOptions(uid=uid_of(secret)))
            return
        wanted = {
            "ca.crt": _encoded(self._certificate),
            "namespace": _encoded(namespace),
            "token": string_at(secret, "data", "token"),
        }
        if not wanted["token"]:
            wanted["token"] = _encoded(await self._token(account, secret))
        data = {**object_at(secret, "data"), **wanted}
        if data == object_at(secret, "data") and uid:
            return
        metadata = {
            **object_at(secret, "metadata"),
            "annotations": {**annotations, ACCOUNT_UID: uid_of(account)},
        }
        await self._api.update(SECRETS, {**secret, "metadata": metadata, "data": data})

    async def _account(self, ref: Ref) -> JsonObject | None:
        """Return the ServiceAccount; None only if the API server confirms that it is gone."""
        cached = self._accounts.get(f"{ref.namespace}/{ref.name}")
        if cached is not None or not ref.name:
            return cached
        return await get_if_there(self._api, ref)

    async def _token(self, account: JsonObject, secret: JsonObject) -> str:
        name = name_of(secret)
        bound = {"apiVersion": "v1", "kind": "Secret", "name": name, "uid": uid_of(secret)}
        token_request: JsonObject = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"audiences": [], "expirationSeconds": LIFETIME_S, "boundObjectRef": bound},
        }
        created = await self._api.post(ref_to(SERVICE_ACCOUNTS, account), "token", token_request)
        return string_at(created, "status", "token")

    def _secret_changed(self, change: Change) -> None:
        if string_at(change.object, "type") == TYPE:
            self.enqueue(key_of(change.object))

    def _account_changed(self, change: Change) -> None:
        old, new = change.old, change.new
        if old is not None and new is not None and uid_of(old) == uid_of(new):
            return
        namespace = namespace_of(change.object)
        name = name_of(change.object)
        for secret in self._secrets.in_namespace(namespace):
            if object_at(secret, "metadata", "annotations").get(ACCOUNT) == name:
                self._secret_changed(Change(None, secret))


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()

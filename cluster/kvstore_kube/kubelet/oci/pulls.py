"""Gets the images of a node's containers: pull policies, `imagePullSecrets` and events."""

import asyncio
import base64
import json
import logging
from collections.abc import Collection, Sequence
from weakref import WeakValueDictionary

from kvstore_kube.informer.api import ApiError, Ref, Unreachable
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import SECRETS
from kvstore_kube.kube_api.accessors import namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kubelet.oci import sources
from kvstore_kube.kubelet.oci.reference import Reference, parse
from kvstore_kube.kubelet.oci.store import ImageStore, StoredImage
from kvstore_kube.kubelet.oci.tools import ImageError
from kvstore_kube.kubelet.runtime.interface import CannotStart

logger = logging.getLogger(__name__)

_PULLS_MAX = 4
_LOGINS_MAX = 16
_CLEAN_UP_EVERY_S = 60.0


class Pulling(CannotStart):
    """A container's image is on its way. Try again when `task` is done."""

    def __init__(self, task: asyncio.Future[StoredImage | CannotStart]) -> None:
        super().__init__("ContainerCreating", "")
        self.task = task


class Pulls:
    """Pulls in the background, from `registries` (`HOST` or `HOST:PORT`), or from any if empty.

    `prefix` precedes the commands that connect to a registry.
    """

    def __init__(
        self,
        environment: Environment,
        store: ImageStore,
        registries: Collection[str] = (),
        prefix: Sequence[str] = (),
    ) -> None:
        self._api = environment.api
        self._recorder = environment.recorder
        self._clock = environment.clock
        self._store = store
        self._registries = registries
        self._prefix = prefix
        self._slots = asyncio.Semaphore(_PULLS_MAX)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """By image, so that the replicas that wait for one download take only one slot."""
        self._tasks: dict[tuple[str, str, str], asyncio.Future[StoredImage | CannotStart]] = {}

    def is_loaded(self, name: str) -> bool:
        """Whether `kvstore kube load` has added an image of this name."""
        try:
            found = self._store.find(parse(name))
        except CannotStart:
            return False  # the names of process images are less strict
        return found is not None and found.is_loaded

    def image(self, pod: JsonObject, container: JsonObject) -> StoredImage:
        """Return the image for one start of a container.

        Raises:
            Pulling: it is being pulled.
            CannotStart: the pull has failed, or is not allowed.
        """
        name, policy = string_at(container, "image"), string_at(container, "imagePullPolicy")
        key = uid_of(pod), string_at(container, "name"), name
        if key not in self._tasks:
            self.forget(*key[:2])  # its image may have been changed during a pull
            found = self._store.find(parse(name))
            if found is not None and (found.is_loaded or policy != "Always"):
                text = f'Container image "{name}" already present on machine'
                self._recorder.normal(pod, "Pulled", text)
                return found
            if policy == "Never":
                text = f'Container image "{name}" is not present with pull policy of Never'
                raise CannotStart("ErrImageNeverPull", text)
            self._tasks[key] = asyncio.ensure_future(self._pull(pod, name))
        if not self._tasks[key].done():
            raise Pulling(self._tasks[key])
        result = self._tasks.pop(key).result()
        if isinstance(result, CannotStart):
            raise result
        return result

    def forget(self, pod_uid: str, container: str = "") -> None:
        """Cancel the pulls of a pod, or of one of its containers."""
        for key in [key for key in self._tasks if key[0] == pod_uid and container in ("", key[1])]:
            self._tasks.pop(key).cancel()

    async def run(self) -> None:
        """Clean up the store periodically, until cancelled."""
        while True:
            try:
                await asyncio.to_thread(self._store.clean_up, self._clock.unix())
            except OSError as error:
                logger.warning("images not cleaned up", extra={"error": str(error)})
            await asyncio.sleep(_CLEAN_UP_EVERY_S)

    async def _pull(self, pod: JsonObject, name: str) -> StoredImage | CannotStart:
        self._recorder.normal(pod, "Pulling", f'Pulling image "{name}"')
        began = self._clock.unix()
        try:
            async with self._turns.setdefault(name, asyncio.Lock()), self._slots:
                found = await self._try_logins(pod, parse(name))
        except (ImageError, OSError) as error:
            return CannotStart("ErrImagePull", f'Failed to pull image "{name}": {error}')
        text = f'Successfully pulled image "{name}" in {self._clock.unix() - began:.3f}s'
        self._recorder.normal(pod, "Pulled", text)
        return found

    async def _try_logins(self, pod: JsonObject, name: Reference) -> StoredImage:
        if self._registries and {name.registry, name.host}.isdisjoint(self._registries):
            raise ImageError(f"this node pulls only from {', '.join(self._registries)}")

        def report(size: int) -> None:
            self._recorder.normal(pod, "Pulling", f'Received {size >> 20} MiB of image "{name}"')

        errors = []
        # skopeo's own matching knows no wildcards, and tries only one login.
        matching = [
            {name.registry: secret[key]}
            for secret in await self._logins(pod)
            for key in sorted(filter(name.matches, secret), key=len, reverse=True)
        ]
        for logins in matching[:_LOGINS_MAX] or [{}]:
            try:
                return await sources.pull(self._store, name, logins, report, self._prefix)
            except ImageError as error:
                errors.append(str(error))
        text = "; ".join(dict.fromkeys(errors))
        if "unauthorized" in text or "authentication required" in text:
            text += "; check the pod's imagePullSecrets"
        if "certificate signed by unknown authority" in text:
            text += f"; put the registry's CA in /etc/containers/certs.d/{name.registry}/ca.crt"
        raise ImageError(text)

    async def _logins(self, pod: JsonObject) -> list[JsonObject]:
        found, namespace = [], namespace_of(pod)
        names = (string_at(secret, "name") for secret in list_at(pod, "spec", "imagePullSecrets"))
        for name in filter(None, names):
            try:
                found.append(logins_of(await self._api.get(Ref(SECRETS, namespace, name))))
            except (ApiError, Unreachable, ValueError, RecursionError) as error:
                text = f'Unable to use the image pull secret "{name}": {error}'
                self._recorder.warning(pod, "FailedToRetrieveImagePullSecret", text)
        return found


def logins_of(secret: JsonObject) -> JsonObject:
    """Return a Secret's passwords by registry, and nothing else: `credHelpers` names programs.

    Raises:
        ValueError: the Secret has no Docker configuration.
    """
    if text := string_at(secret, "data", ".dockerconfigjson"):
        config = json.loads(base64.b64decode(text))
    elif text := string_at(secret, "data", ".dockercfg"):
        config = {"auths": json.loads(base64.b64decode(text))}
    else:
        raise ValueError("it has no key .dockerconfigjson")
    found = {}
    for registry, login in object_at(config, "auths").items():
        pair = f"{string_at(login, 'username')}:{string_at(login, 'password')}".encode()
        found[registry] = {"auth": string_at(login, "auth") or base64.b64encode(pair).decode()}
    return found

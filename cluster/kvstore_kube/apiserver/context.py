"""The state shared by all requests: store, cache, clock, RNG and served resources."""

import asyncio
import ssl
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from weakref import WeakValueDictionary

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore_kube.apiserver.admission_interface import Attributes, Plugin
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.config import NODE_PORTS
from kvstore_kube.apiserver.conversion_webhooks import Converter
from kvstore_kube.apiserver.exchange import timed
from kvstore_kube.apiserver.serviceaccount.tokens import TokenSigner
from kvstore_kube.apiserver.storage.entries import Entry, entry_of
from kvstore_kube.apiserver.storage.store import Store
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.apiserver.webhook_client import WebhookClient
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.names import GENERATED_ALPHABET, GENERATED_SUFFIX_CHARS, generated
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.times import timestamp

READ_TIMEOUT_S = 3.0
"""How long a request waits for the cache to reach the revision it needs."""


class Resources:
    """The served resources: the built-in ones, and the custom ones that CRDs add and remove."""

    def __init__(self, built_in: Iterable[Resource]) -> None:
        self._built_in = tuple(built_in)
        self._custom: tuple[CustomResource, ...] = ()
        self.remote: Mapping[tuple[str, str], tuple[Resource, ...]] = {}
        """The resources of aggregated API servers, by group and version; for discovery only."""
        self._fallbacks: tuple[Resource, ...] = ()
        self._by_path: dict[tuple[str, str, str], Resource] = {}
        self._by_prefix: dict[str, list[Resource]] = {}
        self.generation = 0
        """Incremented whenever the set of resources changes, to invalidate derived data."""
        self._index()

    def __iter__(self) -> Iterator[Resource]:
        yield from self._built_in
        yield from (resource for resource in self._custom if resource.is_served)

    def discovered(self) -> Iterator[Resource]:
        """Yield all resources listed in discovery, including those of aggregated API servers."""
        yield from self
        for place, resources in self.remote.items():
            if not self.has_version(*place):
                yield from resources
        yield from self.fallbacks()

    def fallbacks(self) -> Iterator[Resource]:
        """Yield the unstored resources that we serve while no APIService or CRD has their group."""
        return (
            r for r in self._fallbacks if all(custom.group != r.group for custom in self._custom)
        )

    def fallback(self, *place: str) -> Resource | None:
        """Return the fallback with this group, version and plural name."""
        return next((r for r in self.fallbacks() if (r.group, r.version, r.plural) == place), None)

    def set_fallbacks(self, fallbacks: tuple[Resource, ...]) -> None:
        """Replace the fallbacks with those whose group has no APIService."""
        if fallbacks != self._fallbacks:
            self._fallbacks = fallbacks
            self.generation += 1

    def find(self, group: str, version: str, plural: str) -> Resource | None:
        """Return the resource with this group, version and plural name."""
        return self._by_path.get((group, version, plural))

    def has_version(self, group: str, version: str) -> bool:
        """Whether anything is served under a group version."""
        return any(key[:2] == (group, version) for key in self._by_path)

    def by_kind(self, api_version: str, kind: str) -> Resource | None:
        """Return the resource for an apiVersion and kind."""
        return next((r for r in self if r.api_version == api_version and r.kind == kind), None)

    def versions(self, resource: Resource) -> Sequence[Resource]:
        """Return all versions of a resource's objects, including its own and unserved ones."""
        return self._by_prefix.get(resource.key_prefix, [resource])

    def set_built_in(self, built_in: Iterable[Resource]) -> None:
        """Replace all built-in resources."""
        self._built_in = tuple(built_in)
        self._index()

    def set_custom(self, custom: Sequence[CustomResource]) -> None:
        """Replace all custom resources; unserved ones are only returned by `versions`.

        Those that have the URL, kind or keys of a built-in resource are left out.
        """
        taken = {(r.api_version, name) for r in self._built_in for name in (r.plural, r.kind)}
        self._custom = tuple(
            r
            for r in custom
            if taken.isdisjoint({(r.api_version, r.plural), (r.api_version, r.kind)})
            and not self.overlaps_built_in(r)
        )
        self._index()

    def overlaps_built_in(self, resource: Resource) -> bool:
        """Whether a custom resource's objects would have the keys of a built-in resource's."""
        return any(r.key_prefix == resource.key_prefix for r in self._built_in)

    def set_remote(self, remote: Mapping[tuple[str, str], tuple[Resource, ...]]) -> None:
        """Replace the resources of aggregated API servers."""
        if remote != self.remote:
            self.remote = remote
            self.generation += 1

    def _index(self) -> None:
        self._by_path = {(r.group, r.version, r.plural): r for r in self}
        self._by_prefix = {}
        for resource in (*self._built_in, *self._custom):
            self._by_prefix.setdefault(resource.key_prefix, []).append(resource)
        self.generation += 1


@dataclass(slots=True, kw_only=True)
class ServerContext:
    """The components that all requests share for the lifetime of the server."""

    store: Store
    cache: WatchCache
    clock: Clock
    entropy: Entropy
    resources: Resources
    root: str = "/registry/"
    plugins: list[Plugin] = field(default_factory=list)
    signer: TokenSigner | None = None
    """Signs service account tokens; None if no signing key is configured."""
    rbac: Rbac = field(init=False)
    converter: Converter = field(init=False)
    """Calls the conversion webhooks of custom resources."""
    store_endpoints: Sequence[str] = ()
    retry_locks: WeakValueDictionary[str, asyncio.Lock] = field(default_factory=WeakValueDictionary)
    """By key: the lock of the writers that have had a conflict."""
    tasks: asyncio.TaskGroup | None = None
    """The running server's tasks, for work that outlives a request."""
    kubelet_tls: ssl.SSLContext | None = None
    """The TLS context for connecting to kubelets; None means cleartext."""
    service_network: IPv4Network = field(default_factory=lambda: IPv4Network("10.96.0.0/12"))
    node_ports: range = NODE_PORTS
    token_lifetime_s_max: int = 0

    def __post_init__(self) -> None:
        """Build the components that depend on the others."""
        self.rbac = Rbac(self.cache, root=self.root)
        self.converter = Converter(WebhookClient(self.find), self.uid)

    def find(self, resource: Resource, namespace: str, name: str) -> Entry | None:
        """Return an object from the watch cache."""
        return self.cache.get(self.key(resource, namespace, name))

    async def look_up(self, resource: Resource, namespace: str, name: str) -> Entry | None:
        """Return an object from the cache, or from the store if the cache does not have it yet."""
        key = self.key(resource, namespace, name)
        if (entry := self.cache.get(key)) is not None:
            return entry
        stored = await self.store.get(key)
        return None if stored is None else entry_of(stored)

    def prefix(self, resource: Resource, namespace: str = "") -> str:
        """Return the prefix of a resource's keys, in one namespace or all."""
        prefix = f"{self.root}{resource.key_prefix}/"
        return f"{prefix}{namespace}/" if namespace else prefix

    def key(self, resource: Resource, namespace: str, name: str) -> str:
        """Return the key of an object."""
        return f"{self.prefix(resource, namespace if resource.is_namespaced else '')}{name}"

    def now(self) -> str:
        """Return the current time as a Kubernetes timestamp."""
        return timestamp(self.clock.unix())

    def uid(self) -> str:
        """Return a new random UUID (version 4)."""
        bits = self.entropy.bits(128)
        bits = bits & ~(0xF << 76) | (0x4 << 76)
        bits = bits & ~(0x3 << 62) | (0x2 << 62)
        text = f"{bits:032x}"
        return "-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:]))

    def generated_name(self, base: str) -> str:
        """Return a name from `metadata.generateName`."""
        alphabet = len(GENERATED_ALPHABET)
        rng = [int(self.entropy.fraction() * alphabet) for _ in range(GENERATED_SUFFIX_CHARS)]
        return generated(base, rng)

    async def mutate(self, attributes: Attributes) -> None:
        """Run mutating admission, and run it again if a policy or webhook changed the object."""
        with timed("admit", attributes.operation.value):
            for plugin in self.plugins:
                await plugin.mutate(attributes)
            if attributes.mutation_results:
                attributes.is_reinvocation = True
                for plugin in self.plugins:
                    await plugin.mutate(attributes)

    async def validate(self, attributes: Attributes) -> None:
        """Run validating admission."""
        with timed("validate", attributes.operation.value):
            for plugin in self.plugins:
                await plugin.validate(attributes)

    async def admit(self, attributes: Attributes) -> None:
        """Run both admission phases, for a request that stores no object."""
        await self.mutate(attributes)
        await self.validate(attributes)

    async def created(self, attributes: Attributes) -> None:
        """Let the plugins create the objects that accompany a new object."""
        for plugin in self.plugins:
            await plugin.created(attributes)

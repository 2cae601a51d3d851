"""Reads the past versions of an object from the store, for `kvstore kube history` and `diff`.

The Kubernetes API does not expose them. A watch on the store that starts at a past revision returns
every version and deletion that has not been compacted.
"""

import asyncio
import difflib
from collections.abc import Callable
from dataclasses import dataclass

import yaml

from kvstore.base.clock import SystemClock
from kvstore_kube.apiserver.storage.codec import Unreadable, decode
from kvstore_kube.apiserver.storage.encryption import Encryption
from kvstore_kube.apiserver.storage.store import AsyncClient, Compacted, Store, StoreWatch
from kvstore_kube.kube_api.catalogue import BUILT_IN
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Resource

ROOT = "/registry/"
PROGRESS_PAUSE_S = 0.1
_DEFINITIONS = f"{ROOT}apiextensions.k8s.io/customresourcedefinitions/"


class UnknownResource(Exception):
    """No resource has this name; custom ones are named by PLURAL.GROUP."""


@dataclass(frozen=True, slots=True)
class Version:
    """An object as of one revision."""

    revision: int
    value: Callable[[], bytes] | None
    """Decrypts on demand, since old versions may have a retired key."""

    @property
    def obj(self) -> JsonObject | None:
        """The object; None if the revision deleted it. Raises Unreadable."""
        return None if self.value is None else decode(self.value())

    @property
    def problem(self) -> str:
        """Why the object cannot be read; empty if it can."""
        try:
            if self.value is not None:
                self.value()
        except Unreadable as error:
            return error.reason
        return ""


def read(
    client: AsyncClient, resource: str, namespace: str, name: str, encryption: Encryption
) -> list[Version]:
    """Return the uncompacted versions of an object, newest first, and close `client`.

    Raises:
        UnknownResource: there is no resource with this name.
        RpcError: the store is unreachable.
    """

    async def work() -> list[Version]:
        async with client:
            store = Store(client, clock=SystemClock(), encryption=encryption)
            return await versions(store, await key_of(store, resource, namespace, name))

    return asyncio.run(work())


async def key_of(store: Store, resource: str, namespace: str, name: str) -> str:
    """Return the key of an object; `resource` is any name that kubectl accepts.

    A custom resource is named PLURAL.GROUP. Its scope is read from its CRD, which may have been
    deleted since.

    Raises:
        UnknownResource: there is no such resource.
    """
    found = next((built_in for built_in in BUILT_IN if resource.lower() in _names(built_in)), None)
    if found is not None:
        prefix, is_namespaced = found.key_prefix, found.is_namespaced
    else:
        known = await versions(store, f"{_DEFINITIONS}{resource}")
        definition = next((version.obj for version in known if version.obj is not None), None)
        if definition is None:
            raise UnknownResource(resource)
        plural, _, group = resource.partition(".")
        prefix = f"{group}/{plural}"
        is_namespaced = string_at(definition, "spec", "scope") == "Namespaced"
    return f"{ROOT}{prefix}/{f'{namespace}/' if is_namespaced else ''}{name}"


def _names(resource: Resource) -> set[str]:
    plural = resource.plural
    return {plural, resource.singular, *resource.short_names, f"{plural}.{resource.group}"}


async def versions(store: Store, key: str) -> list[Version]:
    """Return the uncompacted values of a key, newest first."""
    first = 0
    while True:
        try:
            return (await _since(store, key, first))[::-1]
        except Compacted as error:
            first = error.compact_revision


async def _since(store: Store, key: str, first: int) -> list[Version]:
    """Return a key's value at revision `first` (0: the beginning), and all later values.

    Raises:
        Compacted: that revision is compacted.
    """

    def version(revision: int, stored: bytes) -> Version:
        return Version(revision, lambda: store.readable(key, stored))

    found = []
    if first:
        page = await store.list(key, f"{key}\0", revision=first, decrypts=False)
        found += [version(held.revision, held.value) for held in page.items]
    last = await store.revision()
    async with store.watch(key, start_revision=first + 1) as watch:
        polling = asyncio.create_task(_poll_progress(watch))
        try:
            async for batch in watch.batches():
                for event in batch.events:
                    if event.kv.key != key.encode():
                        continue  # the prefix watch also matches longer keys
                    revision, stored = event.kv.mod_revision, event.kv.value
                    found.append(
                        Version(revision, None) if event.is_delete else version(revision, stored)
                    )
                if batch.revision >= last:
                    break
        finally:
            polling.cancel()
    return found


async def _poll_progress(watch: StoreWatch) -> None:
    """Keep requesting progress, which the store reports once it has sent all past events."""
    while True:
        watch.request_progress()
        await asyncio.sleep(PROGRESS_PAUSE_S)


def difference(older: Version, newer: Version) -> str:
    """Return a unified diff of two versions as YAML. An unreadable `older` counts as empty."""
    labels = f"revision {older.revision}", f"revision {newer.revision}"
    problem = older.problem
    note = f"{labels[0]} is left out: it is {problem}\n" if problem else ""
    before = [] if problem else _lines(older)
    return note + "".join(difflib.unified_diff(before, _lines(newer), *labels))


def _lines(moment: Version) -> list[str]:
    if (obj := moment.obj) is None:
        return []
    metadata = {k: v for k, v in obj["metadata"].items() if k != "managedFields"}
    text = yaml.dump(obj | {"metadata": metadata}, Dumper=yaml.CSafeDumper, sort_keys=False)
    return text.splitlines(keepends=True)

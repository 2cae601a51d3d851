"""An in-memory fake API server for controller tests, with a change log and fault injection.

It implements what controllers rely on: optimistic concurrency, UIDs and preconditions, generated
names, generations, finalizers, and graceful pod deletion. It does no validation.
"""

import copy
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

from kvstore_kube.informer.api import (
    ANYHOW,
    DeleteOptions,
    ObjectList,
    PatchKind,
    Ref,
    Unreachable,
    WatchEvent,
    WatchEventType,
    ref_to,
)
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api import errors, patches
from kvstore_kube.kube_api.objects import JsonObject, integer_at, member, same, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import definition
from kvstore_kube.kube_api.selectors import parse_label_selector
from kvstore_kube.kube_api.strategic_patch import strategic_merge_patch
from kvstore_kube.kube_api.times import timestamp
from tests.support.simulated.manual_clock import ManualClock

COMMON = {"metadata", "status"}


class SettableClock(ManualClock):
    """A manual clock that starts at a realistic date."""

    def __init__(self, unix: float = 1_700_000_000.0) -> None:
        super().__init__(unix)


@dataclass(slots=True)
class Collection:
    """The current objects of a resource, and the log of all their events by version."""

    objects: dict[str, JsonObject] = field(default_factory=dict)
    log: list[tuple[int, WatchEvent]] = field(default_factory=list)


Fault = Callable[[str, Resource], str]
"""Called before each write; returns "" or a fault.

The faults are "refuse" (no effect), "lose" (effect, no response) and "drop" (neither).
"""


def _no_fault(_verb: str, _resource: Resource) -> str:
    return ""


class FakeApi:
    """An in-memory `Api` whose calls complete immediately."""

    def __init__(self, clock: SettableClock) -> None:
        self.clock = clock
        self.version = 0
        self.fault: Fault = _no_fault
        self.writes: list[tuple[str, str, str]] = []
        """Every write that took effect: verb, plural, key."""
        self._collections: dict[tuple[str, str], Collection] = {}
        self._serial = 0

    def collection(self, resource: Resource) -> Collection:
        return self._collections.setdefault((resource.group, resource.plural), Collection())

    def objects(self, resource: Resource) -> list[JsonObject]:
        found = self.collection(resource).objects
        return [found[key] for key in sorted(found)]

    # --- the Api

    async def get(self, ref: Ref, subresource: str = "") -> JsonObject:
        found = copy.deepcopy(self._found(ref))
        if not subresource:
            return found
        assert subresource == "scale", f"the fake has no {ref.resource.plural}/{subresource}"
        if "replicas" not in (member(found, "spec") or {}):
            raise errors.not_found(ref.resource.plural, ref.resource.group, ref.name)
        return {"metadata": found["metadata"], "spec": {"replicas": found["spec"]["replicas"]}}

    async def list(
        self, resource: Resource, *, namespace: str = "", labels: str = "", fields: str = ""
    ) -> ObjectList:
        selector = parse_label_selector(labels)
        items = [
            copy.deepcopy(obj)
            for obj in self.objects(resource)
            if (not namespace or string_at(obj, "metadata", "namespace") == namespace)
            and selector.matches(member(obj, "metadata", "labels") or {})
        ]
        for path, _, value in (term.partition("=") for term in fields.split(",") if term):
            assert path.replace(".", "").isalpha(), "the fake has only equality for fields"
            items = [obj for obj in items if string_at(obj, *path.split(".")) == value]
        return ObjectList(items, str(self.version))

    async def watch(
        self, resource: Resource, *, resource_version: str, labels: str = "", fields: str = ""
    ) -> AsyncIterator[WatchEvent]:
        assert (labels, fields) == ("", ""), "the fake watches whole collections"
        for version, event in list(self.collection(resource).log):
            if version > int(resource_version):
                yield copy.deepcopy(event)

    async def create(self, resource: Resource, body: JsonObject) -> JsonObject:
        body = self._with_name(resource, body)
        key = key_of(body)
        is_lost = self._meet_fault("create", resource)
        if key in self.collection(resource).objects:
            raise errors.already_exists(
                resource.plural, resource.group, string_at(body, "metadata", "name")
            )
        self._serial += 1
        body["metadata"] |= {
            "uid": f"uid-{self._serial}",
            "creationTimestamp": timestamp(self.clock.unix()),
            "generation": 1,
        }
        return self._respond(self._write("create", resource, body), is_lost=is_lost)

    async def post(self, ref: Ref, subresource: str, body: JsonObject) -> JsonObject:
        if (ref.resource.plural, subresource) == ("pods", "binding"):
            return self._bind(ref, body)
        if (ref.resource.plural, subresource) == ("pods", "eviction"):
            await self.delete(ref)
            return {}
        if (ref.resource.plural, subresource) == ("serviceaccounts", "token"):
            self._found(ref)
            bound = string_at(body, "spec", "boundObjectRef", "name")
            return {"status": {"token": f"token of {ref.name} for {bound}"}}
        raise AssertionError(f"the fake has no {ref.resource.plural}/{subresource}")

    async def update(
        self, resource: Resource, body: JsonObject, *, subresource: str = ""
    ) -> JsonObject:
        ref = ref_to(resource, body)
        is_lost = self._meet_fault("update", resource)
        old = self._found(ref)
        self._check_version(ref, old, body)
        return self._respond(self._change(ref, old, body, subresource), is_lost=is_lost)

    async def patch(
        self,
        ref: Ref,
        patch: Any,
        *,
        kind: PatchKind | None = None,
        subresource: str = "",
    ) -> JsonObject:
        is_lost = self._meet_fault("patch", ref.resource)
        old = self._found(ref)
        if kind is PatchKind.JSON:
            new = patches.json_patch(old, patch)
        else:
            self._check_version(ref, old, patch)
            if kind in (None, PatchKind.STRATEGIC):
                new = strategic_merge_patch(old, patch, definition(ref.resource.definition))
            else:
                new = patches.merge_patch(old, patch)
        return self._respond(self._change(ref, old, new, subresource), is_lost=is_lost)

    async def delete(self, ref: Ref, options: DeleteOptions = ANYHOW) -> None:
        is_lost = self._meet_fault("delete", ref.resource)
        old = self._found(ref)
        if options.uid and options.uid != string_at(old, "metadata", "uid"):
            raise errors.conflict(ref.resource.plural, ref.resource.group, ref.name, "another uid")
        self._begin_end(ref, old, options)
        self._respond({}, is_lost=is_lost)

    async def delete_collection(self, resource: Resource, namespace: str) -> None:
        for obj in self.objects(resource):
            if string_at(obj, "metadata", "namespace") == namespace:
                await self.delete(ref_to(resource, obj))

    # --- direct access for tests

    def put(self, resource: Resource, body: JsonObject) -> JsonObject:
        """Create or replace an object unconditionally, bypassing fault injection."""
        old = self.collection(resource).objects.get(key_of(body))
        if old is None:
            self._serial += 1
            body = copy.deepcopy(self._with_name(resource, body))
            body["metadata"] |= {
                "uid": f"uid-{self._serial}",
                "creationTimestamp": timestamp(self.clock.unix()),
                "generation": 1,
            }
            return self._write("put", resource, body)
        generation = integer_at(old, "metadata", "generation")
        changed = not same(_content(old), _content(body))
        metadata = {**body["metadata"], "generation": generation + changed}
        return self._write("put", resource, {**body, "metadata": metadata})

    def remove(self, resource: Resource, key: str) -> None:
        """Remove an object, ignoring its finalizers."""
        old = self.collection(resource).objects.get(key)
        if old is not None:
            self._erase("remove", resource, old)

    # --- internals

    def _found(self, ref: Ref) -> JsonObject:
        key = f"{ref.namespace}/{ref.name}" if ref.namespace else ref.name
        found = self.collection(ref.resource).objects.get(key)
        if found is None:
            raise errors.not_found(ref.resource.plural, ref.resource.group, ref.name)
        return found

    def _meet_fault(self, verb: str, resource: Resource) -> bool:
        fault = self.fault(verb, resource)
        if fault == "refuse":
            raise errors.internal("injected fault")
        if fault == "drop":
            raise Unreachable("injected fault")
        return fault == "lose"

    def _respond(self, value: JsonObject, *, is_lost: bool) -> JsonObject:
        if is_lost:
            raise Unreachable("injected fault")
        return copy.deepcopy(value)

    def _with_name(self, resource: Resource, body: JsonObject) -> JsonObject:
        body = json.loads(json.dumps(body))  # the round trip rejects what is not valid JSON
        metadata = body["metadata"]
        if not metadata.get("name"):
            self._serial += 1
            metadata["name"] = f"{metadata['generateName']}{self._serial:05d}"
        return {"apiVersion": resource.api_version, "kind": resource.kind, **body}

    def _check_version(self, ref: Ref, old: JsonObject, new: JsonObject) -> None:
        for name in ("resourceVersion", "uid"):
            wanted = string_at(new, "metadata", name)
            if wanted and wanted != string_at(old, "metadata", name):
                raise errors.conflict(ref.resource.plural, ref.resource.group, ref.name)

    def _change(self, ref: Ref, old: JsonObject, new: JsonObject, subresource: str) -> JsonObject:
        if subresource == "status":
            annotations = member(new, "metadata", "annotations")
            metadata = old["metadata"] | ({"annotations": annotations} if annotations else {})
            new = {**old, "metadata": metadata, "status": new.get("status", {})}
        elif subresource == "finalize":
            new = {**old, "spec": new["spec"]}
        elif ref.resource.has_status and "status" in old:
            new = {**new, "status": old["status"]}
        kept = {name: old["metadata"][name] for name in ("uid", "creationTimestamp")}
        generation = integer_at(old, "metadata", "generation")
        bumps = not subresource and not same(_content(old), _content(new))
        metadata = {**new["metadata"], **kept, "generation": generation + bumps}
        new = {**new, "metadata": metadata}
        if _is_done(new):
            self._erase("finalize", ref.resource, new)
            return new
        if same(_unversioned(old), _unversioned(new)):
            return old
        return self._write(f"update/{subresource}", ref.resource, json.loads(json.dumps(new)))

    def _begin_end(self, ref: Ref, old: JsonObject, options: DeleteOptions) -> None:
        finalizers = list(member(old, "metadata", "finalizers") or [])
        wanted = {"Foreground": "foregroundDeletion", "Orphan": "orphan"}.get(options.propagation)
        if wanted and wanted not in finalizers:
            finalizers.append(wanted)
        is_running_pod = (
            ref.resource.plural == "pods"
            and bool(string_at(old, "spec", "nodeName"))
            and string_at(old, "status", "phase") not in ("Succeeded", "Failed")
            and options.grace_s != 0
        )
        if not finalizers and not is_running_pod:
            self._erase("delete", ref.resource, old)
            return
        if string_at(old, "metadata", "deletionTimestamp"):
            return
        grace_s = 30 if is_running_pod else 0
        ending = {
            "deletionTimestamp": timestamp(self.clock.unix() + grace_s),
            "deletionGracePeriodSeconds": grace_s,
            "generation": integer_at(old, "metadata", "generation") + 1,
        }
        metadata = {**old["metadata"], **ending}
        if finalizers:
            metadata["finalizers"] = finalizers
        self._write("delete", ref.resource, {**old, "metadata": metadata})

    def _bind(self, ref: Ref, body: JsonObject) -> JsonObject:
        is_lost = self._meet_fault("bind", ref.resource)
        old = self._found(ref)
        if string_at(old, "spec", "nodeName"):
            raise errors.conflict("pods/binding", "", ref.name, "it is assigned already")
        spec = {**old["spec"], "nodeName": string_at(body, "target", "name")}
        return self._respond(
            self._write("bind", ref.resource, {**old, "spec": spec}), is_lost=is_lost
        )

    def _write(self, verb: str, resource: Resource, value: JsonObject) -> JsonObject:
        collection = self.collection(resource)
        key = key_of(value)
        kind = WatchEventType.MODIFIED if key in collection.objects else WatchEventType.ADDED
        self.version += 1
        metadata = {**value["metadata"], "resourceVersion": str(self.version)}
        value = {**value, "metadata": metadata}
        collection.objects[key] = value
        collection.log.append((self.version, WatchEvent(kind, value)))
        self.writes.append((verb, resource.plural, key))
        return value

    def _erase(self, verb: str, resource: Resource, value: JsonObject) -> None:
        collection = self.collection(resource)
        self.version += 1
        metadata = {**value["metadata"], "resourceVersion": str(self.version)}
        gone = {**value, "metadata": metadata}
        del collection.objects[key_of(value)]
        collection.log.append((self.version, WatchEvent(WatchEventType.DELETED, gone)))
        self.writes.append((verb, resource.plural, key_of(value)))


def _is_done(value: JsonObject) -> bool:
    """Whether a terminating object has no finalizers or grace period left."""
    metadata = value["metadata"]
    return (
        bool(metadata.get("deletionTimestamp"))
        and not metadata.get("finalizers")
        and not member(value, "spec", "finalizers")  # namespaces have these
        and not metadata.get("deletionGracePeriodSeconds")
    )


def _content(value: JsonObject) -> JsonObject:
    return {name: part for name, part in value.items() if name not in COMMON}


def _unversioned(value: JsonObject) -> JsonObject:
    metadata = {k: v for k, v in value["metadata"].items() if k != "resourceVersion"}
    return {**value, "metadata": metadata}

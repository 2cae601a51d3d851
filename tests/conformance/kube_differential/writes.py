"""The requests that write the objects of one kind.

For each valid object: its mutations are created, it is stored, its mutations are sent as updates
and patches, and it is deleted. All but storing and deleting are dry runs, so a difference in one
response does not change the next.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Any

from tests.conformance.kube_differential.inputs import objects
from tests.conformance.kube_differential.mutations import Mutation, Mutator
from tests.conformance.kube_differential.resources import Resource
from tests.conformance.kube_differential.sites import Schemas
from tests.conformance.kube_differential.steps import INSTALLED_GROUP, NAMESPACE, Edit, Step, edited

APPLY = "application/apply-patch+yaml"
MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"
_DRY = "?dryRun=All"
_SETTLED = {
    "CustomResourceDefinition": "Established=True",
    "FlowSchema": "Dangling=False",
    "APIService": "Available=False",
}
"""The kinds whose status the server itself writes, and the last condition that it sets."""
_SUBRESOURCE_FIELDS = {
    "approval": {"conditions"},
    "ephemeralcontainers": {"ephemeralContainers"},
    "finalize": {"finalizers"},
    "resize": {"resources", "resizePolicy"},
}
"""The fields that subresources other than `status` are for."""
_UPDATES = {"update": 10, "merge": 2, "strategic": 3, "json": 2, "apply": 4}
"""The ways to change a stored object, with their weights."""


def valid_objects(api_version: str, kind: str) -> list[dict[str, Any]]:
    return [
        obj
        for obj in objects()
        if (obj["apiVersion"], obj["kind"]) == (api_version, kind) and not is_installed(obj)
    ]


def is_installed(obj: Mapping[str, Any]) -> bool:
    """Return whether this is one of the CRDs whose objects are tested."""
    return bool(obj.get("spec", {}).get("group") == INSTALLED_GROUP)


class Writes:
    """Generates the steps for one resource."""

    def __init__(self, resource: Resource, schemas: Schemas, mutator: Mutator, rng: Random) -> None:
        self._resource = resource
        self._schemas = schemas
        self._mutator = mutator
        self._rng = rng

    def steps(self, other_versions: Sequence[Resource]) -> Iterator[Step]:
        resource = self._resource
        root = self._schemas.of_kind(resource.api_version, resource.kind)
        written = valid_objects(resource.api_version, resource.kind)
        bases = [self._schemas.pruned(root, obj) for obj in written]
        mutations = list(self._mutator.mutations(root, bases, self._rng))
        for index, base in enumerate(bases):
            own = [mutation for mutation in mutations if mutation.base == index]
            name = base.get("metadata", {}).get("name", "review")
            steps = list(self._creates(base, own))
            if "get" in resource.verbs:
                steps.append(self._store(base))
                later = self._while_stored(base, own, other_versions, is_first=index == 0)
                steps += (replace(step, needs_stored=True) for step in later)
            for step in steps:
                yield replace(step, what=f"{name}: {step.what}")

    def _collection(self, base: Any) -> str:
        return self._resource.collection(base.get("metadata", {}).get("namespace", NAMESPACE))

    def _item(self, base: Any) -> str:
        return f"{self._collection(base)}/{base['metadata']['name']}"

    def _creates(self, base: Any, mutations: Sequence[Mutation]) -> Iterator[Step]:
        path = self._collection(base) + _DRY
        yield Step("create", "POST", f"{path}&fieldValidation=Strict", base)
        for mutation in mutations:
            if self._subresource(mutation) in ("status", "ephemeralcontainers") and self._chance(
                0.97
            ):
                continue
            body = edited(
                base if mutation.place[0] == "status" else _without_status(base), mutation.edits
            )
            if "patch" in self._resource.verbs and self._chance(0.03):
                yield _apply(f"create by apply {mutation}", self._item(base) + _DRY, body, "first")
            else:
                strict = "&fieldValidation=Strict" if self._chance(0.1) else ""
                yield Step(f"create {mutation}", "POST", path + strict, body)

    def _store(self, base: Any) -> Step:
        body = _without_status(base)
        if self._chance(0.5):
            return replace(_apply("store", f"{self._item(base)}?", body, "first"), stores=True)
        return Step("store", "POST", self._collection(base), body, stores=True)

    def _while_stored(
        self,
        base: Any,
        mutations: Sequence[Mutation],
        other_versions: Sequence[Resource],
        *,
        is_first: bool,
    ) -> Iterator[Step]:
        item, until = self._item(base), _SETTLED.get(self._resource.kind, "")
        yield Step("get", "GET", item, stores=True, until=until)
        yield Step("create again", "POST", self._collection(base) + _DRY, base)
        yield Step("update nothing", "PUT", item + _DRY, edits=())
        yield Step("replace", "PUT", item + _DRY, base)
        yield _apply("apply", item + _DRY, base, "second")
        late = []
        has_status = "status" in base and "status" in self._resource.subresources
        status: tuple[Edit, ...] = ((("status",), base["status"]),) if has_status else ()
        for mutation in mutations:
            if self._subresource(mutation) == "status":
                # Some rules are about the first status, and others about changes to it.
                yield self._update(base, replace(mutation, edits=(*status, *mutation.edits)))
                late += [mutation] if status and self._chance(0.25) else []
            elif self._subresource(mutation) or self._chance(
                0.6 if mutation.is_plausible else 0.12
            ):
                late.append(mutation)
        if status:
            below = "approval" if "approval" in self._resource.subresources else "status"
            yield Step("store status", "PUT", f"{item}/{below}", edits=status, stores=True)
        for mutation in late:
            yield self._update(base, mutation)
        for other in other_versions:
            path = f"{other.collection(NAMESPACE)}/{base['metadata']['name']}"
            yield Step(f"get as {other.api_version}", "GET", path)
        if is_first:
            yield from self._other_kinds(base)
        selector = f"?fieldSelector=metadata.name%3D{base['metadata']['name']}"
        yield Step("list", "GET", self._collection(base) + selector)
        yield Step("delete", "DELETE", item, stores=True)

    def _subresource(self, mutation: Mutation) -> str:
        """Return the subresource that is meant for a change, if the object itself is not."""
        available = self._resource.subresources
        if mutation.place[0] == "status" and "status" in available:
            return "status"
        is_ephemeral = mutation.place[:2] == ("spec", "ephemeralContainers")
        return "ephemeralcontainers" if is_ephemeral and "ephemeralcontainers" in available else ""

    def _target(self, mutation: Mutation) -> str:
        """Choose the subresource that an update is sent to, or "" for the object itself."""
        below = self._subresource(mutation)
        for name, fields in _SUBRESOURCE_FIELDS.items():
            is_meant = name in self._resource.subresources and fields & set(mutation.place)
            if is_meant and mutation.place[0] != "metadata" and self._chance(0.6):
                below = below if below == "ephemeralcontainers" else name
        if "status" in self._resource.subresources and self._chance(0.03):
            return "" if below else "status"  # the one that must ignore the change
        return below

    def _update(self, base: Any, mutation: Mutation) -> Step:
        below = self._target(mutation)
        path = f"{self._item(base)}/{below}".rstrip("/") + _DRY
        (way,) = self._rng.choices(list(_UPDATES), list(_UPDATES.values()))
        if way == "strategic" and INSTALLED_GROUP in path and self._chance(0.9):
            way = "apply"  # custom resources refuse them all
        if below == "finalize":
            way = "update"
        what = " ".join(filter(None, (way, below and f"/{below}", str(mutation))))
        before = base if mutation.place[0] == "status" else _without_status(base)
        after = edited(before, mutation.edits)
        if mutation.edits[0][0] == ("status",):
            before = _without_status(base)
        match way:
            case "update":
                return Step(what, "PUT", path, edits=mutation.edits)
            case "json":
                return Step(what, "PATCH", path, _json_patch(mutation), content_type=JSON_PATCH)
            case "apply":
                manager = self._rng.choice(("first", "second", "second&force=true"))
                return _apply(what, path, after, manager)
        patch = _merge_patch(before, after)
        if way == "merge":
            return Step(what, "PATCH", path, patch, content_type=MERGE)
        return Step(what, "PATCH", path, self._with_directives(patch), content_type=STRATEGIC)

    def _with_directives(self, patch: Any) -> Any:
        """Return a strategic merge patch in which a few lists and maps have a directive."""
        if isinstance(patch, dict):
            patch = {key: self._with_directives(value) for key, value in patch.items()}
            return patch | {"$retainKeys": sorted(patch)} if self._chance(0.02) else patch
        if isinstance(patch, list) and patch and isinstance(patch[0], dict) and self._chance(0.2):
            deleted = [patch[0] | {"$patch": "delete"}, *patch[1:]]
            return self._rng.choice(([*patch, {"$patch": "replace"}], deleted))
        return patch

    def _other_kinds(self, base: Any) -> Iterator[Step]:
        """Yield the requests whose body has another kind: subresources, and DeleteOptions."""
        item, name = self._item(base), base["metadata"]["name"]
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "dryRun": ["All"]}
        for what, body in self._variants(options, 6):
            if isinstance(body.get("dryRun"), list) and body["dryRun"]:
                yield Step(f"delete {what}", "DELETE", item, body)
        for below, entry in self._resource.subresources.items():
            api_version = f"{entry.get('group', '')}/{entry.get('version', 'v1')}".lstrip("/")
            if entry["kind"] == self._resource.kind:
                continue
            path = f"{item}/{below}{_DRY}"
            for obj in valid_objects(api_version, entry["kind"]):
                method = "POST" if "create" in entry["verbs"] else "PUT"
                for what, body in self._variants(obj | {"metadata": {"name": name}}, 20):
                    yield Step(f"/{below} {what}", method, path, body)
                if "patch" in entry["verbs"]:
                    body = obj | {"metadata": {"name": name}}
                    yield Step(f"get /{below}", "GET", f"{item}/{below}")
                    yield Step(f"merge /{below}", "PATCH", path, body, content_type=MERGE)
                    yield _apply(f"apply /{below}", path, body, "second")

    def _variants(self, obj: Any, repeats_max: int) -> Iterator[tuple[str, Any]]:
        root = self._schemas.of_kind(obj["apiVersion"], obj["kind"])
        is_new = not self._mutator.has_seen(root)
        mutations = list(self._mutator.mutations(root, [obj], self._rng))
        yield "as it is", obj
        for mutation in mutations if is_new else mutations[-repeats_max:]:
            yield str(mutation), edited(obj, mutation.edits)

    def _chance(self, probability: float) -> bool:
        return self._rng.random() < probability


def _apply(what: str, path: str, body: Any, manager: str) -> Step:
    path = f"{path}&fieldManager={manager}".replace("?&", "?")
    return Step(what, "PATCH", path, body, content_type=APPLY)


def _without_status(obj: Any) -> Any:
    return edited(obj, [(("status",),)])


def _merge_patch(before: Any, after: Any) -> Any:
    if not (isinstance(before, dict) and isinstance(after, dict)):
        return after
    removed = {key: None for key in before if key not in after}
    return removed | {
        key: _merge_patch(before.get(key), value)
        for key, value in after.items()
        if key not in before or before[key] != value
    }


def _json_patch(mutation: Mutation) -> list[dict[str, Any]]:
    operations = []
    for place, *new in mutation.edits:
        path = "".join("/" + str(key).replace("~", "~0").replace("/", "~1") for key in place)
        if new:
            verb = "replace" if isinstance(place[-1], int) else "add"
            operations.append({"op": verb, "path": path, "value": new[0]})
        else:
            operations.append({"op": "remove", "path": path})
    return operations

"""Create and update: every write of an object to the store."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from kvstore_kube.apiserver.admission_interface import Operation
from kvstore_kube.apiserver.registry import field_managers, rules, versions
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.concurrency import retrying, uninterrupted
from kvstore_kube.apiserver.registry.scaling import scale_of, scaled
from kvstore_kube.apiserver.registry.status import with_status_of
from kvstore_kube.apiserver.registry.strategies import strategy_of
from kvstore_kube.apiserver.storage.codec import decode, object_of, stored_bytes, with_revision
from kvstore_kube.apiserver.storage.store import Exists, Modified, RpcError, Stored, is_too_large
from kvstore_kube.kube_api import empties
from kvstore_kube.kube_api.accessors import name_of, owners_of, uid_of
from kvstore_kube.kube_api.errors import ApiError, already_exists, invalid
from kvstore_kube.kube_api.field_errors import FieldError, Problem, printed
from kvstore_kube.kube_api.metadata import (
    SERVER_FIELDS,
    distinct_owners,
    kept_metadata,
    metadata_errors,
    metadata_update_errors,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    copied,
    member,
    object_at,
    quoted,
    same,
    string_at,
)
from kvstore_kube.kube_api.validation import write_warnings

CREATE_ATTEMPTS = 8
"""How many random names to try for an object with `generateName`."""

Change = Callable[[JsonObject], Awaitable[JsonObject]]
"""Takes a copy of the stored object, and returns the new one."""


@dataclass(frozen=True, slots=True)
class Written:
    """The result of a write."""

    obj: JsonObject
    is_created: bool = False
    is_removed: bool = False
    """Whether the last finalizer was removed, and with it the object."""


async def create(
    call: RegistryCall, obj: JsonObject, *, owns: rules.Ownership | None = None
) -> Written:
    """Store a new object.

    Raises:
        ApiError: 409, 422, or an admission error.
    """
    metadata = obj["metadata"] = dict(object_at(obj, "metadata"))
    if metadata.get("resourceVersion") and not call.options.is_dry_run:
        raise ApiError(500, "", "resourceVersion should not be set on objects to be created")
    call.check_namespace(obj)
    _put_in_namespace(call, metadata)
    drop_repeated_owners(call, obj, is_admitted=call.is_patch)
    is_generated = not metadata.get("name") and bool(metadata.get("generateName"))
    for attempt in range(CREATE_ATTEMPTS):
        candidate = await call.computed(lambda: copied(obj)) if is_generated else obj
        if is_generated:
            name = call.context.generated_name(string_at(metadata, "generateName"))
            candidate["metadata"]["name"] = name
        try:
            return await _create_once(call, candidate, owns, is_generated=is_generated)
        except ApiError as error:
            if (
                not is_generated
                or error.reason != "AlreadyExists"
                or attempt == CREATE_ATTEMPTS - 1
            ):
                raise
    raise AssertionError("unreachable: the last attempt raises")


async def _create_once(
    call: RegistryCall, obj: JsonObject, owns: rules.Ownership | None, *, is_generated: bool
) -> Written:
    context, resource = call.context, call.resource
    strategy = strategy_of(resource)
    metadata = obj["metadata"]
    for name in SERVER_FIELDS:
        metadata.pop(name, None)
    if not call.options.is_dry_run:
        metadata.pop("resourceVersion", None)
    metadata["uid"] = context.uid()
    metadata["creationTimestamp"] = context.now()
    if resource.tracks_generation:
        metadata["generation"] = 1
    call.name = string_at(metadata, "name")
    if resource.has_status and not strategy.keeps_status_on_create:
        obj.pop("status", None)
    strategy.set_defaults(call, obj)
    owned = owns or field_managers.owned_by_create
    obj = await call.computed(lambda: owned(call, rules.defaulted(resource, obj), None))
    attributes = call.attributes(Operation.CREATE, obj)
    if is_generated:  # plugins see a generated name only after mutating admission
        del obj["metadata"]["name"]
        attributes.name = string_at(obj, "metadata", "generateName")
    identity = {name: metadata[name] for name in ("uid", "creationTimestamp")}
    await context.mutate(attributes)
    if is_generated:
        call.name = attributes.name = name_of(obj) or call.name
        obj["metadata"] = {"name": call.name} | object_at(obj, "metadata")
    if attributes.mutation_results:
        _follow_mutation(call, obj, identity)
        obj = rules.defaulted(resource, obj)
    drop_repeated_owners(call, obj, is_admitted=True)
    await call.computed(lambda: rules.drop_disabled(resource, obj, None))
    await strategy.prepare_create(call, obj)
    attributes.obj = obj = await call.computed(lambda: rules.defaulted(resource, obj))
    stored, checked = await _stored_and_checked(call, obj)
    _refuse(
        call,
        await _metadata_errors(call, obj)
        + await rules.create_errors(resource, checked, size_bytes=call.size_bytes),
    )
    _refuse(call, await strategy.create_errors(call, obj))
    call.warnings += write_warnings(resource.gvk, obj, None)
    await context.validate(attributes)
    return await _insert(call, stored)


async def _stored_and_checked(call: RegistryCall, obj: JsonObject) -> tuple[JsonObject, JsonObject]:
    """Return an object as it is stored and as it is validated, which differ in empty values."""

    def both() -> tuple[JsonObject, JsonObject]:
        is_json = call.resource.kind == "CustomResourceDefinition"  # also in kube-apiserver
        stored = obj if is_json else empties.nulled(obj, call.empties)
        has_spec = call.subresource in ("", "ephemeralcontainers")
        return stored, empties.for_validation(stored, call.empties) if has_spec else stored

    return await call.computed(both) if call.empties else (obj, obj)


def _follow_mutation(call: RegistryCall, obj: JsonObject, identity: JsonObject) -> None:
    """Keep a new object and its key in agreement. A mutation may rename it, but not move it."""
    call.check_namespace(obj)
    obj["metadata"] = object_at(obj, "metadata") | identity
    _put_in_namespace(call, obj["metadata"])
    call.name = name_of(obj)


async def _insert(call: RegistryCall, obj: JsonObject) -> Written:
    if call.options.is_dry_run:
        if (stored := await call.context.store.get(call.key)) is not None:
            raise _taken(call, stored)
        return Written(await versions.stored(call, obj), is_created=True)
    return await uninterrupted(call, partial(_store_new, call, obj))


async def _store_new(call: RegistryCall, obj: JsonObject) -> Written:
    context, strategy = call.context, strategy_of(call.resource)
    await strategy.reserve(call, obj, None)
    try:
        kept = await versions.stored(call, obj)
        revision = await context.store.create(call.key, stored_bytes(kept), ttl_s=strategy.ttl_s)
    except Exists:
        await strategy.release(call, obj, None)
        raise _taken(call, await context.store.get(call.key)) from None
    except RpcError as failure:
        if is_too_large(failure):  # after other failures, it may have been written
            await strategy.release(call, obj, None)
        raise
    await context.created(call.attributes(Operation.CREATE, obj))
    return Written(with_revision(kept, revision), is_created=True)


def _taken(call: RegistryCall, stored: Stored | None) -> ApiError:
    """Return the AlreadyExists error, which mentions it if the existing object is terminating."""
    is_terminating = stored is not None and (
        member(decode(stored.value), "metadata", "deletionTimestamp") is not None
    )
    resource = call.resource
    return already_exists(resource.plural, resource.group, call.name, is_terminating=is_terminating)


async def update(
    call: RegistryCall,
    make: Change,
    *,
    may_create: bool = False,
    owns: rules.Ownership | None = None,
    is_status: bool = False,
) -> Written:
    """Replace an object with the result of `make`; with `is_status`, only its status.

    Raises:
        ApiError: 403, 404, 409, 422, an error from `make`, or an admission error.
    """

    async def change(live: JsonObject) -> JsonObject:
        return await _updated(call, await make(live), live, owns, is_status=is_status)

    while True:
        try:
            return await modify(call, change)
        except ApiError as error:
            if (
                not may_create
                or error.reason != "NotFound"
                or error.details != call.not_found().details
            ):
                raise
        call.check_may_create()  # only the update was authorized so far
        result = await make({})
        if call.is_patch and (uid := uid_of(result)):
            raise call.conflict(
                f"uid mismatch: the provided object specified uid {uid}, and no existing object"
                " was found"
            )
        object_at(result, "metadata").pop("resourceVersion", None)
        name = call.name
        try:
            return await create(call, result, owns=owns)
        except ApiError as error:
            if error.reason != "AlreadyExists" or call.name != name:
                raise  # AlreadyExists: it was created concurrently, so retry as an update


async def _updated(
    call: RegistryCall,
    new: JsonObject,
    live: JsonObject,
    owns: rules.Ownership | None,
    *,
    is_status: bool,
) -> JsonObject:
    context, resource = call.context, call.resource
    strategy = strategy_of(resource)
    new, old = await call.computed(lambda: (copied(new), copied(live)))
    metadata = new["metadata"] = dict(object_at(new, "metadata"))
    _put_in_namespace(call, metadata)
    if not call.is_patch:
        drop_repeated_owners(call, new, is_admitted=False)
    check_preconditions(call, metadata, old)
    new["metadata"] = kept_metadata(metadata, old["metadata"])
    if call.options.is_dry_run and metadata.get("selfLink"):  # only storing clears it
        new["metadata"]["selfLink"] = metadata["selfLink"]
    if is_status:
        new = with_status_of(resource, new, old)
    elif resource.has_status:
        new.pop("status", None)
        if "status" in old:
            new["status"] = old["status"]
    new["metadata"].pop("resourceVersion", None)
    _keep_generation(new, old)
    new = await call.computed(lambda: copied(rules.defaulted(resource, new)))
    strategy.set_defaults(call, new)
    new = owns(call, new, old) if owns else await field_managers.owned_by_update(call, new, old)
    await strategy.prepare_update(call, new, old)
    is_scale = call.subresource == "scale"  # admission then sees the Scale
    seen = [scale_of(resource, obj) if is_scale else obj for obj in (new, old)]
    attributes = call.attributes(Operation.UPDATE, *seen)
    await context.mutate(attributes)
    if is_scale:
        assert attributes.obj is not None
        new = scaled(call, new, attributes.obj)
    drop_repeated_owners(call, new, is_admitted=True)
    await call.computed(lambda: rules.drop_disabled(resource, new, old))
    # An earlier version stored empty lists, and turning them into null is no change.
    (new, _), (old, _) = await _stored_and_checked(call, new), await _stored_and_checked(call, old)
    await call.computed(lambda: _count_generation(call, new, old))
    strategy.complete_update(call, new, old)
    _, checked = await _stored_and_checked(call, new)
    problems = await _metadata_errors(call, new, old["metadata"])
    problems += metadata_update_errors(new["metadata"], old["metadata"])
    problems += await rules.update_errors(
        resource,
        checked,
        old,
        subresource=call.subresource,
        size_bytes=call.size_bytes,
        warnings=call.warnings,
    )
    _refuse(call, problems)
    _refuse(call, await strategy.update_errors(call, new, old))
    call.warnings += write_warnings(resource.gvk, new, old, subresource=call.subresource)
    if not is_scale:
        attributes.obj = empties.relisted(new, call.empties)
    await context.validate(attributes)
    return new


async def modify(call: RegistryCall, change: Change) -> Written:
    """Read, modify and write an object, retrying on conflict. A no-op change writes nothing.

    The first attempt reads from the watch cache; if that is stale, the transaction fails. An error
    or a no-op result is only trusted if the object was read from the store. That also shows whether
    it has a former encryption key, in which case even a no-op writes.
    """

    async def attempt(current: Stored, *, is_fresh: bool) -> Written | None:
        try:
            live = object_of(current.value, current.revision)
            new = await change(await versions.served(call, live))
            return await uninterrupted(
                call, partial(_replace, call, current, new, is_fresh=is_fresh)
            )
        except ApiError:
            if is_fresh:
                raise
            return None

    return await retrying(call, attempt)


async def _replace(
    call: RegistryCall, current: Stored, new: JsonObject, *, is_fresh: bool
) -> Written | None:
    """Write `new`, or remove the object. Return None for a no-op on a possibly stale read."""
    context, strategy = call.context, strategy_of(call.resource)
    new = await versions.stored(call, new)
    new["metadata"].pop("resourceVersion", None)
    old = decode(current.value)
    if not current.is_stale and await call.computed(lambda: rules.is_same(new, old)):
        return Written(with_revision(old, current.revision)) if is_fresh else None
    if is_finalized(call, new):
        if call.options.is_dry_run:
            return Written(with_revision(new, current.revision), is_removed=True)
        revision = await context.store.delete(call.key, seen=current.revision)
        await strategy.release(call, new, None)
        return Written(with_revision(new, revision), is_removed=True)
    if call.options.is_dry_run:
        return Written(with_revision(new, current.revision))
    await strategy.reserve(call, new, old)
    try:
        revision = await context.store.update(
            call.key, stored_bytes(new), seen=current.revision, ttl_s=strategy.ttl_s
        )
    except Modified:
        await strategy.release(call, new, old)  # what `old` had may be another object's by now
        raise
    except RpcError as failure:
        if is_too_large(failure):
            await strategy.release(call, new, old)
        raise
    await strategy.release(call, old, new)
    return Written(with_revision(new, revision))


def is_finalized(call: RegistryCall, obj: JsonObject) -> bool:
    """Whether an object is marked for deletion and has no finalizers or grace period left."""
    if member(obj, "metadata", "deletionTimestamp") is None:
        return False
    strategy = strategy_of(call.resource)
    return strategy.is_removable(obj) and not strategy.is_graceful(obj)


def _put_in_namespace(call: RegistryCall, metadata: JsonObject) -> None:
    """Set the namespace of the URL. Go clients send one even for cluster-scoped objects."""
    if call.resource.is_namespaced:
        metadata["namespace"] = call.namespace
    else:
        metadata.pop("namespace", None)


def drop_repeated_owners(call: RegistryCall, obj: JsonObject, *, is_admitted: bool) -> None:
    """Remove the ownerReferences that equal an earlier one, with a warning."""
    kept, repeated = distinct_owners(owners_of(obj))
    if repeated:
        obj["metadata"]["ownerReferences"] = kept
        call.warnings.append(
            ".metadata.ownerReferences contains duplicate entries"
            f"{' after mutating admission happens' if is_admitted else ''}; API server dedups owner"
            " references in 1.20+, and may reject such requests as early as 1.24; please fix your"
            f" requests; duplicate UID(s) observed: {', '.join(repeated)}"
        )


def check_preconditions(call: RegistryCall, metadata: JsonObject, old: JsonObject) -> None:
    """Check the request's UID and resourceVersion against the stored object.

    Raises:
        ApiError: 409, or 422 if the resourceVersion is required but missing.
    """
    uid, version = string_at(metadata, "uid"), string_at(metadata, "resourceVersion")
    stored_uid = uid_of(old)
    if uid and uid != stored_uid and not call.is_patch:  # a patched UID fails validation instead
        raise call.conflict(
            f"StorageError: invalid object, Code: 4, Key: {call.key}, ResourceVersion: 0,"
            f" AdditionalErrorMsg: Precondition failed: UID in precondition: {uid},"
            f" UID in object meta: {stored_uid}"
        )
    if not version and (call.resource.needs_resource_version or call.resource.is_custom):
        problem = FieldError(
            Problem.INVALID,
            "metadata.resourceVersion",
            printed("0x0", 0),
            "must be specified for an update",
        )
        _refuse(call, [problem])
    if version and not (version.isascii() and version.isdecimal()):
        raise ApiError(500, "", f"strconv.ParseUint: parsing {quoted(version)}: invalid syntax")
    if version and version != string_at(old, "metadata", "resourceVersion"):
        raise call.conflict()


def _keep_generation(new: JsonObject, old: JsonObject) -> None:
    generation = member(old, "metadata", "generation")
    if generation is None:
        new["metadata"].pop("generation", None)
    else:
        new["metadata"]["generation"] = generation


def _count_generation(call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
    if not (call.resource.tracks_generation or call.resource.is_custom):
        return
    aside = {"metadata", "status"} if call.resource.has_status else {"metadata"}
    if not same(_without(new, aside), _without(old, aside)):
        new["metadata"]["generation"] = (member(old, "metadata", "generation") or 0) + 1


def _without(obj: JsonObject, names: set[str]) -> JsonObject:
    return {name: value for name, value in obj.items() if name not in names}


async def _metadata_errors(
    call: RegistryCall, obj: JsonObject, old: JsonObject | None = None
) -> list[FieldError]:
    return await call.computed(lambda: metadata_errors(call.resource, obj["metadata"], old))


def _refuse(call: RegistryCall, errors: list[FieldError]) -> None:
    if errors:
        raise invalid(call.resource.kind, call.resource.group, call.name, errors)

"""Delete: preconditions, propagation policy, grace period, finalizers and removal."""

from functools import partial

from kvstore_kube.apiserver.admission_interface import Operation
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.concurrency import retrying, uninterrupted
from kvstore_kube.apiserver.registry.reading import list_objects
from kvstore_kube.apiserver.registry.selecting import Selection
from kvstore_kube.apiserver.registry.strategies import strategy_of
from kvstore_kube.apiserver.registry.versions import served
from kvstore_kube.apiserver.registry.writing import is_finalized
from kvstore_kube.apiserver.request.options import DeleteOptions, ListOptions, unsafe_error
from kvstore_kube.apiserver.storage.codec import decode, object_of, stored_bytes, with_revision
from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.apiserver.storage.store import Modified, Stored
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import finalizers_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.errors import ApiError, conflict, invalid
from kvstore_kube.kube_api.objects import JsonObject, copied, member
from kvstore_kube.kube_api.times import timestamp

ORPHAN, FOREGROUND = "orphan", "foregroundDeletion"
_FINALIZER_OF = {"Orphan": ORPHAN, "Foreground": FOREGROUND}


async def delete(
    call: RegistryCall, options: DeleteOptions, *, is_admitted: bool = False
) -> tuple[JsonObject, bool]:
    """Delete an object or mark it for deletion; return it, and whether it was removed.

    `is_admitted` skips admission, for a delete that is part of an admitted request.

    Raises:
        ApiError: 404, 409, or an admission error.
    """

    async def attempt(current: Stored, *, is_fresh: bool) -> tuple[JsonObject, bool] | None:
        if not is_fresh and (options.uid or options.resource_version):
            return None
        return await _delete_seen(call, options, current, is_admitted=is_admitted)

    return await retrying(call, attempt)


async def _delete_seen(
    call: RegistryCall, options: DeleteOptions, current: Stored, *, is_admitted: bool
) -> tuple[JsonObject, bool]:
    context, strategy = call.context, strategy_of(call.resource)
    old = await served(call, object_of(current.value, current.revision))
    if options.is_unsafe:
        raise _decodable(call)
    check_preconditions(call, options, old)
    if not is_admitted:
        await context.admit(call.attributes(Operation.DELETE, None, old, options=options))
    obj = decode(current.value)
    if strategy.has_dependents:
        _set_policy_finalizers(call, options, obj)
    marked = _marked(call, options, obj)
    if is_finalized(call, marked):
        last = marked if strategy.is_deleted_as_marked else obj
        if options.is_dry_run:
            return with_revision(last, current.revision), True
        remove = _remove if last == obj else _mark_and_remove
        revision = await uninterrupted(call, partial(remove, call, last, seen=current.revision))
        return with_revision(last, revision), True
    value = stored_bytes(marked)
    if options.is_dry_run or value == stored_bytes(decode(current.value)):
        return with_revision(marked, current.revision), False
    revision = await context.store.update(call.key, value, seen=current.revision)
    return with_revision(marked, revision), False


def _decodable(call: RegistryCall) -> ApiError:
    """Return the error for an unsafe deletion, which is only meant for corrupt objects."""
    if release.since(37):
        return call.conflict(
            f"StorageError: invalid object, Code: 4, Key: {call.key}, ResourceVersion: 0,"
            " AdditionalErrorMsg: unsafe deletion is not allowed because the object is decodable"
            " from storage"
        )
    why = "is exclusively used to delete corrupt object(s), try again by removing this option"
    return invalid(call.resource.plural, call.resource.group, call.name, [unsafe_error(why)])


async def _remove(call: RegistryCall, obj: JsonObject, *, seen: int) -> int:
    revision = await call.context.store.delete(call.key, seen=seen)
    await strategy_of(call.resource).release(call, obj, None)
    return revision


async def _mark_and_remove(call: RegistryCall, marked: JsonObject, *, seen: int) -> int:
    """Store the mark before the removal: controllers act on seeing a pod's deletionTimestamp."""
    revision = await call.context.store.update(call.key, stored_bytes(marked), seen=seen)
    try:
        return await _remove(call, marked, seen=revision)
    except Modified as newer:
        left = decode(newer.current.value) if newer.current else None
        if uid_of(left) == uid_of(marked):
            raise
        return revision  # another write has completed the deletion; a successor must stay


def check_preconditions(call: RegistryCall, options: DeleteOptions, old: JsonObject) -> None:
    """Check the UID and resourceVersion preconditions.

    Raises:
        ApiError: 409.
    """
    metadata = old["metadata"]
    if options.uid not in (None, metadata.get("uid")):
        raise _precondition(
            call,
            f"the UID in the precondition ({options.uid}) does not match the UID in record"
            f" ({metadata.get('uid')}). The object might have been deleted and then recreated",
        )
    version = options.resource_version
    if version not in (None, metadata["resourceVersion"]):
        raise _precondition(
            call,
            f"the ResourceVersion in the precondition ({version}) does not match the"
            f" ResourceVersion in record ({metadata['resourceVersion']})."
            " The object might have been modified",
        )


def _precondition(call: RegistryCall, why: str) -> ApiError:
    """Return the conflict; for preconditions, Kubernetes names the kind, not the resource."""
    return conflict(call.resource.kind, call.resource.group, call.name, why)


def _set_policy_finalizers(call: RegistryCall, options: DeleteOptions, obj: JsonObject) -> None:
    """Set the finalizer that implements the propagation policy for the garbage collector."""
    finalizers = finalizers_of(obj)
    propagation = options.propagation
    if not propagation:
        if ORPHAN in finalizers or FOREGROUND in finalizers:
            return
        strategy = strategy_of(call.resource)
        propagation = strategy.default_propagation
        call.warnings += strategy.deletion_warnings
    wanted = _FINALIZER_OF.get(propagation)
    kept = [name for name in finalizers if name not in {ORPHAN, FOREGROUND} or name == wanted]
    if wanted is not None and wanted not in kept:
        kept.append(wanted)
    if kept:
        obj["metadata"]["finalizers"] = kept
    else:
        obj["metadata"].pop("finalizers", None)


def _marked(call: RegistryCall, options: DeleteOptions, obj: JsonObject) -> JsonObject:
    """Return a copy marked for deletion; if it already is, only shorten its grace period."""
    strategy, clock = strategy_of(call.resource), call.context.clock
    marked: JsonObject = copied(obj)
    metadata = marked["metadata"]
    grace_s = strategy.grace_s(marked, options)
    if metadata.get("deletionTimestamp") is not None:
        left_s = member(metadata, "deletionGracePeriodSeconds") or 0
        if options.grace_s is None or grace_s >= left_s:
            return marked
        metadata["deletionGracePeriodSeconds"] = grace_s
        metadata["deletionTimestamp"] = timestamp(clock.unix() + grace_s)
        return marked
    metadata["deletionTimestamp"] = timestamp(clock.unix() + grace_s)
    metadata["deletionGracePeriodSeconds"] = grace_s
    if "generation" in metadata:
        metadata["generation"] += 1
    strategy.begin_deletion(call, marked)
    return marked


async def delete_collection(
    call: RegistryCall, options: DeleteOptions, listing: ListOptions, selection: Selection
) -> tuple[list[Entry], int]:
    """Delete the selected objects; return them as they were, and the revision of their list."""
    listed = await list_objects(call, listing, selection)
    for entry in listed.entries:
        obj = entry.decoded()
        object_call = RegistryCall(
            context=call.context,
            resource=call.resource,
            user=call.user,
            namespace=namespace_of(obj),
            name=name_of(obj),
            options=call.options,
            manager=call.manager,
            warnings=call.warnings,
        )
        try:
            await delete(object_call, options)
        except ApiError as error:
            if error.reason != "NotFound":
                raise  # NotFound is fine: the object was deleted concurrently
    return list(listed.entries), listed.meta.revision

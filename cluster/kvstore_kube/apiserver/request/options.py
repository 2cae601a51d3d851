"""Parses and validates the options of the verbs: ListOptions, DeleteOptions and so on."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from kvstore_kube.apiserver.request.info import is_true
from kvstore_kube.kube_api import field_errors, release
from kvstore_kube.kube_api.errors import ApiError, bad_request, invalid_options
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject, object_at, quoted

FIELD_MANAGER_CHARS_MAX = 128
FIELD_VALIDATIONS = ("Ignore", "Warn", "Strict")
INT64_CHARS_MAX = 20
"""The length of a 64-bit integer in decimal, with its sign."""
_INTEGER = re.compile(r"[+-]?[0-9]+")
_MATCH = "resourceVersionMatch"
PROPAGATIONS = ("Background", "Foreground", "Orphan")
UNSAFE = "ignoreStoreReadErrorWithClusterBreakingPotential"


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteOptions:
    """The options of create, update and patch."""

    is_dry_run: bool = False
    field_manager: str = ""
    field_validation: str = "Warn"
    force: bool | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteOptions:
    """The options of delete and deletecollection, from the query or the body."""

    is_dry_run: bool = False
    grace_s: int | None = None
    propagation: str = ""
    """The propagationPolicy; empty means the kind's default."""
    uid: str | None = None
    """This field and `resource_version` are the preconditions; an empty one matches nothing."""
    resource_version: str | None = None
    is_unsafe: bool = False
    """Whether the object is to be deleted only if it cannot be decoded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListOptions:
    """The options of list and watch. `revision`: None for the latest state, 0 for any."""

    label_selector: str = ""
    field_selector: str = ""
    revision: int | None = None
    match: str = ""
    limit: int = 0
    """0 means no limit."""
    continue_token: str = ""
    timeout_s: float | None = None
    allows_bookmarks: bool = False
    sends_initial_events: bool | None = None


def write_options(kind: str, query: Mapping[str, str], dry_run: Sequence[str]) -> WriteOptions:
    """Parse the options of a write; `kind` is CreateOptions, UpdateOptions or PatchOptions.

    Raises:
        ApiError: 422, an option has an invalid value.
    """
    errors = _dry_run_errors(dry_run)
    manager = query.get("fieldManager", "")
    if len(manager) > FIELD_MANAGER_CHARS_MAX:
        errors.append(field_errors.too_long("fieldManager", FIELD_MANAGER_CHARS_MAX))
    elif not manager.isprintable():
        errors.append(
            field_errors.invalid(
                "fieldManager", manager, "should only contain printable characters"
            )
        )
    validation = query.get("fieldValidation", "")
    if validation and validation not in FIELD_VALIDATIONS:
        errors.append(
            field_errors.not_supported("fieldValidation", validation, sorted(FIELD_VALIDATIONS))
        )
    if errors:
        raise invalid_options(kind, errors)
    return WriteOptions(
        is_dry_run=bool(dry_run),
        field_manager=manager,
        field_validation=validation or "Warn",
        force=is_true(query["force"]) if "force" in query else None,
    )


def delete_options(
    query: Mapping[str, str], dry_run: Sequence[str], body: JsonObject
) -> DeleteOptions:
    """Read the options of a delete; the decoded body, if there is one, replaces the query.

    Raises:
        ApiError: 422 or 400.
    """
    if body:
        given = body
        dry_run = body.get("dryRun") or dry_run
    else:
        given = dict(query)
        if "gracePeriodSeconds" in given:
            given["gracePeriodSeconds"] = integer("gracePeriodSeconds", given["gracePeriodSeconds"])
        given |= {
            name: is_true(given[name]) for name in ("orphanDependents", UNSAFE) if name in given
        }
    errors = _dry_run_errors(dry_run)
    propagation = given.get("propagationPolicy") or ""
    orphans = given.get("orphanDependents")
    has_policy = given.get("propagationPolicy") is not None
    if has_policy and orphans is not None:
        errors.append(
            field_errors.invalid(
                "propagationPolicy",
                propagation,
                "orphanDependents and deletionPropagation cannot be both set",
            )
        )
    if has_policy and propagation not in PROPAGATIONS:
        errors.append(
            field_errors.not_supported(
                "propagationPolicy",
                propagation,
                [*sorted(PROPAGATIONS[1:]), PROPAGATIONS[0], "nil"],
            )
        )
    is_unsafe = bool(given.get(UNSAFE)) and release.enabled("AllowUnsafeMalformedObjectDeletion")
    errors += [
        unsafe_error(f"cannot be set together with .{name}")
        for name in ("propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions")
        if is_unsafe and given.get(name) is not None
    ]
    if errors:
        raise invalid_options("DeleteOptions", errors)
    if orphans is not None:
        propagation = "Orphan" if orphans else "Background"
    preconditions = object_at(given, "preconditions")
    return DeleteOptions(
        is_dry_run=bool(dry_run),
        grace_s=given.get("gracePeriodSeconds"),
        propagation=propagation,
        uid=preconditions.get("uid"),
        resource_version=preconditions.get("resourceVersion"),
        is_unsafe=is_unsafe,
    )


def unsafe_error(why: str) -> FieldError:
    """Return an error about the option that asks for an unsafe deletion."""
    return field_errors.invalid(UNSAFE, value=True, detail=why)


def list_options(query: Mapping[str, str], *, is_watch: bool) -> ListOptions:
    """Parse the options of a list or watch.

    Raises:
        ApiError: 400, an option is malformed; 422, the options conflict.
    """
    errors = _watch_errors(query) if is_watch else _list_errors(query)
    if errors:
        raise invalid_options("ListOptions", errors)
    version, timeout = query.get("resourceVersion", ""), query.get("timeoutSeconds", "")
    initial = query.get("sendInitialEvents", "")
    return ListOptions(
        label_selector=query.get("labelSelector", ""),
        field_selector=query.get("fieldSelector", ""),
        revision=revision_of(version) if version else None,
        match=query.get("resourceVersionMatch", ""),
        # As in Kubernetes, a negative limit means no limit.
        limit=max(integer("limit", query["limit"]), 0) if query.get("limit") else 0,
        continue_token=query.get("continue", ""),
        timeout_s=float(integer("timeoutSeconds", timeout)) if timeout else None,
        allows_bookmarks=is_true(query.get("allowWatchBookmarks", "")),
        sends_initial_events=is_true(initial) if initial else None,
    )


def _list_errors(query: Mapping[str, str]) -> list[FieldError]:
    if query.get("sendInitialEvents"):
        why = "sendInitialEvents is forbidden for list"
        return [field_errors.forbidden("sendInitialEvents", why)]
    version, match = query.get("resourceVersion", ""), query.get("resourceVersionMatch", "")
    if not match:
        return []
    why = ""
    if not version:
        why = "resourceVersionMatch is forbidden unless resourceVersion is provided"
    elif query.get("continue"):
        why = "resourceVersionMatch is forbidden when continue is provided"
    elif match not in {"Exact", "NotOlderThan"}:
        return [field_errors.not_supported(_MATCH, match, ["Exact", "NotOlderThan", ""])]
    elif match == "Exact" and version == "0":
        why = 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"'
    return [field_errors.forbidden(_MATCH, why)] if why else []


def _watch_errors(query: Mapping[str, str]) -> list[FieldError]:
    match = query.get("resourceVersionMatch", "")
    if not query.get("sendInitialEvents"):
        why = "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"
        return [field_errors.forbidden(_MATCH, why)] if match else []
    if not match:
        why = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"
        return [field_errors.forbidden(_MATCH, why)]
    if match != "NotOlderThan":
        return [field_errors.not_supported(_MATCH, match, ["NotOlderThan"])]
    return []


def _dry_run_errors(dry_run: Sequence[str]) -> list[FieldError]:
    if list(dry_run) in ([], ["All"]):
        return []
    return [
        field_errors.not_supported("dryRun", value, ["All"]) for value in dry_run if value != "All"
    ]


def revision_of(text: str) -> int:
    """Parse a resourceVersion; an empty string is 0.

    Raises:
        ApiError: 400, it is not a number, or is out of range.
    """
    if not text:
        return 0
    why = "" if text.isascii() and text.isdecimal() else "invalid syntax"
    if not why and not _is_int64(text):
        why = "value out of range"
    if why:
        raise bad_request(
            f"invalid resource version: resourceVersion: Invalid value: {quoted(text)}:"
            f" strconv.ParseUint: parsing {quoted(text)}: {why}"
        )
    return int(text)


def integer(name: str, text: str) -> int:
    """Parse an integer parameter.

    Raises:
        ApiError: 400, it is not a 64-bit integer.
    """
    if _INTEGER.fullmatch(text) is None:
        raise _unparsable(name, text, "invalid syntax")
    if not _is_int64(text):
        raise _unparsable(name, text, "value out of range")
    return int(text)


def _is_int64(digits: str) -> bool:
    """Whether a number fits an int64. The length is checked first: parsing takes quadratic time."""
    return len(digits) <= INT64_CHARS_MAX and -(1 << 63) <= int(digits) < 1 << 63


def _unparsable(name: str, text: str, why: str) -> ApiError:
    return bad_request(f"unable to parse {name}: strconv.ParseInt: parsing {quoted(text)}: {why}")


def manager_of(user_agent: str) -> str:
    """Return the field manager of a request that names none: the program, made a valid name."""
    program = "".join(filter(str.isprintable, user_agent.partition("/")[0]))
    return program.encode()[:FIELD_MANAGER_CHARS_MAX].decode(errors="ignore")

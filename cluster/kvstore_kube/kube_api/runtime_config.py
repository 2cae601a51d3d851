"""Checks `--runtime-config` against what a release has, and what can be served here."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from kvstore_kube.kube_api import catalogue, release
from kvstore_kube.kube_api.release import Release, ReleaseError
from kvstore_kube.kube_api.schema import Form, Schema, definition

_WILDCARDS = ("api/all", "api/ga", "api/beta", "api/alpha")
_FORMER_GROUPS = ("extensions", "admission.k8s.io", "imagepolicy.k8s.io")
"""Groups that upstream knows, but in which it serves nothing."""


def configured(chosen: Release, wanted: Mapping[str, bool]) -> Release:
    """Return a release with the APIs turned on and off that `wanted` names.

    A key is `GROUP/VERSION`, `GROUP/VERSION/RESOURCE` or a wildcard such as `api/beta`; the most
    specific one decides. A wildcard turns on only what can be served.

    Raises:
        ReleaseError: a key is unknown, or names something that cannot be served.
    """
    if not wanted:
        return chosen
    wanted = {_normalized(key): is_on for key, is_on in wanted.items()}
    paths = _paths(chosen.minor)
    for key, is_on in wanted.items():
        _check_key(key, paths, chosen, is_on=is_on)
    changes, refused = set(), []
    for path in paths:
        key = _deciding(path, wanted)
        if not key or wanted[key] == _is_stable(path):
            continue
        if not wanted[key] or _can_serve(path, chosen.minor):
            changes.add((path, wanted[key]))
        elif key not in _WILDCARDS:
            refused.append(path)
    if refused:
        raise ReleaseError(
            f"--runtime-config: kvstore cannot serve {', '.join(refused)}: of alpha and beta APIs"
            " it serves only beta versions that have the schema of the stable version"
        )
    if ("/v1/namespaces", False) in changes:
        raise ReleaseError("--runtime-config: the core API cannot be turned off; add v1=true")
    return replace(chosen, apis=frozenset(changes))


def warnings(chosen: Release, wanted: Mapping[str, bool]) -> Iterator[str]:
    """Yield a warning about the APIs that a wildcard turns on upstream, but not here."""
    wanted = {_normalized(key): is_on for key, is_on in wanted.items()}
    missing = [
        path
        for path in (_paths(chosen.minor) if wanted else ())
        if wanted.get(_deciding(path, wanted))
        and not (_is_stable(path) or (path, True) in chosen.apis)
    ]
    if missing:
        yield f"kvstore does NOT SERVE these APIs of --runtime-config: {','.join(missing)}"


def has_known_group(key: str, minor: int) -> bool:
    """Whether a key is a wildcard, or names something in one of a release's API groups."""
    group, slash, _ = _normalized(key).partition("/")
    groups = {path.partition("/")[0] for path in _paths(minor)}
    return bool(slash) and group in {"api", *_FORMER_GROUPS, *groups}


def _normalized(key: str) -> str:
    return "/v1" if key in ("v1", "api/v1", "v1/") else key


def _paths(minor: int) -> list[str]:
    """Return `GROUP/VERSION/RESOURCE` for everything that upstream can serve."""
    return [path for path in release.table("resources", minor) if path.count("/") == 2]  # noqa: PLR2004


def _is_stable(path: str) -> bool:
    return _stage(path) == "ga"


def _stage(path: str) -> str:
    return next((stage for stage in ("alpha", "beta") if stage in path.split("/")[1]), "ga")


def _deciding(path: str, wanted: Mapping[str, bool]) -> str:
    keys = (path, path.rpartition("/")[0], f"api/{_stage(path)}", "api/all")
    return next((key for key in keys if key in wanted), "")


def _check_key(key: str, paths: list[str], chosen: Release, *, is_on: bool) -> None:
    if key in _WILDCARDS or any(f"{path}/".startswith(f"{key}/") for path in paths if "/" in key):
        return
    if "/" not in key:
        raise ReleaseError(f"--runtime-config: {key!r} is not GROUP/VERSION[/RESOURCE]")
    group = key.partition("/")[0]
    if group not in _FORMER_GROUPS and not any(path.startswith(f"{group}/") for path in paths):
        raise ReleaseError(f"--runtime-config: unknown api groups {key}")
    if is_on:
        raise ReleaseError(f"--runtime-config: Kubernetes {chosen} does not have {key}")


def _can_serve(path: str, minor: int) -> bool:
    """Whether a beta resource can be stored as its stable version, of this or a later release."""
    group, version, plural = path.split("/")
    stable = catalogue.BY_PLURAL.get((group, "v1", plural))
    if stable is None or _stage(path) != "beta":
        return False
    first = next(
        later
        for later in range(minor, release.MINORS.stop)
        if f"{group}/v1/{plural}" in release.table("resources", later)
    )
    with release.serve(Release(minor)):
        beta = definition(catalogue.definition_name(group, version, stable.kind))
    with release.serve(Release(first)):
        other = definition(stable.definition)
    return _fits(beta, other) and (first > minor or _fits(other, beta))


def _fits(part: Schema, whole: Schema) -> bool:
    """Whether every value of one schema is a value of the other."""
    if part.form is not whole.form:
        return False
    if part.form is Form.LIST:
        return _fits(part.items, whole.items)
    if part.form is Form.MAP:
        return _fits(part.values, whole.values)
    return part.name == whole.name or all(
        name in whole.properties and _fits(field, whole.properties[name])
        for name, field in part.properties.items()
    )

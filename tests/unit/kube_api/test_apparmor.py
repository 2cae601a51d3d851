"""AppArmor annotations and fields are kept in sync."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.apparmor import ANNOTATION, sync_profiles

UNCONFINED = {"appArmorProfile": {"type": "Unconfined"}}
DEPRECATED = (
    f'metadata.annotations[{ANNOTATION}a]: deprecated since v1.30; use the "appArmorProfile" '
    "field instead"
)


def _pod(annotation: str, whole: Any, own: Any) -> dict[str, Any]:
    pod: dict[str, Any] = {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "a"}]}}
    if annotation:
        pod["metadata"]["annotations"] = {f"{ANNOTATION}a": annotation}
    if whole:
        pod["spec"]["securityContext"] = whole
    if own:
        pod["spec"]["containers"][0]["securityContext"] = own
    return pod


@pytest.mark.parametrize(
    ("given", "becomes", "warnings"),
    [
        (("", None, UNCONFINED), ("unconfined", None, UNCONFINED), 0),
        (("", UNCONFINED, None), ("unconfined", UNCONFINED, None), 0),
        (("unconfined", None, None), ("unconfined", None, UNCONFINED), 1),
        (("unconfined", UNCONFINED, None), ("unconfined", UNCONFINED, None), 0),
        (("localhost/ x", None, None), ("localhost/ x", None, None), 1),
        (("runtime/default", None, UNCONFINED), ("runtime/default", None, UNCONFINED), 0),
    ],
)
def test_a_missing_field_or_annotation_is_filled_in(
    given: tuple[str, Any, Any], becomes: tuple[str, Any, Any], warnings: int
) -> None:
    pod = _pod(*given)
    with release.serve(release.Release(33)):
        assert sync_profiles(pod) == [DEPRECATED] * warnings
    assert pod == _pod(*becomes)


def test_no_annotation_is_added_since_1_34() -> None:
    pod = _pod("", None, UNCONFINED)
    with release.serve(release.Release(34)):
        sync_profiles(pod)
    assert pod == _pod("", None, UNCONFINED)


def test_windows_pods_are_left_unchanged() -> None:
    pod = _pod("", None, UNCONFINED)
    pod["spec"]["os"] = {"name": "windows"}
    assert sync_profiles(pod) == []
    assert "annotations" not in pod["metadata"]

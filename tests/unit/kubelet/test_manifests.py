"""Static pod manifests and mirror pods."""

import pytest

from kvstore_kube.kubelet.pods.manifests import BadManifest, mirror_of, plan_mirrors, static_pod
from tests.support.controllers.objects import node

TEXT = b"""
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers: [{name: web, image: busybox}]
"""


def test_a_static_pod_is_identified_by_its_file_and_pinned_to_its_node() -> None:
    static = static_pod(TEXT, "/m/web.yaml", "n1")
    assert (static["metadata"]["namespace"], static["metadata"]["name"]) == ("default", "web-n1")
    assert static["spec"]["nodeName"] == "n1"
    assert {"operator": "Exists", "effect": "NoExecute"} in static["spec"]["tolerations"]
    uid = static["metadata"]["uid"]
    assert static_pod(TEXT, "/m/web.yaml", "n1")["metadata"]["uid"] == uid
    for other in (
        static_pod(TEXT + b"\n", "/m/web.yaml", "n1"),
        static_pod(TEXT, "/m/other.yaml", "n1"),
        static_pod(TEXT, "/m/web.yaml", "n2"),
    ):
        assert other["metadata"]["uid"] != uid


def test_a_manifest_is_read_as_editors_save_it() -> None:
    text = TEXT.decode().replace("{name: web}\n", "{name: web, annotations: {owner: Zo\u00eb}}\n")
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        static = static_pod(text.replace("\n", "\r\n").encode(encoding), "/m/web.yaml", "n1")
        assert static["metadata"]["annotations"]["owner"] == "Zo\u00eb"


def test_unquoted_dates_and_times_are_strings() -> None:
    text = TEXT.replace(b"{name: web}\n", b"{name: web, annotations: {a: 12:30, b: 2001-01-01}}\n")
    annotations = static_pod(text, "/m/web.yaml", "n1")["metadata"]["annotations"]
    assert (annotations["a"], annotations["b"]) == ("12:30", "2001-01-01")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (b"a: [", "expected node content"),
        (b"- a", "it is not an object"),
        (b"kind: Service\napiVersion: v1", "it is not a Pod of v1"),
        (TEXT.replace(b"[{", b"7 #"), "cannot unmarshal"),
        (TEXT.replace(b", image: busybox", b""), "spec.containers[0].image: Required value"),
        (TEXT.replace(b"{name: web}\n", b"{}\n"), "its metadata has no name"),
        ("{owner: Zo\u00eb}".encode("latin-1"), "line 1 is not UTF-8"),
    ],
)
def test_an_invalid_manifest_reports_the_reason(text: bytes, why: str) -> None:
    with pytest.raises(BadManifest) as caught:
        static_pod(text, "/m/web.yaml", "n1")
    assert why in str(caught.value)


def test_mirrors_follow_the_pods() -> None:
    static = static_pod(TEXT, "/m/web.yaml", "n1")
    pods = {"default/web-n1": static}
    mirror = mirror_of(static, node("n1"))
    assert plan_mirrors(pods, []) == ([static], [])
    assert plan_mirrors(pods, [mirror]) == ([], [])
    assert plan_mirrors({}, [mirror]) == ([], [mirror])

    changed = static_pod(TEXT + b"\n", "/m/web.yaml", "n1")
    assert plan_mirrors({"default/web-n1": changed}, [mirror]) == ([], [mirror])

    is_deleted = {**mirror, "metadata": {**mirror["metadata"], "deletionTimestamp": "x"}}
    assert plan_mirrors(pods, [is_deleted]) == ([], [is_deleted])

    is_ending = {**static, "metadata": {**static["metadata"], "deletionTimestamp": "x"}}
    assert plan_mirrors({"default/web-n1": is_ending}, []) == ([], [])

"""ControllerRevision data, which kubectl and client-go compare byte by byte."""

from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.controllers.workloads.revisions import data_of, holds
from kvstore_kube.controllers.workloads.rollout import same_template


def test_revision_data_is_serialized_exactly_as_in_go() -> None:
    container = {"name": "a", "image": "i", "command": ["sh", "-c", "a && b"]}
    template = {"spec": {"containers": [container]}, "metadata": {"labels": {"b": "1", "a": "<"}}}
    assert encode(data_of({"spec": {"template": template}})) == (
        rb'{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"a":"\u003c","b":"1"}},'
        rb'"spec":{"containers":[{"command":["sh","-c","a \u0026\u0026 b"],"image":"i",'
        rb'"name":"a"}]}}}}'
    )


def test_a_template_that_1_33_stored_starts_no_rollout_in_a_later_release() -> None:
    before = {"spec": {"template": {"metadata": {"creationTimestamp": None, "labels": {"a": "b"}}}}}
    after = {"spec": {"template": {"metadata": {"labels": {"a": "b"}}}}}
    assert same_template(after, before)
    assert holds({"data": data_of(before)}, data_of(after))

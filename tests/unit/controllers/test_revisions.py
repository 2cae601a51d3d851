"""ControllerRevision data, which kubectl and client-go compare byte by byte."""

from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.controllers.workloads.revisions import data_of


def test_revision_data_is_serialized_exactly_as_in_go() -> None:
    container = {"name": "a", "image": "i", "command": ["sh", "-c", "a && b"]}
    template = {"spec": {"containers": [container]}, "metadata": {"labels": {"b": "1", "a": "<"}}}
    assert encode(data_of({"spec": {"template": template}})) == (
        rb'{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"a":"\u003c","b":"1"}},'
        rb'"spec":{"containers":[{"command":["sh","-c","a \u0026\u0026 b"],"image":"i",'
        rb'"name":"a"}]}}}}'
    )

"""Revisions of a template, as kubectl and Go's clients compare them."""

from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.controllers.workloads.revisions import data_of


def test_a_revision_is_the_template_byte_by_byte_as_go_writes_it() -> None:
    container = {"name": "a", "image": "i", "command": ["sh", "-c", "a && b"]}
    template = {"spec": {"containers": [container]}, "metadata": {"labels": {"b": "1", "a": "<"}}}
    assert encode(data_of({"spec": {"template": template}})) == (
        rb'{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"a":"\u003c","b":"1"}},'
        rb'"spec":{"containers":[{"command":["sh","-c","a \u0026\u0026 b"],"image":"i",'
        rb'"name":"a"}]}}}}'
    )

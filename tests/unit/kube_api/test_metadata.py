"""Names and metadata."""

import pytest

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.field_errors import aggregate
from kvstore_kube.kube_api.metadata import kept_metadata, metadata_errors, metadata_update_errors

PODS = BY_PLURAL["", "v1", "pods"]
NODES = BY_PLURAL["", "v1", "nodes"]


def test_the_error_of_a_bad_subdomain_has_the_whole_rule() -> None:
    (problem,) = names.dns_subdomain("Bad_Name")
    assert problem.startswith(
        "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or"
        " '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex"
    )
    assert problem.endswith(
        r"validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
    )


@pytest.mark.parametrize("name", ["a", "a/b", "example.com/a_b.c", "A-1"])
def test_qualified_names_may_have_one_prefix(name: str) -> None:
    assert not names.qualified_name(name)


@pytest.mark.parametrize("name", ["", "/a", "a/", "a/b/c", "-a", "Ex/a", "a" * 64, "a\n"])
def test_a_malformed_qualified_name_is_refused(name: str) -> None:
    assert names.qualified_name(name)


def test_metadata_without_a_name_or_with_a_foreign_namespace_is_invalid() -> None:
    assert aggregate(metadata_errors(PODS, {"namespace": "d"})) == (
        "metadata.name: Required value: name or generateName is required"
    )
    assert aggregate(metadata_errors(NODES, {"name": "n", "namespace": "d"})) == (
        "metadata.namespace: Forbidden: not allowed on this type"
    )


def test_an_update_keeps_omitted_server_managed_fields() -> None:
    old = {"name": "x", "uid": "u", "creationTimestamp": "t"}
    assert kept_metadata({"name": "x"}, old) == old
    assert not metadata_update_errors(kept_metadata({"name": "x"}, old), old)


def test_a_terminating_object_accepts_no_new_finalizers() -> None:
    old = {"deletionTimestamp": "t", "finalizers": ["a/b"]}
    assert aggregate(metadata_update_errors({**old, "finalizers": ["a/b", "c/d"]}, old)) == (
        "metadata.finalizers: Forbidden: no new finalizers can be added if the object is being"
        ' deleted, found new finalizers []string{"c/d"}'
    )
    assert not metadata_update_errors({**old, "finalizers": []}, old)


def test_a_generated_name_is_truncated_to_fit_its_suffix() -> None:
    assert names.generated("a" * 70, [0, 1, 2, 3, 26]) == "a" * 58 + "bcdf9"


def test_a_token_lives_from_ten_minutes_to_2_to_the_32_seconds() -> None:
    assert [names.token_lifetime(seconds) for seconds in (599, 600, 2**32, 2**32 + 1)] == [
        ["may not specify a duration less than 10 minutes"],
        [],
        [],
        ["may not specify a duration larger than 2^32 seconds"],
    ]


def test_the_error_of_a_bad_c_identifier_has_examples_and_the_pattern() -> None:
    assert not names.c_identifier("_a1")
    (problem,) = names.c_identifier("1a")
    assert problem.endswith(
        "or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for validation is"
        " '[A-Za-z_][A-Za-z0-9_]*')"
    )


def test_a_long_manager_is_refused_unless_it_is_stored() -> None:
    metadata = {"name": "n", "managedFields": [{"manager": "a" * 129}]}
    assert aggregate(metadata_errors(NODES, metadata)).startswith(
        "metadata.managedFields[0].manager: Too long"
    )
    assert not metadata_errors(NODES, metadata, metadata)

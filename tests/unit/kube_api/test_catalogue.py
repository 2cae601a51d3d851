"""The catalogue of built-in resources."""

from kvstore_kube.kube_api.catalogue import BUILT_IN, BY_PLURAL


def test_resources_of_a_group_have_different_urls_and_short_names() -> None:
    assert len(BY_PLURAL) == len(BUILT_IN)
    short = [
        (resource.group, resource.version, name)
        for resource in BUILT_IN
        for name in resource.short_names
    ]
    assert len(short) == len(set(short))


def test_a_foreign_subresource_names_its_kind_in_full() -> None:
    scale = BY_PLURAL["apps", "v1", "deployments"].subresource("scale")
    status = BY_PLURAL["apps", "v1", "deployments"].subresource("status")
    assert scale is not None
    assert status is not None
    assert scale.kind.api_version == "autoscaling/v1"
    assert str(status.kind) == "apps/v1, Kind=Deployment"


def test_storage_keys_match_kube_apiserver() -> None:
    assert BY_PLURAL["", "v1", "services"].key_prefix == "services/specs"
    assert BY_PLURAL["", "v1", "nodes"].key_prefix == "minions"
    assert BY_PLURAL["apps", "v1", "deployments"].key_prefix == "deployments"

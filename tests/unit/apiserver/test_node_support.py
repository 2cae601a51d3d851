"""What our nodes and controllers ignore gives a warning."""

from types import SimpleNamespace

from kvstore_kube.apiserver.registry.strategies import node_support, strategy_of
from kvstore_kube.kube_api.built_in import resource
from kvstore_kube.kube_api.service_types import SOURCE_RANGES


def test_annotated_source_ranges_warn_when_they_are_set_or_changed(monkeypatch):
    monkeypatch.setattr(node_support, "_node_networks", lambda _: {"any"})

    def warnings(ranges, former):
        new, old = (
            {"metadata": {"annotations": {SOURCE_RANGES: text}}} for text in (ranges, former)
        )
        call = SimpleNamespace(warnings=[])
        node_support.warn_of_ignored_fields(call, new, old)
        return call.warnings

    (warning,) = warnings("192.0.2.0/24", "")
    assert warning.startswith(f"metadata.annotations[{SOURCE_RANGES}]: every client is admitted")
    assert warnings("192.0.2.0/25", "192.0.2.0/24") == [warning]
    assert warnings("192.0.2.0/24", "192.0.2.0/24") == warnings("", "192.0.2.0/24") == []


async def test_a_storage_version_migration_warns_that_nothing_acts_on_it():
    call = SimpleNamespace(warnings=[])
    migrations = resource("storagemigration.k8s.io/v1", "storageversionmigrations")
    await strategy_of(migrations).prepare_create(call, {})
    assert "kubectl replace" in call.warnings[0]

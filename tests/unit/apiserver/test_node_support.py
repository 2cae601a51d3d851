"""The annotation for source ranges gives the same warning as the field."""

from types import SimpleNamespace

from kvstore_kube.apiserver.registry.strategies import node_support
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

"""Large custom objects are validated off the event loop."""

import threading
from typing import Any

import pytest

from kvstore_kube.apiserver.registry import rules
from kvstore_kube.kube_api.crd import CustomResource, custom_resources

WIDGETS: dict[str, Any] = {
    "metadata": {"name": "widgets.example.org"},
    "spec": {
        "group": "example.org",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "singular": "widget", "kind": "Widget"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {"text": {"type": "string", "pattern": "^a*$"}},
                    }
                },
            }
        ],
    },
}


@pytest.mark.parametrize(("length", "is_aside"), [(10, False), (100_000, True)])
async def test_a_large_object_is_validated_in_a_thread(
    monkeypatch: pytest.MonkeyPatch, length: int, *, is_aside: bool
) -> None:
    """A CRD's pattern may take seconds to match, which must not block other requests."""
    (widgets,) = custom_resources(WIDGETS)
    assert isinstance(widgets, CustomResource)
    threads = []
    real = rules.custom_errors
    monkeypatch.setattr(
        rules,
        "custom_errors",
        lambda *given, **named: threads.append(threading.current_thread()) or real(*given, **named),
    )
    widget = {"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": "w"}}
    fits = await rules.create_errors(widgets, widget | {"text": "a" * length})
    broken = await rules.update_errors(
        widgets, widget | {"text": "b" * length}, widget | {"text": ""}, subresource=""
    )
    assert [len(fits), len(broken)] == [0, 1]
    assert [thread is not threading.main_thread() for thread in threads] == [is_aside] * 2

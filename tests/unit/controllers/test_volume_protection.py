"""A VolumeAttributesClass outlives its deletion while a claim names it."""

import asyncio
from typing import Any

from kvstore.base.entropy import SystemEntropy
from kvstore_kube.controllers.storage.volume_protection import (
    CLASS_FINALIZER,
    AttributesClassProtectionController,
)
from kvstore_kube.informer.api import ref_to
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.resources import PERSISTENT_VOLUME_CLAIMS, VOLUME_ATTRIBUTES_CLASSES
from tests.support.controllers.fake_api import FakeApi, SettableClock


async def test_only_an_unused_class_is_released() -> None:
    api, entropy = FakeApi(SettableClock()), SystemEntropy()
    claim = {
        "metadata": {"name": "c", "namespace": "n"},
        "spec": {"volumeAttributesClassName": "a"},
    }
    api.put(PERSISTENT_VOLUME_CLAIMS, claim)
    for name in "ab":
        metadata = {"name": name, "finalizers": [CLASS_FINALIZER]}
        made = api.put(VOLUME_ATTRIBUTES_CLASSES, {"metadata": metadata})
        await api.delete(ref_to(VOLUME_ATTRIBUTES_CLASSES, made))
    recorder: Any = None  # unused
    environment = Environment(
        api=api,
        informers=SharedInformers(api, entropy),
        recorder=recorder,
        clock=api.clock,
        entropy=entropy,
    )
    running = asyncio.create_task(AttributesClassProtectionController(environment).run())
    for _ in range(100):  # the fake answers at once, so turns of the loop are enough
        await asyncio.sleep(0)
    running.cancel()
    await asyncio.wait([running])
    assert [obj["metadata"]["name"] for obj in api.objects(VOLUME_ATTRIBUTES_CLASSES)] == ["a"]

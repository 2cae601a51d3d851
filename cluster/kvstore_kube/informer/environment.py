"""The dependencies that every controller and the scheduler share."""

from dataclasses import dataclass

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore_kube.informer.api import Api
from kvstore_kube.informer.informers import Informers
from kvstore_kube.informer.recorder import EventSink


@dataclass(frozen=True, slots=True)
class Environment:
    """The API client, informers, event recorder, clock and RNG."""

    api: Api
    informers: Informers
    recorder: EventSink
    clock: Clock
    entropy: Entropy

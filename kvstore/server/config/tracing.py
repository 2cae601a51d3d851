"""The settings of distributed tracing."""

from dataclasses import dataclass
from importlib.util import find_spec
from typing import Self

from kvstore.server.config.parser import FlagValues

_MILLION = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class TracingSettings:
    """Where spans go, and which calls get them."""

    address: str
    service_name: str
    instance_id: str
    sampled_share: float
    """Of the calls that belong to no trace. All others follow their caller's decision."""

    @classmethod
    def of(cls, values: FlagValues) -> Self | None:
        """Read the `--distributed-tracing-*` flags; None if tracing is off, or cannot be on."""
        if not values.boolean("enable-distributed-tracing") or not _is_installed():
            return None
        per_million = values.integer("distributed-tracing-sampling-rate")
        return cls(
            **values.fields_of("tracing"),
            sampled_share=min(max(per_million, 0), _MILLION) / _MILLION,
        )


def warnings(values: FlagValues) -> list[str]:
    """A member starts without the extra, as it did when the flag had no effect."""
    if not values.boolean("enable-distributed-tracing") or _is_installed():
        return []
    return ["--enable-distributed-tracing has no effect: pip install 'kvstore-raft[tracing]'"]


def _is_installed() -> bool:
    try:
        return find_spec("opentelemetry.exporter.otlp.proto.grpc") is not None
    except ModuleNotFoundError:  # a parent package is missing
        return False

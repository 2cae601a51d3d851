"""Writes metric families in the Prometheus text format, as Go's client does.

prometheus_client's own writer differs from Go's (`1.0` for `1`), and validates every name again for
every sample, which costs more than the rest of a scrape.
"""

from collections.abc import Iterable
from functools import lru_cache

from prometheus_client.core import Metric
from prometheus_client.utils import floatToGoString

_LABEL_SETS_MAX = 1024
_PLAIN_MAX = 1_000_000
"""Go writes larger numbers with an exponent."""


def text_of(families: Iterable[Metric]) -> bytes:
    """Return the text of gauges, counters and histograms. An untyped family is a counter."""
    lines = []
    for family in families:
        name = f"{family.name}_total" if family.type == "counter" else family.name
        kind = "counter" if family.type == "unknown" else family.type
        lines.append(f"# HELP {name} {_escaped(family.documentation)}\n# TYPE {name} {kind}\n")
        lines += [
            f"{sample.name}{_labels(tuple(sample.labels.items()))} {_number(sample.value)}\n"
            for sample in family.samples
        ]
    return "".join(lines).encode()


@lru_cache(_LABEL_SETS_MAX)
def _labels(labels: tuple[tuple[str, str], ...]) -> str:
    texts = []
    for name, value in sorted(labels):
        text = value.removesuffix(".0") if name == "le" else _escaped(value).replace('"', r"\"")
        texts.append(f'{name}="{text}"')
    return f"{{{','.join(texts)}}}" if texts else ""


def _number(value: float) -> str:
    if -_PLAIN_MAX < value < _PLAIN_MAX and value == (whole := int(value)):
        return str(whole)
    text: str = floatToGoString(value)  # type: ignore[no-untyped-call]
    return text.removesuffix(".0")


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")

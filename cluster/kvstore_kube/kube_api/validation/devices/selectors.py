"""Checks the CEL expressions that select devices."""

from kvstore_kube.kube_api.validation.devices.parts import items
from kvstore_kube.kube_api.validation.fields import Field

_SELECTORS_MAX = 32
_EXPRESSION_BYTES_MAX = 10 << 10


def check_selectors(selectors: Field) -> None:
    """Check the selectors of a class or a request."""
    for selector in items(selectors, _SELECTORS_MAX):
        if selector["cel"].require_set():
            selector["cel"]["expression"].bytes_max(_EXPRESSION_BYTES_MAX)

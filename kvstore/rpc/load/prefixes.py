"""Weights by key, in bounded memory: light keys are merged into their parent prefixes.

Prefixes end with "/". So a hot key keeps its name, and a million cold ones add up to their folder.
"""

from typing import Final

KEY_BYTES_MAX: Final = 128
WEIGHTS_MAX: Final = 24
_KEPT: Final = 12
_SEGMENTS_MAX: Final = 8
_ROOTS: Final = (b"", b"/")

Weights = dict[bytes, float]
"""The weight of b"" is that of requests without keys, and of keys without a common prefix."""


def shortened(key: bytes) -> bytes:
    """Cut a key to the length and the depth that weights are kept for."""
    key = key[:KEY_BYTES_MAX]
    segments = key.split(b"/", _SEGMENTS_MAX)
    return key if len(segments) <= _SEGMENTS_MAX else key[: len(key) - len(segments[-1])]


def add_weight(weights: Weights, key: bytes, weight: float) -> None:
    """Add to the weight of a `shortened` key. The sum of all weights is preserved."""
    weights[key] = weights.get(key, 0.0) + weight
    if len(weights) <= WEIGHTS_MAX:
        return
    heaviest = set(sorted(weights, key=weights.__getitem__)[-_KEPT // 2 :])
    while len(weights) > _KEPT:
        light = [name for name in weights if name and name not in heaviest]
        # The deepest go first, so that siblings meet in their parent before it moves up.
        depth = max([_depth(name) for name in light])
        for name in light:
            if _depth(name) == depth:
                parent = _parent(name)
                weights[parent] = weights.get(parent, 0.0) + weights.pop(name)


def costliest(weights: Weights) -> tuple[bytes, float]:
    """Return the longest prefix with most of the weight of all keys, and the weight under it.

    If there is none, return the heaviest one at the top level.
    """
    sums: Weights = {}
    keyed = 0.0
    for key, weight in weights.items():
        keyed += weight if key else 0.0
        prefix = key
        while prefix not in _ROOTS:
            sums[prefix] = sums.get(prefix, 0.0) + weight
            prefix = _parent(prefix)
    if not sums:
        return b"", 0.0
    # A clear majority: of two equally busy folders, neither should pass for the culprit.
    dominant = [prefix for prefix, weight in sums.items() if weight > 0.6 * keyed]
    if dominant:
        chosen = max(dominant, key=len)
    else:
        chosen = max([name for name in sums if _parent(name) in _ROOTS], key=sums.__getitem__)
    return chosen, sums[chosen]


def _parent(key: bytes) -> bytes:
    return key[: key.rfind(b"/", 0, len(key) - 1) + 1]


def _depth(key: bytes) -> int:
    return key.count(b"/", 0, len(key) - 1)

"""etcd's feature gates: `--feature-gates=A=true,B=false`, and the legacy flags they replace."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from kvstore.base.go_values import boolean
from kvstore.server.config.parser import FlagValues


class Stage(Enum):
    """The maturity of a feature, as etcd's metrics label it."""

    ALPHA = "ALPHA"
    BETA = "BETA"


@dataclass(frozen=True, slots=True)
class Feature:
    stage: Stage
    older_flag: str = ""
    effect: str = ""
    """What the feature does in kvstore; empty if it has no effect."""

    @property
    def is_on_by_default(self) -> bool:
        return self.stage is Stage.BETA


_LEASES = "leases keep their remaining time, as they do without it"
FEATURES: Mapping[str, Feature] = {
    "CompactHashCheck": Feature(
        Stage.ALPHA, "experimental-compact-hash-check-enabled", "compare hashes after compactions"
    ),
    "InitialCorruptCheck": Feature(
        Stage.ALPHA, "experimental-initial-corrupt-check", "compare hashes with peers at startup"
    ),
    "LeaseCheckpoint": Feature(Stage.ALPHA, "experimental-enable-lease-checkpoint", _LEASES),
    "LeaseCheckpointPersist": Feature(
        Stage.ALPHA, "experimental-enable-lease-checkpoint-persist", _LEASES
    ),
    "FastLeaseKeepAlive": Feature(Stage.BETA),
    "PriorityRequest": Feature(Stage.ALPHA),
    "SetMemberLocalAddr": Feature(Stage.ALPHA),
    "StopGRPCServiceOnDefrag": Feature(Stage.ALPHA, "experimental-stop-grpc-service-on-defrag"),
    "TxnModeWriteWithSharedBuffer": Feature(
        Stage.BETA, "experimental-txn-mode-write-with-shared-buffer"
    ),
}
_GROUPS = {"AllAlpha": Stage.ALPHA, "AllBeta": Stage.BETA}
DEFAULTS: Mapping[str, bool] = {name: gate.is_on_by_default for name, gate in FEATURES.items()}


def features_of(values: FlagValues) -> tuple[Mapping[str, bool], list[str], list[str]]:
    """Return the state of each feature, the errors, and warnings about gates without effect."""
    given, problems = _given(values.text("feature-gates"))
    wanted = dict(DEFAULTS)
    for name, is_on in given.items():
        if name in _GROUPS:
            wanted |= {gate: is_on for gate, it in FEATURES.items() if it.stage is _GROUPS[name]}
    wanted |= {name: is_on for name, is_on in given.items() if name in FEATURES}
    for name, feature in FEATURES.items():
        if feature.older_flag and values.is_given(feature.older_flag):
            if name in given:
                problems.append(
                    f"cannot specify both flags: --{feature.older_flag}=(true|false) and "
                    f"--feature-gates={name}=(true|false) at the same time, "
                    "please just use --feature-gates"
                )
            wanted[name] = values.boolean(feature.older_flag)
    changed = [name for name, is_on in wanted.items() if is_on != DEFAULTS[name]]
    warnings = [
        f"feature {name}={str(wanted[name]).lower()} has no effect on this server"
        for name in changed
        if not FEATURES[name].effect
    ]
    return wanted, problems, warnings


def _given(text: str) -> tuple[dict[str, bool], list[str]]:
    gates: dict[str, bool] = {}
    problems = []
    for part in filter(None, map(str.strip, text.split(","))):
        name, separator, value = part.partition("=")
        try:
            is_on = boolean(value.strip())
        except ValueError:
            problems.append(
                f"missing bool value for {name}"
                if not separator
                else f"invalid value of {name}={value}: expected true or false"
            )
            continue
        if name not in FEATURES and name not in _GROUPS:
            problems.append(f"unrecognized feature gate: {name}")
        gates[name] = is_on
    return gates, problems

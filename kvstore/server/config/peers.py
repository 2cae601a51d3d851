"""`--peers`, and the flags that go with it."""

from kvstore.base.urls import url_texts
from kvstore.member.config import PeersConfig
from kvstore.server.config.parser import FlagValues

_DEPENDENT = ("voters", "replace-voter-after", "forget-after")
_EXCLUDED = (
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "discovery-endpoints",
    "discovery-srv",
)


def peers_config(values: FlagValues) -> PeersConfig | None:
    """Return the settings; None without `--peers`."""
    if not values.text("peers"):
        return None
    return PeersConfig(
        url=str(values.urls("initial-advertise-peer-urls")[0]),
        listed=tuple(sorted(set(url_texts(values.urls("peers"))))),
        **values.fields_of("peers"),
    )


def problems(values: FlagValues) -> list[str]:
    """Return what is wrong with these flags, or with others because of them."""
    config = peers_config(values)
    if config is None:
        return [f"--{name} needs --peers" for name in _DEPENDENT if values.is_given(name)]
    problems = [
        f"--peers cannot be used with --{name}" for name in _EXCLUDED if values.is_given(name)
    ]
    if len(values.urls("initial-advertise-peer-urls")) > 1:
        problems.append("--peers needs exactly one URL in --initial-advertise-peer-urls")
    if not values.boolean("auto-repair"):
        problems.append("--peers needs --auto-repair, by which a node joins")
    if config.voters < 1:
        problems.append("--voters must be at least 1")
    if min(config.replace_voter_after_s, config.forget_after_s) < 0:
        problems.append("--replace-voter-after and --forget-after must not be negative")
    return problems

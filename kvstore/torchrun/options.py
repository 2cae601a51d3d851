"""Parses `--rdzv-endpoint` and `--rdzv-conf`."""

from collections.abc import Mapping
from dataclasses import dataclass

from kvstore.client.settings import ClientArguments, Sources
from kvstore.torchrun import PREFIX_DEFAULT, TTL_S_DEFAULT

_READ_TIMEOUT_S_DEFAULT = 60
_FLAGS = {
    "ca_cert": "cacert",
    "ssl_cert": "cert",
    "ssl_cert_key": "key",
    "user": "user",
    "password": "password",
    "context": "context",
}
"""The kvstorectl flag of each option. The TLS options are named as in PyTorch's etcd backends."""
_OURS = (*_FLAGS, "protocol", "read_timeout", "key_prefix", "ttl")
_PYTORCHS = (
    "timeout",
    "join_timeout",
    "last_call_timeout",
    "close_timeout",
    "heartbeat_timeout",
    "keep_alive_interval",
    "keep_alive_max_attempt",
)


@dataclass(frozen=True, slots=True, repr=False)  # a repr would show the password
class Options:
    """How to reach the cluster, and where and for how long it keeps a job's keys."""

    client: ClientArguments
    prefix: str
    ttl_s: int


def parse(endpoints: str, conf: Mapping[str, object], environment: Mapping[str, str]) -> Options:
    """Parse the options. For connection settings that they omit, fall back as kvstorectl does.

    Raises:
        ValueError: an option is unknown or invalid.
        InvalidSettings: a file, context or variable is unusable.
    """
    if unknown := sorted(conf.keys() - {*_OURS, *_PYTORCHS}):
        known = ", ".join(sorted((*_OURS, *_PYTORCHS)))
        raise ValueError(f"--rdzv-conf: unknown option {unknown[0]}; the options are {known}")
    flags = {flag: str(conf[name]) for name, flag in _FLAGS.items() if name in conf}
    flags["command-timeout"] = f"{_seconds(conf, 'read_timeout', _READ_TIMEOUT_S_DEFAULT)}s"
    if endpoints:
        flags["endpoints"] = endpoints
    protocol = str(conf.get("protocol", "http")).lower()
    if protocol not in {"http", "https"}:
        raise ValueError(f"--rdzv-conf: protocol must be http or https, not {protocol!r}")
    if protocol == "https":
        flags["insecure-transport"] = "false"
    settings = Sources(flags, environment).settings()
    if settings.needs_password:
        raise ValueError(f'the user "{settings.user}" has no password: set ETCDCTL_PASSWORD')
    return Options(
        client=settings.client_arguments(),
        prefix=str(conf.get("key_prefix", PREFIX_DEFAULT)),
        ttl_s=_seconds(conf, "ttl", TTL_S_DEFAULT),
    )


def _seconds(conf: Mapping[str, object], name: str, default: int) -> int:
    text = str(conf.get(name, default))
    if not text.isdecimal() or not int(text):
        raise ValueError(f"--rdzv-conf: {name} must be a positive number of seconds, not {text!r}")
    return int(text)

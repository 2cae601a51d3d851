"""Resolves global flags, `ETCDCTL_*` variables and profiles into one `Settings` value."""

import contextlib
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.base import go_values
from kvstore.base.saved_text import text_of
from kvstore.ctl.failure import Exit, Stop

if TYPE_CHECKING:
    import ssl

PROFILE_VARIABLE = "KVSTORECTL_PROFILE"
PROFILE_DEFAULT = ".kvstore/local/profile.json"
"""Where `kvstore local up` writes its profile, relative to the working directory."""
FORMATS = ("simple", "json", "fields", "table", "protobuf")
STRINGS = {
    "endpoints": ("127.0.0.1:2379", "Endpoints to connect to, comma-separated"),
    "dial-timeout": ("2s", "Timeout for establishing a connection"),
    "command-timeout": ("5s", "Timeout for a request, including retries"),
    "keepalive-time": ("2s", "Idle time before a keepalive ping (at least 10s is used)"),
    "keepalive-timeout": ("6s", "Timeout for a keepalive ping"),
    "cacert": ("", "CA bundle that verifies the servers' certificates"),
    "cert": ("", "Client certificate for mTLS"),
    "key": ("", "Private key of --cert"),
    "user": ("", "NAME[:PASSWORD] to authenticate as; prompts if there is no password"),
    "password": ("", "Password, if --user does not include one"),
    "auth-jwt-token": ("", "JWT to use instead of --user and --password"),
    "discovery-srv": ("", "Discover the endpoints from this domain's SRV records"),
    "discovery-srv-name": ("", "Suffix of the SRV service name"),
    "max-request-bytes": ("0", "Ignored; accepted for compatibility with etcdctl"),
    "max-recv-bytes": ("0", "Ignored; accepted for compatibility with etcdctl"),
    "write-out": ("simple", f"Output format: {', '.join(FORMATS)}"),
}
BOOLEANS = {
    "hex": (False, "Print keys, values and IDs in hexadecimal"),
    "debug": (False, "Ignored; accepted for compatibility with etcdctl"),
    "insecure-transport": (True, "Connect without TLS, unless TLS files or https:// are given"),
    "insecure-discovery": (True, "Accept SRV records for endpoints without TLS"),
    "insecure-skip-tls-verify": (False, "Do not verify the servers' certificates (insecure)"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    endpoints: tuple[str, ...]
    dial_timeout_s: float
    command_timeout_s: float
    keepalive_time_s: float
    keepalive_timeout_s: float
    ca_file: str
    certificate_file: str
    key_file: str
    user: str
    password: str
    token: str = ""
    """Used instead of a user name and password."""
    write_out: str
    is_hex: bool
    is_secure: bool = False
    skips_verification: bool = False
    """Whether to skip the verification of server certificates."""

    @property
    def is_tls(self) -> bool:
        """Whether endpoints without a scheme are reached over TLS."""
        return bool(self.ca_file or self.certificate_file or self.key_file or self.is_secure)

    def tls_context(self) -> "ssl.SSLContext":
        """Return the TLS context for HTTPS requests to the members."""
        import ssl

        from kvstore.base.certificate_files import load_key_pair_files
        from kvstore.base.trust import client_context

        context = client_context(file=self.ca_file)
        if self.skips_verification:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self.certificate_file:
            load_key_pair_files(context, self.certificate_file, self.key_file)
        return context


def settings_from(
    flags: Mapping[str, str | bool], environment: Mapping[str, str] = os.environ
) -> Settings:
    """Resolve the settings. The precedence is: flag, environment variable, profile, default.

    A profile named by `KVSTORECTL_PROFILE` always applies. A profile in the working directory, or
    the current context, applies only if no flag or variable sets the endpoints.

    Raises:
        Stop: a value is invalid.
    """
    is_elsewhere = "endpoints" in flags or environment.get(_variable("endpoints"))
    is_named = environment.get(PROFILE_VARIABLE)
    profile = {} if is_elsewhere and not is_named else _profile(environment)

    def text(name: str) -> str:
        if name in flags:
            return str(flags[name])
        return environment.get(_variable(name)) or profile.get(name, STRINGS[name][0])

    def is_on(name: str) -> bool:
        if name in flags:
            return bool(flags[name])
        value = environment.get(_variable(name))
        return BOOLEANS[name][0] if value is None else boolean(value)

    def seconds(name: str) -> float:
        value = text(name)
        if not value.startswith(("+", "-")):
            with contextlib.suppress(ValueError):
                return go_values.duration_s(value)
        reason = f'time: invalid duration "{value}"'
        raise Stop(Exit.ERROR, f'invalid argument "{value}" for "--{name}" flag: {reason}')

    _refuse_empty(flags)
    endpoints = [name.strip() for name in text("endpoints").split(",")]
    if domain := text("discovery-srv"):
        endpoints = _found(domain, text("discovery-srv-name"), is_on("insecure-discovery"))
    user, separator, password = text("user").partition(":")
    if separator and text("password"):
        raise Stop(Exit.BAD_ARGS, "--user includes a password, and --password is given too")
    return Settings(
        endpoints=tuple(endpoints),
        dial_timeout_s=seconds("dial-timeout"),
        command_timeout_s=seconds("command-timeout"),
        keepalive_time_s=seconds("keepalive-time"),
        keepalive_timeout_s=seconds("keepalive-timeout"),
        ca_file=text("cacert"),
        certificate_file=text("cert"),
        key_file=text("key"),
        user=user,
        password=password or text("password"),
        token=text("auth-jwt-token"),
        write_out=text("write-out"),
        is_hex=is_on("hex"),
        is_secure=not is_on("insecure-transport"),
        skips_verification=is_on("insecure-skip-tls-verify"),
    )


def _refuse_empty(flags: Mapping[str, str | bool]) -> None:
    for name in ("cert", "key", "cacert"):
        if flags.get(name) == "":
            raise Stop(Exit.BAD_ARGS, f"empty string is passed to --{name} option")


def _found(domain: str, name: str, accepts_insecure: bool) -> list[str]:  # noqa: FBT001 - a flag
    """Discover endpoints from a domain's DNS SRV records."""
    from kvstore.server.config.discovery import DiscoveryRefused
    from kvstore.server.discovery.srv import urls_by_dns

    try:
        found = urls_by_dns("client", domain, name)
    except DiscoveryRefused as refusal:
        raise Stop(Exit.ERROR, str(refusal)) from refusal
    if secure := [url for url in found if accepts_insecure or url.startswith("https:")]:
        return secure
    raise Stop(Exit.ERROR, f"{domain} lists no TLS endpoints, and --insecure-discovery is off")


def _profile(environment: Mapping[str, str]) -> Mapping[str, str]:
    """Return the active profile; empty if there is none.

    In order of precedence: the file or context that `KVSTORECTL_PROFILE` names, the profile of a
    local cluster in the working directory, and the current context.
    """
    from kvstore.ctl.contexts import Contexts

    contexts = Contexts(environment)
    named = environment.get(PROFILE_VARIABLE)
    file = Path(named or PROFILE_DEFAULT)
    if not file.is_file():
        name = named or contexts.current
        if not name:
            return {}
        try:
            context = contexts.file(name)
        except (ValueError, RuntimeError):  # not a context name, or no home directory
            context = file
        if context.is_file() or not named:
            file = context
    try:
        profile = json.loads(text_of(file.read_bytes()))
        return {name: str(profile[name]) for name in profile if name in STRINGS}
    except (OSError, ValueError, TypeError) as error:
        raise Stop(Exit.ERROR, f"the profile {file} cannot be read: {error}") from error


def boolean(text: str) -> bool:
    """Parse a Boolean as Go's `strconv.ParseBool` does.

    Raises:
        Stop: `text` is not a Boolean.
    """
    try:
        return go_values.boolean(text)
    except ValueError:
        raise Stop(Exit.ERROR, f'strconv.ParseBool: parsing "{text}": invalid syntax') from None


def _variable(name: str) -> str:
    return "ETCDCTL_" + name.upper().replace("-", "_")

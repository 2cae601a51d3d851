"""Global flags and `ETCDCTL_*` variables, as one value."""

import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.base.saved_text import text_of
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.go_text import duration_s

if TYPE_CHECKING:
    import ssl

PROFILE_VARIABLE = "KVSTORECTL_PROFILE"
PROFILE_DEFAULT = ".kvstore/local/profile.json"
"""Where `kvstore local up` writes the profile, below the folder in which it was called."""
FORMATS = ("simple", "json", "fields", "table", "protobuf")
STRINGS = {
    "endpoints": ("127.0.0.1:2379", "gRPC endpoints"),
    "dial-timeout": ("2s", "dial timeout for client connections"),
    "command-timeout": ("5s", "timeout for short running command (excluding dial timeout)"),
    "keepalive-time": ("2s", "keepalive time for client connections"),
    "keepalive-timeout": ("6s", "keepalive timeout for client connections"),
    "cacert": ("", "verify certificates of TLS-enabled secure servers using this CA bundle"),
    "cert": ("", "identify secure client using this TLS certificate file"),
    "key": ("", "identify secure client using this TLS key file"),
    "user": ("", "username[:password] for authentication (prompt if password is not supplied)"),
    "password": ("", "password for authentication (then --user has none)"),
    "auth-jwt-token": ("", "a token in place of --user and --password"),
    "discovery-srv": ("", "domain with SRV records of the members"),
    "discovery-srv-name": ("", "service name in those records"),
    "max-request-bytes": ("0", "accepted: this client has no limit of its own"),
    "max-recv-bytes": ("0", "accepted: this client has no limit of its own"),
    "write-out": ("simple", f"set the output format ({', '.join(FORMATS)})"),
}
BOOLEANS = {
    "hex": (False, "print byte strings as hex encoded strings"),
    "debug": (False, "enable client-side debug logging"),
    "insecure-transport": (True, "disable transport security for client connections"),
    "insecure-discovery": (True, "accept insecure SRV records"),
    "insecure-skip-tls-verify": (False, "skip server certificate verification"),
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
    """Replaces a name and a password."""
    write_out: str
    is_hex: bool
    is_secure: bool = False
    skips_verification: bool = False
    """Whether servers' certificates are not verified."""

    @property
    def is_tls(self) -> bool:
        """Whether endpoints without a scheme are reached over TLS."""
        return bool(self.ca_file or self.certificate_file or self.key_file or self.is_secure)

    def tls_context(self) -> "ssl.SSLContext":
        """Return the context for HTTPS."""
        import ssl

        from kvstore.base.certificate_files import identify_by_files
        from kvstore.base.trust import client_context

        context = client_context(file=self.ca_file)
        if self.skips_verification:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self.certificate_file:
            identify_by_files(context, self.certificate_file, self.key_file)
        return context


def settings_from(
    flags: Mapping[str, str | bool], environment: Mapping[str, str] = os.environ
) -> Settings:
    """Return the settings. A flag counts before its variable, then the profile, then the default.

    A profile named by `KVSTORECTL_PROFILE` sets everything that flags and variables leave open. One
    found in the working folder, or the context in use, counts only if neither names endpoints.

    Raises:
        Stop: a value makes no sense.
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
        try:
            return duration_s(text(name))
        except ValueError as error:
            problem = f'invalid argument "{text(name)}" for "--{name}" flag: {error}'
            raise Stop(Exit.ERROR, problem) from error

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
    """Return the endpoints that a domain's SRV records name."""
    from kvstore.server.config.discovery import DiscoveryRefused
    from kvstore.server.discovery.srv import urls_by_dns

    try:
        found = urls_by_dns("client", domain, name)
    except DiscoveryRefused as refusal:
        raise Stop(Exit.ERROR, str(refusal)) from refusal
    if secure := [url for url in found if accepts_insecure or url.startswith("https:")]:
        return secure
    raise Stop(Exit.ERROR, f"{domain} names no members with TLS, and --insecure-discovery is off")


def _profile(environment: Mapping[str, str]) -> Mapping[str, str]:
    """Return the profile in force; empty if there is none.

    It is the one that the variable names, by its file or as a context, or that a local cluster
    wrote in this folder, or the context in use.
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
        except (ValueError, RuntimeError):  # a path, then; or this user has no home
            context = file
        if context.is_file() or not named:
            file = context
    try:
        profile = json.loads(text_of(file.read_bytes()))
        return {name: str(profile[name]) for name in profile if name in STRINGS}
    except (OSError, ValueError, TypeError) as error:
        raise Stop(Exit.ERROR, f"the profile {file} cannot be read: {error}") from error


def boolean(text: str) -> bool:
    """Return what Go's `strconv.ParseBool` does.

    Raises:
        Stop: it is neither true nor false.
    """
    if text in {"1", "t", "T", "TRUE", "true", "True"}:
        return True
    if text in {"0", "f", "F", "FALSE", "false", "False"}:
        return False
    raise Stop(Exit.ERROR, f'strconv.ParseBool: parsing "{text}": invalid syntax')


def _variable(name: str) -> str:
    return "ETCDCTL_" + name.upper().replace("-", "_")

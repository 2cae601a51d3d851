"""Resolves flags, `ETCDCTL_*` variables, profiles and contexts into one `Settings` value.

`from_env` and kvstorectl both use this module, so they always choose the same cluster.
"""

import contextlib
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from kvstore.base import go_values
from kvstore.base.client_flags import BOOLEANS, CONTEXT_VARIABLE, PROFILE_VARIABLE, STRINGS
from kvstore.client.contexts import Contexts
from kvstore.client.endpoints import Timing, Tls
from kvstore.client.profiles import InvalidSettings, read_profile

if TYPE_CHECKING:
    import ssl

PROFILE_DEFAULT = ".kvstore/local/profile.json"
"""Where `kvstore local up` writes its profile, relative to the working directory."""
ADDRESSES = ("endpoints", "discovery-srv")
"""The settings that choose the cluster."""
_KEEPALIVE_TIME_S_MIN = 10.0
"""The minimum that grpc-go enforces for etcdctl."""


class ClientArguments(TypedDict):
    """The constructor arguments of `Client` and `AsyncClient`."""

    endpoints: Sequence[str]
    tls: Tls | None
    user: str | None
    password: str
    token: str | None
    timing: Timing


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)  # a repr would show the password
class Settings:
    """The value of every global flag."""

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

    @property
    def needs_password(self) -> bool:
        """Whether there is a user, but nothing to authenticate with."""
        return bool(self.user) and not (self.password or self.token)

    def tls(self) -> Tls | None:
        """Load the TLS settings of a client; None if the defaults apply.

        Raises:
            InvalidSettings: a file is unreadable or invalid.
        """
        has_tls_url = any(name.startswith(("https:", "unixs:")) for name in self.endpoints)
        if not (self.is_tls or (self.skips_verification and has_tls_url)):
            return None
        return load_tls(
            ca=self.ca_file,
            certificate=self.certificate_file,
            key=self.key_file,
            verifies=not self.skips_verification,
        )

    def tls_context(self) -> "ssl.SSLContext":
        """Return the TLS context for HTTPS requests to the members."""
        import ssl  # noqa: PLC0415  # slow to load

        from kvstore.base.certificate_files import load_key_pair_files  # noqa: PLC0415
        from kvstore.base.trust import client_context  # noqa: PLC0415

        context = client_context(file=self.ca_file)
        if self.skips_verification:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self.certificate_file:
            load_key_pair_files(context, self.certificate_file, self.key_file)
        return context

    def client_arguments(self, *endpoints: str) -> ClientArguments:
        """Return the arguments for a client of `endpoints` (default: all).

        Raises:
            InvalidSettings: a TLS file is unreadable or invalid.
        """
        return {
            "endpoints": endpoints or self.endpoints,
            "tls": self.tls(),
            "user": None if self.token else self.user or None,
            "password": self.password,
            "token": self.token or None,
            "timing": Timing(
                timeout_s=self.command_timeout_s,
                # A dial timeout of 0 falls back to the command timeout.
                connect_timeout_s=self.dial_timeout_s or self.command_timeout_s,
                keepalive_time_s=max(self.keepalive_time_s, _KEEPALIVE_TIME_S_MIN),
                keepalive_timeout_s=self.keepalive_timeout_s,
            ),
        }


class Profile(NamedTuple):
    """The profile that applies. Its `origin` says which one it is, and why it applies."""

    origin: str
    values: Mapping[str, str]
    context: str = ""
    """Its name, if it is a context."""
    is_implicit: bool = False
    """Whether it applies although no flag or variable names it."""


class Found(NamedTuple):
    """The value of a setting, and where it comes from."""

    text: str
    origin: str
    is_from_profile: bool = False


class Sources:
    """The flags, variables and profile of one command or client, in order of precedence.

    A setting comes from the first that has it: a flag, the context that the flag `context` names,
    an `ETCDCTL_*` variable, any other profile, the default.

    Raises:
        InvalidSettings: the profile is missing or invalid.
    """

    def __init__(
        self, flags: Mapping[str, str | bool], environment: Mapping[str, str] = os.environ
    ) -> None:
        for name in ("cert", "key", "cacert", "context"):
            if flags.get(name) == "":
                message = f"empty string is passed to --{name} option"
                raise InvalidSettings(message, is_bad_argument=True)
        self._contexts = Contexts(environment)
        self.profile = _named_profile(flags, environment, self._contexts)
        has_endpoints = "endpoints" in flags or environment.get(_variable("endpoints"))
        if self.profile is None and not has_endpoints:
            self.profile = _default_profile(self._contexts)
        given = {
            name: Found(str(value).lower() if name in BOOLEANS else str(value), f"--{name}")
            for name, value in flags.items()
        }
        variables = {
            name: Found(value, _variable(name))
            for name in (*STRINGS, *BOOLEANS)
            if (value := environment.get(_variable(name)))
        }
        saved: dict[str, Found] = {}
        if self.profile is not None:
            origin = self.profile.origin
            saved = {
                name: Found(value, origin, is_from_profile=True)
                for name, value in self.profile.values.items()
            }
        # Endpoints and discovery are alternatives, so a profile replaces both, or neither.
        if "context" in flags:
            self._found = _over(given, _over(saved, variables))
        else:
            self._found = _over(variables | given, saved)

    def find(self, name: str) -> Found:
        """Return a setting by the name of its flag."""
        default = STRINGS[name][0] if name in STRINGS else str(BOOLEANS[name][0]).lower()
        return self._found.get(name) or Found(default, "the default")

    @property
    def address(self) -> Found:
        """The setting that chooses the cluster: the domain to discover, or the endpoints."""
        domain = self.find("discovery-srv")
        return domain if domain.text else self.find("endpoints")

    def conflict(self) -> str:
        """Describe the choice if the cluster depends on the working directory; else return "".

        A local cluster takes precedence over the current context in its own directory, but not
        below it.
        """
        current = self._contexts.current
        if self.profile is None or not self.profile.is_implicit or not current:
            return ""
        here = Path.cwd()
        files = (folder / PROFILE_DEFAULT for folder in (here, *here.parents))
        local = next((file for file in files if os.path.isfile(file)), None)  # noqa: PTH113  # never raises
        if local is None:
            return ""
        with contextlib.suppress(InvalidSettings):  # then they are not known to be one cluster
            if read_profile(local) == self._contexts.read(current):
                return ""
        if self.profile.context:
            return f'using the context "{current}", not the local cluster of {local.parents[2]}'
        return f'using the local cluster of this directory, not the current context "{current}"'

    def settings(self) -> Settings:
        """Parse the settings. With `discovery-srv`, this blocks on DNS queries.

        Raises:
            InvalidSettings: a value is invalid, or DNS lists no endpoints.
        """
        user, separator, password = self._text("user").partition(":")
        if separator and self._text("password"):
            first, second = self.find("user").origin, self.find("password").origin
            message = f"{first} includes a password, and {second} is given too"
            if self.find("user").is_from_profile or self.find("password").is_from_profile:
                message = f"the user includes a password ({first}), and another is set ({second})"
            raise InvalidSettings(message, is_bad_argument=True)
        return Settings(
            endpoints=tuple(self._endpoints()),
            dial_timeout_s=self._seconds("dial-timeout"),
            command_timeout_s=self._seconds("command-timeout"),
            keepalive_time_s=self._seconds("keepalive-time"),
            keepalive_timeout_s=self._seconds("keepalive-timeout"),
            ca_file=self._text("cacert"),
            certificate_file=self._text("cert"),
            key_file=self._text("key"),
            user=user,
            password=password or self._text("password"),
            token=self._text("auth-jwt-token"),
            write_out=self._text("write-out"),
            is_hex=self._is_on("hex"),
            is_secure=not self._is_on("insecure-transport"),
            skips_verification=self._is_on("insecure-skip-tls-verify"),
        )

    def _text(self, name: str) -> str:
        return self.find(name).text

    def _is_on(self, name: str) -> bool:
        text = self._text(name)
        try:
            return go_values.boolean(text)
        except ValueError:
            reason = f'strconv.ParseBool: parsing "{text}": invalid syntax'
            raise self._invalid(name, reason) from None

    def _seconds(self, name: str) -> float:
        text = self._text(name)
        if not text.startswith(("+", "-")):
            with contextlib.suppress(ValueError):
                return go_values.duration_s(text)
        raise self._invalid(name, f'time: invalid duration "{text}"')

    def _invalid(self, name: str, reason: str) -> InvalidSettings:
        text, origin, _ = self.find(name)
        message = f'invalid argument "{text}" for "--{name}" flag: {reason}'
        return InvalidSettings(message if origin == f"--{name}" else f"{message} (from {origin})")

    def _endpoints(self) -> list[str]:
        domain = self._text("discovery-srv")
        if not domain:
            return [name.strip() for name in self._text("endpoints").split(",")]
        from kvstore.base.srv_records import DiscoveryFailed, urls_by_dns  # noqa: PLC0415  # rare

        try:
            urls = urls_by_dns("client", domain, self._text("discovery-srv-name"))
        except DiscoveryFailed as failure:
            raise InvalidSettings(str(failure)) from failure
        accepts_insecure = self._is_on("insecure-discovery")
        if accepted := [url for url in urls if accepts_insecure or url.startswith("https:")]:
            return accepted
        raise InvalidSettings(f"{domain} lists no TLS endpoints, and --insecure-discovery is off")


def _over(upper: dict[str, Found], lower: dict[str, Found]) -> dict[str, Found]:
    if any(name in upper and upper[name].text for name in ADDRESSES):
        lower = {name: setting for name, setting in lower.items() if name not in ADDRESSES}
    return lower | upper


def _named_profile(
    flags: Mapping[str, str | bool], environment: Mapping[str, str], contexts: Contexts
) -> Profile | None:
    """Return the profile that a flag or variable names, if any."""
    if name := str(flags.get("context", "")):
        return Profile(f'context "{name}"', contexts.read(name), name)
    if name := environment.get(CONTEXT_VARIABLE, ""):
        return Profile(f'context "{name}", named by {CONTEXT_VARIABLE}', contexts.read(name), name)
    if name := environment.get(PROFILE_VARIABLE, ""):
        if not Path(name).is_file() and name in contexts.names():
            origin = f'context "{name}", named by {PROFILE_VARIABLE}'
            return Profile(origin, contexts.read(name), name)
        return Profile(f"{name}, named by {PROFILE_VARIABLE}", read_profile(Path(name)))
    return None


def _default_profile(contexts: Contexts) -> Profile | None:
    """Return the local cluster of the working directory, or else the current context."""
    if Path(PROFILE_DEFAULT).is_file():
        values = read_profile(Path(PROFILE_DEFAULT))
        return Profile("the local cluster of this directory", values, is_implicit=True)
    if name := contexts.current:
        origin = f'the current context "{name}"'
        return Profile(origin, contexts.read(name), name, is_implicit=True)
    return None


def _variable(name: str) -> str:
    return "ETCDCTL_" + name.upper().replace("-", "_")


def arguments_from_env(context: str | None, environment: Mapping[str, str]) -> ClientArguments:
    """Return the client arguments that `kvstorectl --context CONTEXT` would use.

    Raises:
        InvalidSettings: a setting is invalid, or there is a user without a password.
    """
    sources = Sources({} if context is None else {"context": context}, environment)
    settings = sources.settings()
    if settings.needs_password:
        raise InvalidSettings(
            f'the user "{settings.user}" (from {sources.find("user").origin}) has no password: '
            f"set {_variable('password')}, or save the password in the profile"
        )
    return settings.client_arguments()


def load_tls(*, ca: str, certificate: str, key: str, verifies: bool = True) -> Tls:
    """Load and validate the TLS files. An empty name stands for no file.

    Raises:
        InvalidSettings: a file is unreadable or invalid.
    """
    files = [file for file in (ca, certificate, key) if file]
    try:
        tls = Tls.from_files(ca=ca, certificate=certificate, key=key, verifies=verifies)
        if files:
            from kvstore.client.tls_context import tls_context  # noqa: PLC0415  # slow to load

            tls_context(tls)
    except OSError as problem:
        message = f"{problem.filename}: {problem.strerror}"
        if problem.filename is None:
            message = f"{', '.join(files)}: not valid PEM, or the certificate and key do not match"
        raise InvalidSettings(message, is_bad_argument=True) from problem
    except ValueError as problem:
        raise InvalidSettings(f"{certificate or key}: {problem}", is_bad_argument=True) from problem
    return tls

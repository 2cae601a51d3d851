"""A running command's settings, its client, and its output."""

import contextlib
import json
import re
import signal
import sys
import warnings
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, TypeVar

import click
from google.protobuf.message import Message

from kvstore.base.client_flags import FORMATS
from kvstore.base.errors import AuthenticationFailed, Code, RpcError, Unavailable
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.settings import aborting_on_invalid_settings

if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvstore.client import Client
    from kvstore.client.calls import Call
    from kvstore.client.settings import ClientArguments, Settings
    from kvstore.client.sync_connection import Connection
    from kvstore.ctl.reporting_client import ReportingClient

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")

_METRIC = re.compile(r"^([a-z_]+) ([0-9.e+]+)$", re.MULTILINE)
"""Matches a metric without labels."""

FOREVER_S = 10 * 365 * 86400.0
"""An effectively infinite timeout, for commands such as watch that wait out an outage."""


def metrics_of(
    settings: "Settings", endpoint: str, timeout_s: float | None = None
) -> dict[str, float]:
    """Scrape a member's unlabeled metrics, by name.

    Raises:
        OSError: the endpoint is unreachable or does not serve metrics.
    """
    from kvstore.base import member_http  # slow to load

    scheme = "https" if settings.is_tls else "http"
    url = endpoint if "://" in endpoint else f"{scheme}://{endpoint}"
    context = settings.tls_context() if url.startswith("https") else None
    text = member_http.get(f"{url}/metrics", timeout_s=timeout_s, context=context).text
    return {name: float(value) for name, value in _METRIC.findall(text)}


class Session:
    """Connects and prints on behalf of one command, according to its settings."""

    def __init__(self, settings: "Settings") -> None:
        if settings.write_out not in FORMATS:
            raise Stop(Exit.BAD_FEATURE, "unsupported output format")
        self.settings = settings

    @contextlib.contextmanager
    def client(self, *endpoints: str) -> "Iterator[Client]":
        """Yield a client for `endpoints` (default: all). Its errors abort the command."""
        from kvstore.client import Client

        given = self.client_arguments(*endpoints)
        with Client(**given, use_grpcio=False) as client, _aborting_on_error():
            yield client

    @contextlib.contextmanager
    def admin(self, *endpoints: str) -> "Iterator[ReportingClient]":
        """Like `client`, but the client has no recipes, and keeps its last response for `show`."""
        from kvstore.ctl.reporting_client import ReportingClient

        given = self.client_arguments(*endpoints)
        with ReportingClient(**given, use_grpcio=False) as client, _aborting_on_error():
            yield client

    @contextlib.contextmanager
    def waiting_client(self) -> "Iterator[Client]":
        """Yield a client that waits for servers indefinitely, for commands such as watch.

        If no server responds at first, print the reason, since the address may be wrong.
        """
        with self.client() as client:
            try:
                client.status()
            except AuthenticationFailed:
                raise
            except Unavailable as error:
                from kvstore.client.errors import server_is_distrusted
                from kvstore.ctl.hints import hint_for

                if server_is_distrusted(error.message):
                    raise
                click.echo(f"Waiting for a server: {hint_for(error.message)}", err=True)
            except RpcError:
                pass  # any response shows that a server is reachable
            yield client.within(FOREVER_S)

    def client_arguments(self, *endpoints: str) -> "ClientArguments":
        """Return the arguments for a client of `endpoints` (default: all)."""
        if self.settings.needs_password:
            self.settings = replace(self.settings, password=prompted("Password: "))
        checked(endpoints or self.settings.endpoints)
        with aborting_on_invalid_settings():
            return self.settings.client_arguments(*endpoints)

    def exchange(self, call: "Call[Reply, Result]", *endpoints: str) -> Reply:
        """Send one call and return its response, without the time that importing a client takes."""
        with contextlib.closing(self.connection(*endpoints)) as connection:
            return self.exchange_over(connection, call)

    def connection(self, *endpoints: str) -> "Connection":
        """Return a connection to `endpoints` (default: all), which the caller closes."""
        from kvstore.base.clock import SystemClock
        from kvstore.client.sync_connection import Connection

        given = self.client_arguments(*endpoints)
        user = given["user"]
        return Connection(
            given["endpoints"],
            tls=given["tls"],
            credentials=given["token"] if user is None else (user, given["password"]),
            timing=given["timing"],
            clock=SystemClock(),
        )

    def exchange_over(self, connection: "Connection", call: "Call[Reply, Result]") -> Reply:
        """Send one call over `connection`. An error aborts the command."""
        with _aborting_on_error():
            return connection.exchange(call, self.settings.command_timeout_s)

    def show_lines(self, message: Message, simple: Iterable[str]) -> None:
        """Print a response in the `--write-out` format, given its lines in the `simple` format."""
        if self.settings.write_out != "simple":
            self.show(message)
            return
        for line in simple:
            write(line)

    def show(self, message: Message, *, values_only: bool = False) -> None:
        """Print a response in the `--write-out` format."""
        is_hex = self.settings.is_hex
        match self.settings.write_out:
            case "simple":
                from kvstore.ctl.output.simple_format import simple_lines

                for line in simple_lines(message, is_hex=is_hex, values_only=values_only):
                    write(line)
            case "json":
                from kvstore.ctl.output.json_format import json_text

                write(json_text(message, is_hex=is_hex))
            case "fields":
                from kvstore.ctl.output.fields_format import fields_lines

                for text in fields_lines(message, is_hex=is_hex):
                    write(text)
            case "protobuf":
                sys.stdout.buffer.write(message.SerializeToString())
            case _:
                raise Stop(Exit.BAD_FEATURE, "table not supported as output format")
        sys.stdout.flush()


@contextlib.contextmanager
def _aborting_on_error() -> Iterator[None]:
    try:
        yield
    except RpcError as error:
        _show_reason(error)
        # etcdctl reports a failed login as a connection error.
        is_login = error.message == AuthenticationFailed.message
        code = Exit.BAD_CONNECTION if is_login else Exit.ERROR
        raise Stop(code, text_of(error), why=error.message) from error


def checked(endpoints: "Sequence[str]") -> "Sequence[str]":
    """Validate and return the endpoints. A malformed one aborts the command."""
    from kvstore.client.endpoints import Endpoint

    try:
        for name in endpoints:
            Endpoint.parse(name, tls=False)
    except ValueError as error:
        raise Stop(Exit.BAD_CONNECTION, f"{error}; it should be HOST:PORT") from error
    return endpoints


def _show_reason(error: RpcError) -> None:
    """Log the cause of a connection failure to stderr as JSON, where etcdctl's scripts expect it.

    At a terminal, the hint shows the cause instead.
    """
    from kvstore.client.errors import LAST_ERROR

    _, separator, reason = error.message.partition(LAST_ERROR)
    if separator and not sys.stderr.isatty():
        sys.stderr.write(json.dumps({"level": "warn", "msg": "cannot connect", "error": reason}))
        sys.stderr.write("\n")


def prompted(question: str) -> str:
    """Prompt for a password, restoring the terminal's echo on an interrupt.

    Raises:
        Stop: the input is at EOF.
    """
    import getpass

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("error", getpass.GetPassWarning)
            return getpass.getpass(question)
    except getpass.GetPassWarning:  # no terminal: read it from stdin
        if line := sys.stdin.readline():
            return line.rstrip("\n")
        raise Stop(Exit.BAD_ARGS, "failed to ask password: EOF") from None
    except EOFError:
        raise Stop(Exit.BAD_ARGS, "failed to ask password: EOF") from None
    finally:
        signal.signal(signal.SIGINT, before)


def text_of(error: RpcError) -> str:
    """Return etcdctl's message for an error: the server's, or Go's deadline error."""
    from kvstore.client.errors import was_never_sent

    if error.code is Code.DEADLINE_EXCEEDED or was_never_sent(error.code, error.message):
        return "context deadline exceeded"
    return error.message


def write(line: str | bytes) -> None:
    """Print a line to stdout, passing bytes through unchanged."""
    data = line.encode(errors="surrogateescape") if isinstance(line, str) else line
    sys.stdout.buffer.write(data + b"\n")

"""Helpers for commands that call the Auth service and print its response."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

import click
from google.protobuf.message import Message

from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.session import Session, write
from kvstore.wire.pb import rpc_pb2

_Reply = TypeVar("_Reply", bound=Message)
_WITHOUT_FIELDS = (
    rpc_pb2.AuthUserGetResponse,
    rpc_pb2.AuthUserListResponse,
    rpc_pb2.AuthStatusResponse,
)


@dataclass(frozen=True, slots=True)
class OneRpc(Generic[_Reply]):
    """A command that takes a fixed number of arguments and makes one Auth RPC."""

    name: str
    help: str
    arguments: str
    """The argument names for the usage line."""
    example: str
    words: int
    error_message: str
    """The error for a wrong number of arguments."""
    rpc: str
    request: Callable[[Sequence[str]], Message]
    reply: type[_Reply]
    lines: Callable[[Sequence[str], _Reply], Sequence[str]]
    """Formats the response for `-w simple`, given the arguments."""

    def add_to(self, group: click.Group) -> None:
        """Register the command in `group`."""

        def run(words: tuple[str, ...]) -> None:
            require_arguments(words, self.words, self.error_message)
            session = get_session(click.get_current_context())
            reply = call_auth(session, self.rpc, self.request(words), self.reply)
            show(session, reply, lambda: self.lines(words, reply))

        argument = click.Argument(["words"], nargs=-1, metavar=self.arguments)
        group.add_command(
            GoCommand(
                self.name, callback=run, params=[argument], help=self.help, epilog=self.example
            )
        )


def call_auth(session: Session, name: str, request: Message, reply: type[_Reply]) -> _Reply:
    """Call one method of the Auth service and return its response."""
    from kvstore.client.calls import Call, Effect

    call = Call(f"/etcdserverpb.Auth/{name}", request, reply, lambda found: found, Effect.ONCE)
    return session.exchange(call)


def show(session: Session, reply: Message, lines: Callable[[], Sequence[str]]) -> None:
    """Print a response. `lines` produces its `simple` format."""
    if session.settings.write_out == "simple":
        for line in lines():
            write(line)
    elif session.settings.write_out == "fields" and isinstance(reply, _WITHOUT_FIELDS):
        raise Stop(Exit.BAD_FEATURE, "fields not supported as output format")
    else:
        session.show(reply)


def require_arguments(words: Sequence[str], count: int, error_message: str) -> None:
    """Fail with `error_message` unless there are exactly `count` arguments."""
    if len(words) != count:
        raise Stop(Exit.BAD_ARGS, error_message)

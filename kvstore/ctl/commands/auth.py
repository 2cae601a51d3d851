"""Commands that make one call of the Auth service and print its answer."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

import click
from google.protobuf.message import Message

from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, session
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
    """A command with a fixed number of arguments, and the call that it makes."""

    name: str
    help: str
    arguments: str
    """Their names, for the help."""
    example: str
    words: int
    complaint: str
    """The error for a wrong number of arguments."""
    rpc: str
    request: Callable[[Sequence[str]], Message]
    reply: type[_Reply]
    lines: Callable[[Sequence[str], _Reply], Sequence[str]]
    """Returns the lines of the simple format."""

    def add_to(self, group: click.Group) -> None:
        """Make it a command of `group`."""

        def run(words: tuple[str, ...]) -> None:
            exactly(words, self.words, self.complaint)
            running = session(click.get_current_context())
            reply = asked(running, self.rpc, self.request(words), self.reply)
            show(running, reply, lambda: self.lines(words, reply))

        argument = click.Argument(["words"], nargs=-1, metavar=self.arguments)
        group.add_command(
            GoCommand(
                self.name, callback=run, params=[argument], help=self.help, epilog=self.example
            )
        )


def asked(running: Session, name: str, request: Message, reply: type[_Reply]) -> _Reply:
    """Return the answer of one method of the Auth service."""
    from kvstore.client.calls import Call, Effect

    call = Call(f"/etcdserverpb.Auth/{name}", request, reply, lambda found: found, Effect.ONCE)
    return running.exchange(call)


def show(running: Session, reply: Message, lines: Callable[[], Sequence[str]]) -> None:
    """Print a reply. `lines` are its simple format."""
    if running.settings.write_out == "simple":
        for line in lines():
            write(line)
    elif running.settings.write_out == "fields" and isinstance(reply, _WITHOUT_FIELDS):
        raise Stop(Exit.BAD_FEATURE, "fields not supported as output format")
    else:
        running.show(reply)


def exactly(words: Sequence[str], count: int, complaint: str) -> None:
    """Refuse another number of arguments."""
    if len(words) != count:
        raise Stop(Exit.BAD_ARGS, complaint)

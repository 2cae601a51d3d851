"""`Node` and `AsyncNode`: a member that runs while the application does, and a client for it."""

import threading
import weakref
from collections.abc import Sequence
from typing import TYPE_CHECKING, Generic, Self, TypedDict, TypeVar

from kvstore.base.platforms import require_unix
from kvstore.embed import runtime_directory as files
from kvstore.embed.attachment import Attachment
from kvstore.embed.errors import NodeClosed, StartFailed
from kvstore.embed.options import Certificates, Options, StrPath, checked_seconds

if TYPE_CHECKING:
    from kvstore.client import AsyncClient, Client, Timing  # noqa: F401  # a base class's argument

AnyClient = TypeVar("AnyClient")


class _ClientOptions(TypedDict):
    user: str | None
    password: str
    timing: "Timing | None"


class _BaseNode(Generic[AnyClient]):
    """The arguments and properties that both kinds of node have."""

    def __init__(  # noqa: PLR0913  # keyword-only options
        self,
        directory: StrPath,
        *,
        address: str | None = None,
        peers: str | Sequence[str] = (),
        secret: str | Sequence[str] | None = None,
        tls: Certificates | None = None,
        name: str | None = None,
        voters: int = 3,
        replace_voter_after: float | None = 30.0,
        forget_after: float | None = None,
        listen_address: str | None = None,
        client_address: str | None = None,
        flags: Sequence[str] = (),
        defer_options: bool = False,
        wait: bool = True,
        timeout: float | None = 60.0,
        user: str | None = None,
        password: str = "",
        timing: "Timing | None" = None,
    ) -> None:
        require_unix("an embedded node", StartFailed)
        self._options = Options.of(
            directory,
            address=address,
            peers=peers,
            secret=secret,
            tls=tls,
            name=name,
            voters=voters,
            replace_voter_after=replace_voter_after,
            forget_after=forget_after,
            listen_address=listen_address,
            client_address=client_address,
            flags=flags,
        )
        self._timeout_s = checked_seconds(timeout, "timeout")
        self._client_options = _ClientOptions(user=user, password=password, timing=timing)
        self._defers_options, self._needs_quorum = defer_options, wait
        self._attachment = self._new_attachment()
        self._client: AnyClient | None = None
        self._constructed()

    def _constructed(self) -> None:
        """Finish the constructor, so that a subclass need not repeat its arguments."""

    def _new_attachment(self) -> Attachment:
        return Attachment(self._options, defers_options=self._defers_options)

    def _wait_ready(self, timeout_s: float | None, canceled: threading.Event | None = None) -> None:
        if self._client is None:
            raise NodeClosed(f"{self!r} was closed, or has not been started")
        self._attachment.follow()
        self._attachment.wait("follow", timeout_s, needs_quorum=True, canceled=canceled)

    def __repr__(self) -> str:
        state = "closed" if self._client is None else "open"
        return f"<{type(self).__name__} {self.name} in {self._options.directory.data}, {state}>"

    @property
    def client(self) -> AnyClient:
        """A client for the whole cluster, connected to this node's member. The node closes it.

        Raises:
            NodeClosed: the node is not open.
        """
        if self._client is None:
            raise NodeClosed(f"{self!r} has no client: it was closed, or has not been started")
        self._attachment.follow()
        return self._client

    @property
    def name(self) -> str:
        """The member's name."""
        return self._options.name

    @property
    def endpoint(self) -> str:
        """The URL of the member's Unix socket, for other clients and tools of the same user."""
        return f"unix://{self._options.directory.socket_path(files.CLIENT_SOCKET)}"

    @property
    def pid(self) -> int | None:
        """The member's process ID as of the last second; None while it does not run."""
        return self._attachment.pid


class Node(_BaseNode["Client"]):
    """Runs a member, and returns when it is ready. Use it as a context manager, or call `close`.

    The member is a supervised process. All processes that open the same directory share it, and it
    ends with the last of them. Its log goes to the logger `kvstore.embed.member`.

    Args:
        directory: where the data is kept. It is created if needed.
        address: the `host:port` at which the other nodes reach this one. Without `address` and
            `peers`, the node is a lone store that opens no port.
        peers: the addresses of the nodes that found the cluster, the same on all nodes. A node
            that is not among them joins through them.
        secret: from `generate_secret`, the same on all nodes. They derive mutual TLS from it. Of a
            list, the first is used and all are accepted, which lets you change it.
        tls: certificates to use instead of a secret. Off loopback, one of the two is required.
        name: the member's name; by default, `address`.
        voters: how many nodes vote. Further ones are read replicas.
        replace_voter_after: the seconds after which a read replica takes over the vote of an
            unreachable node; None means never.
        forget_after: the seconds after which an unreachable node is removed; None means never.
        listen_address: where to listen for peers. By default that is `address`, or its port on all
            interfaces if its host is a name.
        client_address: a `host:port` at which to serve other clients and the web UI. With `secret`
            or `tls`, it requires mutual TLS.
        flags: further flags of `kvstored`, as in `["--backup-target=/backups"]`.
        defer_options: if the member already runs with other options, use it as it is, instead of
            raising `OptionsConflict`. It restarts with these once the nodes with those are closed.
        wait: whether to wait for the other nodes. If not, the client's calls do, or `wait_ready`.
        timeout: the seconds to wait until the member is ready; None waits forever.
        user: the user that `client` authenticates as, once users are enabled.
        password: the password of `user`.
        timing: the timeouts of `client`.

    Raises:
        StartFailed: the member did not start. Its subclasses name the causes.
    """

    def _constructed(self) -> None:
        self._attachment.open(self._timeout_s, needs_quorum=self._needs_quorum)
        try:
            from kvstore.client import Client

            # grpcio is slow to import, and does not survive a fork.
            self._client = Client(self.endpoint, use_grpcio=False, **self._client_options)
            self._attachment.client = weakref.ref(self._client)
        except BaseException:
            self._attachment.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def wait_ready(self, timeout: float | None = 60.0) -> None:
        """Wait until the member is ready, as the constructor does without `wait=False`.

        Raises:
            StartFailed: it is not ready in time, or cannot start. The node stays open.
        """
        self._wait_ready(checked_seconds(timeout, "timeout"))

    def close(self) -> None:
        """Close the client, and stop using the member. The node stays a member of the cluster.

        For the last user, this waits until the member has handed over leadership and stopped.
        """
        client, self._client = self._client, None
        try:
            if client is not None:
                client.close()
        finally:
            self._attachment.close()

    def leave(self, timeout: float | None = 30.0) -> None:
        """Hand over the vote, remove this node from the cluster, and close it.

        The member ends for all processes that share it. If the directory is opened again, the node
        joins as a new member.

        Raises:
            LeaveFailed: the cluster did not let it go within `timeout` seconds. It is closed too.
        """
        timeout_s = checked_seconds(timeout, "timeout")
        client, self._client = self.client, None
        try:
            client.close()  # first, because that needs the member
            self._attachment.leave(timeout_s)
        finally:
            self._attachment.close()


class AsyncNode(_BaseNode["AsyncClient"]):
    """`Node` for asyncio, with the same arguments. It starts in `async with`, or with `start`."""

    async def start(self) -> None:
        """Start the member unless it runs, and wait until it is ready.

        Raises:
            StartFailed: the member did not start. Its subclasses name the causes.
        """
        import asyncio

        if self._attachment.is_open:
            raise RuntimeError(f"{self!r} has already been started")
        attachment = self._attachment = self._new_attachment()
        opened = asyncio.get_running_loop().run_in_executor(None, self._open, attachment)
        try:
            kind = await asyncio.shield(opened)
            self._client = kind(self.endpoint, **self._client_options)
            attachment.client = weakref.ref(self._client)
        except BaseException:
            attachment.abort()
            await asyncio.gather(opened, return_exceptions=True)
            await asyncio.to_thread(attachment.close)
            raise

    def _open(self, attachment: Attachment) -> "type[AsyncClient]":
        """Do all that would block the event loop, which includes an import."""
        from kvstore.client import AsyncClient

        attachment.open(self._timeout_s, needs_quorum=self._needs_quorum)
        return AsyncClient

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def wait_ready(self, timeout: float | None = 60.0) -> None:  # noqa: ASYNC109  # as in `Node`
        """Wait until the member is ready; see `Node.wait_ready`."""
        import asyncio

        canceled = threading.Event()
        try:
            await asyncio.to_thread(self._wait_ready, checked_seconds(timeout, "timeout"), canceled)
        finally:
            canceled.set()

    async def close(self) -> None:
        """Close the client, and stop using the member. See `Node.close`."""
        import asyncio

        client, self._client = self._client, None
        try:
            if client is not None:
                await client.close()
        finally:
            await asyncio.to_thread(self._attachment.close)

    async def leave(self, timeout: float | None = 30.0) -> None:  # noqa: ASYNC109  # as in `Node`
        """Hand over the vote, remove this node from the cluster, and close it; see `Node.leave`."""
        import asyncio

        timeout_s = checked_seconds(timeout, "timeout")
        client, self._client = self.client, None
        try:
            await client.close()
            await asyncio.to_thread(self._attachment.leave, timeout_s)
        finally:
            await asyncio.to_thread(self._attachment.close)

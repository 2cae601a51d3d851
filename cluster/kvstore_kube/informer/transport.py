"""Sends HTTP requests with the identity and the trust that a `Connection` describes."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any

import aiohttp

from kvstore.base.clock import SystemClock
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.credential_plugin import Credential, CredentialPluginFailed


class Transport:
    """Keeps a plugin's credential until it expires, or the server refuses it."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._credential: Credential | None = None
        self._failure: CredentialPluginFailed | None = None
        self._lock = asyncio.Lock()

    def connector(self, connections_max: int) -> aiohttp.BaseConnector:
        """Return a new pool of connections; 0: without a limit."""
        where = self._connection
        if where.socket_path:
            return aiohttp.UnixConnector(where.socket_path, limit=connections_max)
        return aiohttp.TCPConnector(limit=connections_max, ssl=where.tls or True)

    async def credential(self) -> Credential | None:
        """Return the plugin's credential, if there is a plugin. Concurrent callers share a run.

        Raises:
            CredentialPluginFailed: the run failed.
        """
        if (plugin := self._connection.plugin) is None:
            return None
        earlier = self._failure
        async with self._lock:
            if self._failure is not None and self._failure is not earlier:
                raise self._failure
            if self._credential is None or self._credential.expires_at <= SystemClock().unix():
                try:
                    self._credential = await plugin.run()
                except CredentialPluginFailed as failure:
                    self._failure = failure
                    raise
            return self._credential

    @asynccontextmanager
    async def request(
        self,
        session: aiohttp.ClientSession,
        method: str,
        path: str,
        headers: Mapping[str, str],
        **options: Any,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request in a session that has one of our connectors; `options` are aiohttp's.

        Raises:
            CredentialPluginFailed: there are no credentials.
            aiohttp.ClientError, TimeoutError: there is no response.
        """
        where, credential = self._connection, await self.credential()
        sent = [*headers.items(), *where.impersonation]
        if authorization := self._authorization(credential):
            sent.append(("Authorization", authorization))
        async with session.request(
            method,
            where.server + path,
            headers=sent,
            ssl=(credential and credential.tls) or True,  # True leaves it to the connector
            server_hostname=where.server_name or None,
            proxy=where.proxy or None,
            **options,
        ) as response:
            if response.status == HTTPStatus.UNAUTHORIZED and credential is self._credential:
                self._credential = None
            yield response

    def _authorization(self, credential: Credential | None) -> str:
        if credential is not None:
            return credential.token and f"Bearer {credential.token}"
        return self._connection.authorization()


def described(error: Exception) -> str:
    """Return why a request got no response. The `repr` of aiohttp's errors shows credentials."""
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return f"the proxy responded with {error.status} {error.message}"
    return f"{type(error).__name__}: {error}".removesuffix(": ")

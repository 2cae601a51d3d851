"""Calls webhooks over HTTPS: for admission, and to convert custom resources."""

import base64
import posixpath
import ssl

import aiohttp
from aiohttp.abc import AbstractResolver
from yarl import URL

from kvstore.base.trust import client_context
from kvstore_kube.apiserver.service_resolver import Find, NoBackend, OneAddress, backend
from kvstore_kube.kube_api.admission.webhooks import CallFailed
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at

__all__ = ["CallFailed", "Find", "WebhookClient"]

RESPONSE_BYTES_MAX = 16 * 1024 * 1024


class WebhookClient:
    """Finds webhooks by URL or service, and posts to them."""

    def __init__(self, find: Find) -> None:
        self._find = find

    async def post(
        self, client: JsonObject, body: bytes, *, timeout_s: float, sends_timeout: bool = False
    ) -> bytes:
        """POST `body` to the webhook of a `clientConfig`, and return the response body.

        `sends_timeout` adds the timeout to the URL's query.

        Raises:
            CallFailed: the webhook is unreachable, timed out, or did not respond with 200.
        """
        try:
            url = url_of(client)
        except ValueError as error:
            raise CallFailed(f"Unparsable URL: {error}") from None
        if sends_timeout:
            url = url.with_query(timeout=f"{timeout_s:g}s")
        try:
            connector = aiohttp.TCPConnector(
                ssl=_context(string_at(client, "caBundle")), resolver=self._resolver(client)
            )
            async with (
                aiohttp.ClientSession(
                    connector=connector,
                    timeout=aiohttp.ClientTimeout(total=timeout_s),
                    trust_env=False,
                ) as session,
                session.post(
                    url,
                    data=body,
                    headers={"Content-Type": "application/json", "Accept": "application/json"},
                    allow_redirects=False,
                ) as response,
            ):
                content = await _bounded(response)
                if response.status != 200:  # noqa: PLR2004
                    raise CallFailed(f'Post "{url}": status {response.status}')
                return content
        except TimeoutError:
            raise CallFailed(f'Post "{url}": context deadline exceeded') from None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise CallFailed(f'Post "{url}": {error}') from None

    def _resolver(self, client: JsonObject) -> AbstractResolver | None:
        """Return the resolver for a webhook's service; None if the webhook has a URL.

        Raises:
            CallFailed: the service has no endpoint.
        """
        if string_at(client, "url"):
            return None
        service = object_at(client, "service")
        namespace, name = string_at(service, "namespace"), string_at(service, "name")
        try:
            return OneAddress(*backend(self._find, namespace, name, _port(service)))
        except NoBackend as error:
            raise CallFailed(str(error)) from None


def url_of(client: JsonObject) -> URL:
    """Return the URL of a webhook; for a service, the host is the service's DNS name.

    Double slashes are removed, as in client-go, because webhooks would respond with a redirect.
    """
    if string_at(client, "url"):
        url = URL(string_at(client, "url"))
        path = url.path
    else:
        service = object_at(client, "service")
        host = f"{string_at(service, 'name')}.{string_at(service, 'namespace')}.svc"
        url = URL.build(scheme="https", host=host, port=_port(service))
        path = string_at(service, "path")
    return url.with_path(posixpath.normpath("/" + path.lstrip("/")))


def _port(service: JsonObject) -> int:
    return int(service.get("port") or 443)


def _context(bundle: str) -> ssl.SSLContext:
    """Return the TLS context for a webhook: its CA bundle, or else the system's trust store."""
    return client_context(pem=base64.b64decode(bundle) if bundle else None)


async def _bounded(response: aiohttp.ClientResponse) -> bytes:
    body = b""
    async for chunk in response.content.iter_chunked(64 * 1024):
        body += chunk
        if len(body) > RESPONSE_BYTES_MAX:
            raise CallFailed(f"the response is longer than {RESPONSE_BYTES_MAX} bytes")
    return body

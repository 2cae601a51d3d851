"""HTTP requests to a member, by the route that the client takes: never through a proxy."""

import http.client
import ssl
from contextlib import closing
from typing import NamedTuple
from urllib.parse import urlsplit


class Page(NamedTuple):
    """A successful response."""

    text: str
    headers: http.client.HTTPMessage


def get(url: str, *, timeout_s: float | None, context: ssl.SSLContext | None = None) -> Page:
    """Fetch an http or https URL.

    Raises:
        OSError: the member is unreachable, or does not respond with 200 OK.
    """
    parts = urlsplit(url)
    if parts.scheme not in {"http", "https"}:
        raise OSError(f"not an HTTP URL: {url}")
    try:
        with closing(
            http.client.HTTPSConnection(parts.netloc, timeout=timeout_s, context=context)
            if parts.scheme == "https"
            else http.client.HTTPConnection(parts.netloc, timeout=timeout_s)
        ) as connection:
            connection.request("GET", f"{parts.path}?{parts.query}".removesuffix("?"))
            with connection.getresponse() as response:
                text = response.read().decode(errors="replace")
    except http.client.HTTPException as error:  # as from a port that serves only gRPC
        raise OSError(f"no valid HTTP response from {url}: {error!r}") from error
    if response.status != http.client.OK:
        raise OSError(f"HTTP Error {response.status}: {response.reason}")
    return Page(text, response.headers)

"""An HTTPS webhook server for tests."""

import base64
import contextlib
import json
import ssl
import threading
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from kvstore.server.tls.certificates import authority, signed

Respond = Callable[[str, dict[str, Any]], dict[str, Any]]
"""Takes the URL path and the review, and returns the review's `response`."""


@contextlib.contextmanager
def webhook(directory: Path, respond: Respond) -> Iterator[tuple[str, str]]:
    """Run a webhook; yield its URL and its `caBundle`."""
    certificate, key = certificate_of(directory)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            head = {"kind": review["kind"], "apiVersion": review["apiVersion"]}
            body = json.dumps(
                head | {"response": respond(self.path.partition("?")[0], review)}
            ).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Suppress request logging."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        bundle = base64.b64encode(certificate.read_bytes()).decode()
        yield f"https://127.0.0.1:{server.server_port}", bundle
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def certificate_of(directory: Path) -> tuple[Path, Path]:
    """Write a certificate for 127.0.0.1 from a CA that is never shared, as envtest does."""
    now = datetime.now(UTC)
    files = directory / "webhook.crt", directory / "webhook.key"
    signed(authority("unknown", now=now, days=1), "webhook", ["127.0.0.1"], now=now, days=1).write(
        *files
    )
    return files

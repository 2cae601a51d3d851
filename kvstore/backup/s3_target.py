"""A `Target` in an S3 bucket, through obstore, which releases the GIL during a request."""

import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial
from http import HTTPStatus

from obstore.exceptions import BaseError
from obstore.store import S3Store

from kvstore.backup.errors import TargetFailed, TargetUnavailable

_CONNECT_TIMEOUT = timedelta(seconds=5)
_REQUEST_TIMEOUT = timedelta(seconds=60)
_RETRIES = 3
"""Few, and within a second or two: the writer has its own backoff, and a person wants the error."""
_LISTED_PER_STEP = 1000
_REASON_LENGTH_MAX = 500
_NO_METADATA_URL = "none://127.0.0.1:0/no-instance-role"
"""The library has no switch for its fallback, but rejects this scheme before it connects."""
_ERROR_DOCUMENT = re.compile(r"<\?xml|<Error")
_ERROR_FIELD = re.compile(r"<(?:Code|Message)>([^<]*)")
_QUERY = re.compile(r"\?\w+=\S*")
_STATUS = re.compile(r"status code: (\d{3})")
_NO_RESPONSE = re.compile(r"HTTP error|<Code>RequestTimeout<")
_PASSING = frozenset({408, 429, 500, 502, 503, 504})


class _Rejected(TargetFailed):
    """The provider has responded, and will not accept the request in this form."""


class _Fallback:
    """Two forms of one request, of which a provider may accept only one."""

    def __init__(self) -> None:
        self._uses_second = False

    def run(self, first: Callable[[], None], second: Callable[[], None]) -> None:
        """Send the form that last worked, and the other one if that is rejected."""
        uses_second = self._uses_second
        usual, other = (second, first) if uses_second else (first, second)
        try:
            usual()
        except _Rejected as rejection:
            try:
                other()
            except TargetFailed as problem:
                raise TargetFailed(f"{rejection}; in another form: {problem}") from problem
            self._uses_second = not uses_second


class S3Target:
    """Stores each file as one object. The library reads credentials from the `AWS_*` variables."""

    def __init__(
        self, bucket: str, prefix: str, *, endpoint: str, region: str, metadata_url: str
    ) -> None:
        """An empty `endpoint` or `region` leaves the choice to the library.

        It asks the instance metadata service for credentials only if there is a `metadata_url`.
        """
        self._url = f"s3://{bucket}/{prefix}".rstrip("/")
        config = {
            "endpoint": endpoint,
            "aws_endpoint_url_s3": endpoint,  # or AWS_ENDPOINT_URL_S3 would override the above
            "region": region,
            "metadata_endpoint": metadata_url or _NO_METADATA_URL,
        }
        config = {name: value for name, value in config.items() if value}
        checksum = os.environ.get("AWS_CHECKSUM_ALGORITHM") or "SHA256"
        with self._translated(""):
            store = partial(_open_store, bucket, prefix, allows_http=endpoint.startswith("http://"))
            self._store = store(config | {"checksum_algorithm": checksum})
            self._basic_store = store(config | {"disable_bulk_delete": "true"})
        # Object Lock demands a checksum, and some providers reject one, or lack DeleteObjects.
        self._puts, self._deletes = _Fallback(), _Fallback()

    def __str__(self) -> str:
        return self._url

    def put(self, name: str, content: bytes) -> None:
        self._puts.run(
            partial(self._put, self._store, name, content),
            partial(self._put, self._basic_store, name, content),
        )

    def get(self, name: str) -> bytes | None:
        with self._translated(name):
            try:
                return bytes(self._store.get(name).bytes())
            except FileNotFoundError:
                return None

    def files(self, folder: str) -> dict[str, int]:
        with self._translated(folder):
            steps = self._store.list(folder or None, chunk_size=_LISTED_PER_STEP)
            return {entry["path"]: entry["size"] for step in steps for entry in step}

    def folders(self, folder: str) -> list[str]:
        with self._translated(folder):
            return sorted(self._store.list_with_delimiter(folder or None)["common_prefixes"])

    def delete(self, names: Sequence[str]) -> None:
        if names:
            self._deletes.run(partial(self._delete_all, names), partial(self._delete_each, names))

    def _put(self, store: S3Store, name: str, content: bytes) -> None:
        with self._translated(name):
            # An interrupted multipart upload would leave parts that no listing shows.
            store.put(name, content, use_multipart=False)

    def _delete_all(self, names: Sequence[str]) -> None:
        with self._translated(names[0]):
            self._store.delete(list(names))

    def _delete_each(self, names: Sequence[str]) -> None:
        with self._translated(names[0]):
            try:
                self._basic_store.delete(list(names))  # concurrently
            except FileNotFoundError:  # unlike Amazon, this provider reports a missing object
                for name in names:
                    with suppress(FileNotFoundError):
                        self._basic_store.delete(name)

    @contextmanager
    def _translated(self, name: str) -> Iterator[None]:
        try:
            yield
        except (BaseError, OSError, ValueError) as problem:
            raise _kind_of(problem)(f"{self._url}/{name}: {_reason(problem)}") from problem


def _open_store(bucket: str, prefix: str, config: dict[str, str], *, allows_http: bool) -> S3Store:
    return S3Store(
        bucket,
        prefix=prefix or None,
        config=config,  # type: ignore[arg-type]  # a TypedDict
        client_options={
            "allow_http": allows_http,
            "connect_timeout": _CONNECT_TIMEOUT,
            "timeout": _REQUEST_TIMEOUT,
        },
        retry_config={
            "max_retries": _RETRIES,
            "retry_timeout": _CONNECT_TIMEOUT,
            "backoff": {
                "init_backoff": timedelta(milliseconds=100),
                "max_backoff": timedelta(seconds=1),
                "base": 2,
            },
        },
    )


def _kind_of(problem: Exception) -> type[TargetFailed]:
    """Classify a failure by its text: the library's errors do not expose the HTTP status."""
    match = _STATUS.search(str(problem))
    status = int(match[1]) if match else 0
    if status in _PASSING or _NO_RESPONSE.search(str(problem)):
        return TargetUnavailable
    return (
        _Rejected
        if HTTPStatus.BAD_REQUEST <= status <= HTTPStatus.NOT_IMPLEMENTED
        else TargetFailed
    )


def _reason(problem: Exception) -> str:
    """Describe a failure without credentials, which queries and S3's error documents can hold."""
    # A dump of the library's error structure follows the first paragraph.
    text = str(problem).partition("\n\nDebug source")[0]
    if document := _ERROR_DOCUMENT.search(text):
        text = text[: document.start()] + ": ".join(_ERROR_FIELD.findall(text))
    if token := os.environ.get("AWS_SESSION_TOKEN"):
        text = text.replace(token, "(the session token)")
    return " ".join(_QUERY.sub("", text).split())[:_REASON_LENGTH_MAX]

"""Opens what a person names: a target by its path or `s3://` URL, and a key by its file.

No error repeats a part of a URL that may be a secret.
"""

import os
import re
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, urlsplit

from kvstore.backup.envelope import Key
from kvstore.backup.target import Target

_KEY_FILE_BYTES_MAX: Final = 1024
_NAME: Final = re.compile(r"[\w.-]+", re.ASCII)
_ENDPOINT: Final = re.compile(r"https?://([\w.-]+|\[[\da-fA-F:.]+\])(:\d+)?(/[\w./-]*)?", re.ASCII)
_ENDPOINT_VARIABLES: Final = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT")
_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_CREDENTIALS: Final = (
    _KEYS,
    ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
)
"""The library's sources of credentials. It skips one unless all of its variables are set."""
_EC2_METADATA_URL: Final = "http://169.254.169.254"


class Bucket(NamedTuple):
    """A place in S3."""

    name: str
    prefix: str
    endpoint: str
    region: str
    metadata_url: str = ""
    """The instance metadata service, if it may be asked for credentials."""


def parse_location(text: str) -> Path | Bucket:
    """Parse a location, and check that this process can use it. Does not contact the target.

    Raises:
        ValueError: it is invalid, or the S3 library or credentials are missing.
    """
    if "://" not in text:
        if not text:
            raise ValueError("the target is empty")
        if text.startswith("s3:"):
            raise ValueError("expected s3://BUCKET/PREFIX, with two slashes")
        return Path(text).absolute()
    bucket = _parse_bucket(text)
    if find_spec("obstore") is None:
        raise ValueError(
            "S3 needs a package that is missing: pip install 'kvstore-raft[s3]', "
            "or in a clone: make extras"
        )
    _check_credentials(bucket)
    return bucket


def _parse_bucket(text: str) -> Bucket:
    url = urlsplit(text)
    if url.scheme != "s3" or not url.netloc:
        raise ValueError("expected a directory, or s3://BUCKET/PREFIX")
    options = dict(parse_qsl(url.query, keep_blank_values=True))
    endpoints = (options.pop("endpoint", ""), *map(os.environ.get, _ENDPOINT_VARIABLES))
    endpoint, region = next(filter(None, endpoints), ""), options.pop("region", "")
    instance_role = options.pop("instance-role", "false")
    if "@" in text or "@" in endpoint:  # anywhere, because a secret key may have slashes
        raise ValueError("put credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
    if options:
        raise ValueError(
            f'unknown option "{min(options)}": there are endpoint, region and instance-role'
        )
    if not _NAME.fullmatch(url.netloc) or (region and not _NAME.fullmatch(region)):
        raise ValueError("a bucket or a region has only letters, digits, dots and hyphens")
    if endpoint and not _ENDPOINT.fullmatch(endpoint):
        raise ValueError("the endpoint must begin with https:// or http://, and name a host")
    if instance_role not in {"true", "false"}:
        raise ValueError("instance-role must be true or false")
    metadata_url = os.environ.get("AWS_METADATA_ENDPOINT") or _EC2_METADATA_URL
    return Bucket(
        url.netloc,
        url.path.strip("/"),
        endpoint,
        region,
        metadata_url if instance_role == "true" else "",
    )


def _check_credentials(bucket: Bucket) -> None:
    for name in (*_KEYS, "AWS_SESSION_TOKEN"):
        # As from a file that ends with a newline. The library would panic.
        if not re.fullmatch("[!-~]*", os.environ.get(name, "")):
            raise ValueError(f"{name} has a space, a line break or another invalid character")
    if bucket.metadata_url:
        if os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
            raise ValueError("instance-role=true contradicts AWS_EC2_METADATA_DISABLED")
        return
    if any(all(map(os.environ.get, names)) for names in _CREDENTIALS):
        return
    for names in _CREDENTIALS:
        if any(map(os.environ.get, names)):
            raise ValueError(f"incomplete S3 credentials: set both {' and '.join(names)}")
    raise ValueError(
        "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or on EC2 add "
        "instance-role=true to the URL's options"
    )


def read_key(file: str) -> Key | None:
    """Read a key file; None if `file` is empty.

    Raises:
        ValueError: it is unreadable, or holds no key.
    """
    if not file:
        return None
    try:
        with Path(file).open("rb") as opened:
            return Key.parse(opened.read(_KEY_FILE_BYTES_MAX))
    except OSError as problem:
        raise ValueError(f"{file}: {problem.strerror}") from problem
    except ValueError as problem:
        raise ValueError(f"{file}: {problem}") from problem


def open_target(location: Path | Bucket, *, member_directories: Sequence[Path] = ()) -> Target:
    """Return the target at a location, without contacting it.

    Raises:
        TargetFailed: the S3 library rejects its settings.
    """
    if isinstance(location, Path):
        from kvstore.backup.directory_target import DirectoryTarget  # noqa: PLC0415 - rarely used

        return DirectoryTarget(location, member_directories=member_directories)
    from kvstore.backup.s3_target import S3Target  # noqa: PLC0415 - an optional dependency

    return S3Target(
        location.name,
        location.prefix,
        endpoint=location.endpoint,
        region=location.region,
        metadata_url=location.metadata_url,
    )

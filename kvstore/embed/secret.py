"""Generates and checks the secret that the nodes of one cluster share."""

import base64
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.base.atomic_file import write_atomically
from kvstore.embed.errors import InvalidOptions

if TYPE_CHECKING:
    from kvstore.client import Tls

_BYTES = 32
_DAYS_MAX = 36_500
_DISTINCT_BYTES_MIN = 18
"""32 random bytes have fewer with a probability below 1e-12."""
_HEXADECIMAL = re.compile(r"(?:[0-9a-fA-F]{2})+")
_BASE64 = re.compile(r"(?=.*[a-z])(?=.*[A-Z])([A-Za-z0-9+/_-]+)={0,2}")
"""With both cases, which random bytes practically always have, and most passphrases lack."""


def generate_secret() -> str:
    """Return a new value for `secret=`: 32 random bytes, in hexadecimal."""
    return os.urandom(_BYTES).hex()


def client_tls(secret: str | Sequence[str]) -> "Tls":
    """Return the `tls=` of a client that connects to the `client_address` of nodes with `secret`.

    Raises:
        InvalidOptions: the secret is weak.
    """
    from kvstore.client import Tls
    from kvstore.embed.certificates import Port, issue

    issued = issue(checked_secrets(secret), Port.CLIENT, hosts=())
    return Tls(ca=issued.ca, certificate=issued.certificate, key=issued.key)


def export_client_tls(
    secret: str | Sequence[str], directory: str | os.PathLike[str], *, days: int = 365
) -> None:
    """Write `ca.pem`, `client.pem` and `client-key.pem` for a client that must not have the secret.

    For `days`, they let it connect to any node's `client_address`. It can act neither as a peer
    nor as a server, and has no user's rights.

    Raises:
        InvalidOptions: the secret is weak, or `days` is out of range.
        OSError: the files cannot be written.
    """
    from kvstore.embed.certificates import Port, issue

    if days not in range(1, _DAYS_MAX + 1):
        raise InvalidOptions(f"days must be an integer from 1 to {_DAYS_MAX}, not {days!r}")
    issued = issue(checked_secrets(secret), Port.CLIENT, hosts=(), days=days)
    folder = Path(directory).expanduser()
    folder.mkdir(parents=True, exist_ok=True)
    write_atomically(folder / "ca.pem", issued.ca)
    write_atomically(folder / "client.pem", issued.certificate)
    write_atomically(folder / "client-key.pem", issued.key, is_secret=True)


def checked_secrets(secret: str | Sequence[str]) -> tuple[str, ...]:
    """Return the secrets without the whitespace that files add.

    Anyone who can connect to a member can test guesses offline, so a password will not do.

    Raises:
        InvalidOptions: one does not look like random bytes. The message does not contain it.
    """
    given = [secret] if isinstance(secret, str | bytes) else list(secret)
    if not given or not all(isinstance(text, str) for text in given):
        raise InvalidOptions("secret must be a string, or a list of one or more strings")
    secrets = tuple(str(text).strip() for text in given)
    for decoded in map(_decoded, secrets):
        if len(decoded) < _BYTES or len(set(decoded)) < _DISTINCT_BYTES_MIN:
            raise InvalidOptions(
                f"the secret is too weak: it must be {_BYTES} or more random bytes, in hexadecimal "
                "or base64. Make one with kvstore.embed.generate_secret() or "
                "`openssl rand -hex 32`, and give the same one to all nodes"
            )
    return secrets


def _decoded(text: str) -> bytes:
    if _HEXADECIMAL.fullmatch(text):
        return bytes.fromhex(text)
    match = _BASE64.fullmatch(text)
    if match is None or len(match[1]) % 4 == 1:
        return b""
    return base64.urlsafe_b64decode(match[1] + "==")

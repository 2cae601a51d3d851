"""Password hashing with bcrypt, which is too slow to run on the event loop."""

import hmac
from base64 import b64decode, b64encode
from hashlib import sha256
from typing import Final

import bcrypt

from kvstore.base.errors import NoPasswordUser

COST_DEFAULT = 10
COST_MIN, COST_MAX = 4, 31
PASSWORD_BYTES_MAX = 72
"""bcrypt ignores any further bytes."""
PROVEN_MAX: Final = 10_000
"""The number of verified passwords that a member caches; the oldest is evicted first."""
_STAMP_DIGITS: Final = 16


class PasswordTooLong(ValueError):
    """The password is longer than bcrypt supports. The message is the same as etcd's."""

    def __init__(self) -> None:
        super().__init__("bcrypt: password length exceeds 72 bytes")


def hashed(password: str, *, cost: int) -> bytes:
    """Return a salted hash of `password`.

    Raises:
        PasswordTooLong: the password is longer than 72 bytes in UTF-8.
    """
    secret = password.encode()
    if len(secret) > PASSWORD_BYTES_MAX:
        raise PasswordTooLong
    return bcrypt.hashpw(secret, bcrypt.gensalt(cost, prefix=b"2a"))


def matches(password: str, stored: bytes) -> bool:
    """Whether `stored` is a hash of `password`; False if it is not a valid hash."""
    try:
        return bcrypt.checkpw(password.encode()[:PASSWORD_BYTES_MAX], stored)
    except ValueError:
        return False


def stamp_of(stored: bytes) -> str:
    """Return a name for one setting of a password, given its hash.

    It is of no use for guessing the password, because the hash has a secret, random salt.
    """
    return sha256(stored).hexdigest()[:_STAMP_DIGITS]


class VerifiedPasswords:
    """A cache of verified passwords, so that a repeated login does not need bcrypt.

    Only HMAC digests are kept, in memory. Each is keyed with the bcrypt hash that the password
    matched, so changing the password invalidates the entry.
    """

    def __init__(self) -> None:
        self._digests: dict[bytes, None] = {}

    def has(self, password: str, stored: bytes) -> bool:
        """Whether `password` is known to match `stored`."""
        return _digest(password, stored) in self._digests

    def add(self, password: str, stored: bytes) -> None:
        """Remember that `password` matches `stored`."""
        self._digests[_digest(password, stored)] = None
        if len(self._digests) > PROVEN_MAX:
            del self._digests[next(iter(self._digests))]


def _digest(password: str, stored: bytes) -> bytes:
    return hmac.digest(stored, password.encode(), "sha256")


def encode_hash(stored: bytes) -> str:
    """Encode a hash for the `hashedPassword` field."""
    return b64encode(stored).decode()


def decode_hash(text: str) -> bytes:
    """Decode the `hashedPassword` field; an empty string means no password.

    Raises:
        NoPasswordUser: the field is not base64; etcd returns this error too.
    """
    try:
        return b64decode(text, validate=True)
    except ValueError as cause:
        raise NoPasswordUser from cause

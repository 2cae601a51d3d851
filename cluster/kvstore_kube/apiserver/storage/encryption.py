"""Encryption at rest, in kube-apiserver's format: `k8s:enc:PROVIDER:v1:KEY:NONCE CIPHERTEXT`.

A resource's first key writes, and all its keys read. A value in clear is always read, also without
the provider `identity`: earlier releases accepted a configuration, and stored values in clear.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7

from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.storage import encryption_config
from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.apiserver.storage.encryption_config import IDENTITY, KMS, GroupResource, Key
from kvstore_kube.kube_api.catalogue import BUILT_IN
from kvstore_kube.kube_api.protobuf import MAGIC

if TYPE_CHECKING:
    from nacl import exceptions as nacl_errors
    from nacl import secret as nacl_secret
else:
    nacl_errors, nacl_secret = LazyModule("nacl.exceptions"), LazyModule("nacl.secret")

logger = logging.getLogger(__name__)

FLAG = "--encryption-provider-config"
PREFIX = b"k8s:enc:"
RELOAD_EVERY_S = 1.0
_AES_BLOCK_BITS = 128
_CLEAR = (Key(IDENTITY),)
_BY_KEY_PREFIX = {  # reversed, so that Events are those of the core group
    resource.key_prefix: (resource.group, resource.plural) for resource in reversed(BUILT_IN)
}


class Undecryptable(Unreadable):
    """No configured key decrypts a stored value; the message names both."""


def _cbc_encrypt(secret: bytes, nonce: bytes, clear: bytes, _: bytes) -> bytes:
    padder = PKCS7(_AES_BLOCK_BITS).padder()
    cipher = Cipher(algorithms.AES(secret), modes.CBC(nonce)).encryptor()
    return cipher.update(padder.update(clear) + padder.finalize()) + cipher.finalize()


def _cbc_decrypt(secret: bytes, nonce: bytes, sealed: bytes, _: bytes) -> bytes:
    unpadder = PKCS7(_AES_BLOCK_BITS).unpadder()
    cipher = Cipher(algorithms.AES(secret), modes.CBC(nonce)).decryptor()
    clear = unpadder.update(cipher.update(sealed) + cipher.finalize()) + unpadder.finalize()
    # CBC is not authenticated, and one wrong key in 256 yields a valid padding.
    if not clear.startswith(MAGIC):
        msgspec.json.decode(clear, type=msgspec.Raw)
    return clear


def _gcm_encrypt(secret: bytes, nonce: bytes, clear: bytes, key: bytes) -> bytes:
    return AESGCM(secret).encrypt(nonce, clear, key)


def _gcm_decrypt(secret: bytes, nonce: bytes, sealed: bytes, key: bytes) -> bytes:
    try:
        return AESGCM(secret).decrypt(nonce, sealed, key)
    except InvalidTag as error:
        raise ValueError from error


def _box_encrypt(secret: bytes, nonce: bytes, clear: bytes, _: bytes) -> bytes:
    return nacl_secret.SecretBox(secret).encrypt(clear, nonce).ciphertext


def _box_decrypt(secret: bytes, nonce: bytes, sealed: bytes, _: bytes) -> bytes:
    try:
        return nacl_secret.SecretBox(secret).decrypt(sealed, nonce)
    except nacl_errors.CryptoError as error:
        raise ValueError from error


class _Provider(NamedTuple):
    """Both functions take a secret, a nonce, the text, and the key in the store."""

    nonce_bytes: int
    encrypt: Callable[[bytes, bytes, bytes, bytes], bytes]
    decrypt: Callable[[bytes, bytes, bytes, bytes], bytes]
    """Raises ValueError if the secret is wrong or the text is damaged."""


_PROVIDERS = {
    "aescbc": _Provider(16, _cbc_encrypt, _cbc_decrypt),
    "aesgcm": _Provider(12, _gcm_encrypt, _gcm_decrypt),
    "secretbox": _Provider(24, _box_encrypt, _box_decrypt),
}


class Encryption:
    """Encrypts and decrypts the values under `root` as a file says; without one, encrypts none."""

    def __init__(self, file: Path | None = None, *, root: str = "/registry/") -> None:
        """Read the file.

        Raises:
            InvalidFile: it is malformed, or cannot be read.
        """
        self.warnings: list[str] = []
        """One for each resource whose KMS provider is ignored."""
        self._file = file
        self._root = root
        self._content: bytes | None = None
        self._keys: Mapping[GroupResource, tuple[Key, ...]] = {}
        self.reload()

    def reload(self) -> bool:
        """Read the file again, and return whether it has changed.

        Raises:
            InvalidFile: the former keys stay in use.
        """
        try:
            if self._file is None or (content := self._file.read_bytes()) == self._content:
                return False
            configured = encryption_config.parse(content)
        except (OSError, InvalidFile) as error:
            raise InvalidFile(f"{FLAG}: {self._file}: {error}") from None
        self._content = content
        self._keys = {
            resource: tuple(key for key in keys if key.provider != KMS) or _CLEAR
            for resource, keys in configured.items()
        }
        self.warnings = [
            _kms_warning(resource, self._keys[resource][0])
            for resource, keys in configured.items()
            if Key(KMS) in keys
        ]
        return True

    async def keep_reloading(self, check: Callable[[], Awaitable[None]]) -> None:
        """Follow changes of the file until cancelled, and call `check` after each."""
        reported = ""
        while True:
            await asyncio.sleep(RELOAD_EVERY_S)
            try:
                if self.reload():
                    logger.info("reloaded the encryption configuration")
                    for warning in self.warnings:
                        logger.warning("%s", warning)
                    await check()
                reported = ""
            except InvalidFile as error:
                if reported != str(error):
                    reported = str(error)
                    logger.warning("keeping the former encryption keys: %s", reported)

    def unknown_resources(self, custom: Iterable[GroupResource]) -> list[str]:
        """Return a warning for each name in the file that is neither built in nor in `custom`."""
        known = {*((resource.group, resource.plural) for resource in BUILT_IN), *custom}
        return encryption_config.unknown_resources(self._keys, known)

    def encrypt(self, key: str, value: bytes) -> bytes:
        """Return what to store under a key."""
        first = self._keys_of(key)[0]
        if first.provider == IDENTITY:
            return value
        provider = _PROVIDERS[first.provider]
        nonce = os.urandom(provider.nonce_bytes)  # never from a seeded source
        return _header(first) + nonce + provider.encrypt(first.secret, nonce, value, key.encode())

    def decrypt(self, key: str, stored: bytes) -> tuple[bytes, bool]:
        """Return a stored value in clear, and whether it is stale: not as `encrypt` writes it.

        Raises:
            Undecryptable: its key is missing or wrong, or the value is damaged.
        """
        candidates = self._keys_of(key)
        if not stored.startswith(PREFIX):
            return stored, candidates[0].provider != IDENTITY
        why = f"{FLAG} is not given" if self._file is None else f"{self._file} lacks that key"
        for candidate in candidates:
            if candidate.provider != IDENTITY and stored.startswith(header := _header(candidate)):
                provider = _PROVIDERS[candidate.provider]
                end = len(header) + provider.nonce_bytes
                nonce, sealed = stored[len(header) : end], stored[end:]
                try:
                    clear = provider.decrypt(candidate.secret, nonce, sealed, key.encode())
                except (ValueError, msgspec.DecodeError):  # two keys may have the same name
                    why = f"its secret in {self._file} is another one, or the value is damaged"
                else:
                    return clear, candidate != candidates[0]
        name, _version, key_name, *_ = (*stored[len(PREFIX) : 256].split(b":"), b"", b"")
        used = f'the {name.decode(errors="replace")} key "{key_name.decode(errors="replace")}"'
        raise Undecryptable(
            key,
            f"encrypted with {used}, but {why}",
            "configure the key for this resource, or give up the object with `kvstorectl del`",
        )

    def _keys_of(self, key: str) -> tuple[Key, ...]:
        path = key.removeprefix(self._root)
        if not self._keys or "/" not in path or path.startswith("ranges/"):
            return _CLEAR  # the record of the release and the bitmap of node ports are no resources
        rules = encryption_config.covering(_resource_of(path))
        return next((self._keys[rule] for rule in rules if rule in self._keys), _CLEAR)


def _resource_of(path: str) -> GroupResource:
    """Return the resource of a key, given without the root."""
    first, second, *_ = path.split("/", 2)
    built_in = _BY_KEY_PREFIX.get(f"{first}/{second}") or _BY_KEY_PREFIX.get(first)
    return built_in or ((first, second) if "." in first else ("", first))  # a CRD's group has a dot


def _header(key: Key) -> bytes:
    return PREFIX + f"{key.provider}:v1:{key.name}:".encode()


def _kms_warning(resource: GroupResource, first: Key) -> str:
    name = encryption_config.name_of(resource)
    how = "UNENCRYPTED" if first.provider == IDENTITY else f'with the key "{first.name}"'
    return f"kvstore ignores the kms provider, which gives NO PROTECTION: {name} are stored {how}"

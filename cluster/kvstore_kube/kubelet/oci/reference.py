"""Parses image names. Pure."""

import re
from fnmatch import fnmatchcase
from typing import NamedTuple

from kvstore_kube.kubelet.runtime.interface import CannotStart

_DEFAULT_REGISTRY = "docker.io"
_ALIASES = dict.fromkeys(("index.docker.io", "registry-1.docker.io"), _DEFAULT_REGISTRY)
_NAME_CHARACTERS_MAX = 512
_PART = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_REGISTRY = re.compile(r"(?:[a-zA-Z0-9][a-zA-Z0-9.-]*|\[[0-9a-f:]+\])(?::[0-9]+)?")
_REST = re.compile(
    rf"({_PART}(?:/{_PART})*)(?::(\w[\w.-]{{0,127}}))?(?:@(sha256:[0-9a-f]{{64}}))?", re.ASCII
)
_LOOPBACK = re.compile(r"localhost|\[::1\]|127(?:\.[0-9]{1,3}){3}")


class Reference(NamedTuple):
    """A complete image name. A digest takes precedence over the tag."""

    registry: str
    repository: str
    tag: str
    digest: str

    def __str__(self) -> str:
        version = f"@{self.digest}" if self.digest else f":{self.tag}"
        return f"{self.registry}/{self.repository}{version}"

    @property
    def host(self) -> str:
        """The registry without its port."""
        return re.sub(r":[0-9]+$", "", self.registry)

    @property
    def is_loopback(self) -> bool:
        """Whether the registry is on this machine."""
        return _LOOPBACK.fullmatch(self.host) is not None

    def matches(self, key: str) -> bool:
        """Whether a pull secret's key, such as `https://*.example.org/team`, covers this image."""
        registry, _, path = re.sub(r"^https?://", "", key).partition("/")
        if len(key) > _NAME_CHARACTERS_MAX:
            return False
        own, wanted = (
            re.split("([.:])", _ALIASES.get(host, host)) for host in (self.registry, registry)
        )
        is_host = own == wanted or (len(own) == len(wanted) and all(map(fnmatchcase, own, wanted)))
        return is_host and self.repository.startswith(re.sub(r"^v[12](/|$)", "", path))


def parse(name: str) -> Reference:
    """Complete a name as Docker does: `nginx` is `docker.io/library/nginx:latest`.

    Raises:
        CannotStart: with the reason InvalidImageName.
    """
    registry, slash, rest = name.partition("/")
    if not slash or not ("." in registry or ":" in registry or registry == "localhost"):
        registry, rest = _DEFAULT_REGISTRY, name
    found = _REST.fullmatch(rest) if len(name) <= _NAME_CHARACTERS_MAX else None
    if found is None or not _REGISTRY.fullmatch(registry):
        expected = "expected [REGISTRY/]REPOSITORY[:TAG][@sha256:DIGEST] in lowercase"
        raise CannotStart("InvalidImageName", f'couldn\'t parse image name "{name}": {expected}')
    is_official = registry == _DEFAULT_REGISTRY and "/" not in found[1]
    repository = f"library/{found[1]}" if is_official else found[1]
    return Reference(registry, repository, found[2] or "latest", found[3] or "")

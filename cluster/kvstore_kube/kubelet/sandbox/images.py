"""Resolves the image names of process pods to executables on this node.

The first matching rule applies:

1. A directory `IMAGES/REPOSITORY/TAG` with an `image.json`, which has the fields of an OCI image
   configuration: `Entrypoint`, `Cmd`, `Env` (a list of `NAME=value`), `WorkingDir`, `Volumes`. The
   directory's `bin` comes first on the PATH.
2. A name that ends in `python` or `python:X` is the interpreter that runs the kubelet.
3. `busybox`, `alpine`, `debian` and `ubuntu` use the host's shell and binaries.
4. `pause` sleeps until it is stopped.
5. Any other name is that of an OCI image.

`REPOSITORY` is the name without registry, tag and digest. `TAG` defaults to `latest`.
"""

import json
import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kubelet.runtime.interface import CannotStart

_MACHINE = ("busybox", "alpine", "debian", "ubuntu")
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True, slots=True)
class Image:
    """An image's configuration: defaults that the pod spec can override."""

    entrypoint: Sequence[str] = ()
    command: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    working_directory: str = "/"
    volumes: Sequence[str] = ()
    """Paths at which each container gets a private empty directory, unless a volume is mounted."""


def split_image(name: str) -> tuple[str, str]:
    """Return repository and tag: `("web/server", "1.2")` for `example.org:5000/web/server:1.2`."""
    name = name.partition("@")[0]
    head, slash, tail = name.rpartition("/")
    tail, _, tag = tail.partition(":")
    first, more, rest = head.partition("/")
    if "." in first or ":" in first or first == "localhost":
        head = rest if more else ""
        slash = "/" if head else ""
    return f"{head}{slash}{tail}", tag or "latest"


class Images:
    """The node's process images, in `directory`, which need not exist."""

    def __init__(
        self, directory: Path, *, are_allowed: bool = True, why_no_others: str = ""
    ) -> None:
        self._directory = directory
        self._are_allowed = are_allowed
        self._hint = f", and cannot run OCI images ({why_no_others})" if why_no_others else ""

    def find(self, name: str) -> Image:
        """Return the image called `name`.

        Raises:
            CannotStart: with the reason ErrImagePull or InvalidImageName.
        """
        found = self.get(name)
        if found is None:
            text = f'Failed to pull image "{name}": this node has no such image{self._hint}'
            raise CannotStart("ErrImagePull", text)
        return found

    def get(self, name: str) -> Image | None:
        """Like `find`, but return None if `name` is not a process image."""
        if not self._are_allowed:
            return None
        repository, tag = split_image(name)
        if not repository or ".." in repository.split("/") or tag in (".", ".."):
            raise CannotStart("InvalidImageName", f'couldn\'t parse image name "{name}"')
        own = self._directory / repository / tag
        if (own / "image.json").is_file():
            return _read(own)
        path = f"{Path(sys.executable).parent}:{os.environ.get('PATH') or _PATH}"
        last = repository.rpartition("/")[2]
        if last == "python":
            return Image(command=[sys.executable], env={"PATH": path})
        if last in _MACHINE:
            return Image(command=["sh"], env={"PATH": path})
        if last == "pause":
            return Image(entrypoint=["sleep", "infinity"], env={"PATH": path})
        return None


def _read(directory: Path) -> Image:
    try:
        config = json.loads((directory / "image.json").read_text())
    except ValueError as error:
        text = f"{directory.name}: image.json is not valid JSON: {error}"
        raise CannotStart("ErrImagePull", text) from error
    image = image_of(config, os.environ.get("PATH") or _PATH, str(directory))
    return replace(image, env={**image.env, "PATH": f"{directory / 'bin'}:{image.env['PATH']}"})


def image_of(config: JsonObject, path: str = _PATH, working_directory: str = "/") -> Image:
    """Read an OCI image configuration; the other arguments are defaults."""
    env = dict(str(variable).partition("=")[::2] for variable in list_at(config, "Env"))
    return Image(
        [str(word) for word in list_at(config, "Entrypoint")],
        [str(word) for word in list_at(config, "Cmd")],
        {**env, "PATH": env.get("PATH") or path},
        string_at(config, "WorkingDir") or working_directory,
        list(object_at(config, "Volumes")),
    )

"""OCI images made of this machine's programs, and a registry for them on loopback."""

import hashlib
import io
import json
import os
import shutil
import socket
import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import bcrypt

from kvstore.testing.waiting import wait_until
from kvstore_kube.kubelet.node import architecture
from kvstore_kube.kubelet.oci.sources import libraries_of
from tests.support.ports import free_ports
from tests.support.programs import need

Layer = Mapping[str, bytes | Path | tuple[bytes, str]]
"""By path: a file's content, a file or directory to copy, or a tar type with a link's target."""
DIRECTORY = (tarfile.DIRTYPE, "")
USER, PASSWORD = "me", "sesame"


def program(name: str, place: str = "") -> Layer:
    """Return a layer with an installed program, by default in /bin, and its libraries."""
    need(name)
    path = Path(shutil.which(name) or "")
    return {
        place or f"bin/{name}": path,
        **{library[1:]: Path(library) for library in libraries_of(path)},
    }


def base() -> Layer:
    """Return a layer with BusyBox, and the user `app`."""
    busybox = program("busybox")
    tools = subprocess.check_output(["busybox", "--list"], text=True).split()
    return {
        **{f"bin/{tool}": (tarfile.SYMTYPE, "busybox") for tool in tools},
        **busybox,
        "etc/passwd": b"root:x:0:0::/root:\napp:x:70:71::/home/app:\n",
        "etc/group": b"root:x:0:\napp:x:71:\nstaff:x:50:app\n",
        "tmp": DIRECTORY,
    }


def _tar(layer: Layer) -> bytes:
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w", dereference=True) as tar:
        for name, content in layer.items():
            entry = tarfile.TarInfo(name)
            entry.mode = 0o777
            if isinstance(content, Path):
                tar.add(content, name)
            elif isinstance(content, bytes):
                entry.size = len(content)
                tar.addfile(entry, io.BytesIO(content))
            else:
                entry.type, entry.linkname = content
                tar.addfile(entry)
    return buffer.getvalue()


def archive(
    path: Path, *layers: Layer, machine: str = "", has_index: bool = False, **config: Any
) -> Path:
    """Write an OCI archive, which does not name its image; an index also has another platform."""
    files = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}

    def blob(kind: str, content: Any) -> dict[str, Any]:
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        digest = hashlib.sha256(data).hexdigest()
        files[f"blobs/sha256/{digest}"] = data
        media_type = f"application/vnd.oci.image.{kind}"
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(data)}

    parts = [blob("layer.v1.tar", _tar(layer)) for layer in layers]
    image = {"os": "linux", "architecture": machine or architecture(), "config": config}
    image["rootfs"] = {"type": "layers", "diff_ids": [part["digest"] for part in parts]}
    manifest = {"schemaVersion": 2, "config": blob("config.v1+json", image), "layers": parts}
    index = {"schemaVersion": 2, "manifests": [blob("manifest.v1+json", manifest)]}
    if has_index:
        index["manifests"].append(blob("manifest.v1+json", manifest | {"layers": []}))
        for entry, name in zip(index["manifests"], (image["architecture"], "mips"), strict=True):
            entry["platform"] = {"os": "linux", "architecture": name}
        index = {"schemaVersion": 2, "manifests": [blob("index.v1+json", index)]}
    path.write_bytes(_tar({**files, "index.json": json.dumps(index).encode()}))
    return path


def extracted(file: Path) -> str:
    """Extract an OCI archive, which skopeo reads only as root; return skopeo's name for it."""
    subprocess.run(["tar", "--one-top-level=layout", "-xf", file], cwd=file.parent, check=True)
    return f"oci:{file.parent}/layout"


class Registry:
    """A running registry."""

    def __init__(self, directory: Path, address: str) -> None:
        self.directory = directory
        self.address = address

    def push(self, name: str, *layers: Layer, **config: Any) -> str:
        """Upload an image, and return its full name."""
        source = archive(self.directory / "pushed.tar", *layers, **config)
        flags = ["--quiet", "--dest-tls-verify=false", f"--dest-creds={USER}:{PASSWORD}"]
        places = [extracted(source), f"docker://{self.address}/{name}"]
        subprocess.run(["skopeo", "copy", *flags, *places], check=True)
        return f"{self.address}/{name}"


@contextmanager
def running_registry(directory: Path, *, needs_login: bool = True) -> Iterator[Registry]:
    """Run `docker-registry` with its files in `directory`. The login is `USER`, `PASSWORD`."""
    need("docker-registry", "skopeo", "umoci")
    (port,) = free_ports(1)
    secret = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()
    (directory / "users").write_text(f"{USER}:{secret}\n")
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(directory)}},
        "http": {"addr": f"127.0.0.1:{port}"},
    }
    if needs_login:
        config["auth"] = {"htpasswd": {"realm": "tests", "path": "users"}}
    (directory / "config.yml").write_text(json.dumps(config))

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    command, env = ["docker-registry", "serve", "config.yml"], {"PATH": os.environ["PATH"]}
    with (
        (directory / "log").open("wb") as log,
        subprocess.Popen(command, cwd=directory, env=env, stdout=log, stderr=log) as process,
    ):
        try:
            wait_until(listens, timeout_s=60, what="the registry to listen")
            yield Registry(directory, f"127.0.0.1:{port}")
        finally:
            process.kill()

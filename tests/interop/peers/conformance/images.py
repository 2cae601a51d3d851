"""Substitutes for the images of the conformance specs, made of this machine's programs."""

import json
import shutil
import subprocess
import tarfile
from pathlib import Path
from typing import Any

from tests.support.containers.cluster import NGINX, output
from tests.support.containers.oci_images import DIRECTORY, Layer, Registry, base, program

Image = tuple[list[Layer], dict[str, Any]]
"""An image's layers and configuration."""
SHELL = b"""#!/bin/bash
# BusyBox's shell before 1.36 drops variables like `data-1`; bash keeps them.
if env | grep -q '^[^=]*[^=A-Za-z0-9_][^=]*='; then exec -a sh bash "$@"; fi
exec -a "$0" busybox "$@"
"""


def repo_list(registry: Registry) -> str:
    """Return the content of a KUBE_TEST_REPO_LIST file that points the specs at a registry."""
    keys = ("promoterE2eRegistry", "gcRegistry", "gcEtcdRegistry")
    return json.dumps(dict.fromkeys(keys, registry.address))


def push_all(registry: Registry, programs: Path, etcd: str) -> None:
    """Upload the substitutes under the tags that the specs use."""
    images = _images(programs, etcd, registry.directory)
    for listed in output(str(programs / "e2e.test"), "--list-images").split():
        name = listed.removeprefix(f"{registry.address}/")
        if image := images.get(name.rpartition(":")[0]):
            layers, config = image
            # The label gives each tag its own digest, as the originals have.
            registry.push(name, *layers, Labels={"name": name}, **config)


def _images(programs: Path, etcd: str, scratch: Path) -> dict[str, Image]:
    busybox = [base(), program("bash"), {"bin/sh": SHELL}]
    # A static BusyBox's shell would run its own `nc` and `ip` instead of these.
    tools = [*busybox, *map(program, ("curl", "dig", "getent", "ip", "nc", "ss"))]
    tools.append({"bin/sh": (tarfile.SYMTYPE, "bash")})
    agnhost = [*tools, program(str(programs / "agnhost"), "agnhost"), _agnhost_files(scratch)]
    nginx = [*busybox, program("nginx"), NGINX, {"data/index.html": b"It works!"}]
    nnp = Path(shutil.copy(programs / "nnp", scratch))
    nnp.chmod(0o4755)
    apiserver = program(str(programs / "sample-apiserver"), "sample-apiserver")

    def pet(name: str) -> Image:
        files = {"data.json": json.dumps({"image": f"{name}.jpg"}).encode()}
        # The ImageVolume spec recognizes the mounted image by the original's distribution.
        files["etc/os-release"] = b'NAME="a substitute for Alpine Linux"\n'
        return [*agnhost, files], {"Entrypoint": ["/agnhost"], "Cmd": ["test-webserver"]}

    return {
        "agnhost": (agnhost, {"Entrypoint": ["/agnhost"], "Cmd": ["pause"]}),
        "busybox": (busybox, {"Cmd": ["sh"]}),
        "etcd": ([base(), program(etcd, "usr/local/bin/etcd")], {"Cmd": ["etcd"]}),
        "glibc-dns-testing": (tools, {"Cmd": ["bash"]}),
        "kitten": pet("kitten"),
        "nautilus": pet("nautilus"),
        "nginx": (nginx, {"Cmd": ["nginx"], "StopSignal": "SIGQUIT"}),
        "nonewprivs": ([base(), program(str(nnp), "bin/nnp")], {"Cmd": ["nnp"]}),
        "pause": (
            [program("catatonit", "pause")],
            {"Entrypoint": ["/pause", "-P"], "User": "65535:65535"},
        ),
        "sample-apiserver": ([base(), apiserver], {"Entrypoint": ["/sample-apiserver"]}),
    }


def _agnhost_files(scratch: Path) -> Layer:
    key, certificate = scratch / "localhost.key", scratch / "localhost.crt"
    request = ["openssl", "req", "-x509", "-subj", "/CN=localhost", "-newkey", "rsa:2048", "-nodes"]
    subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    return {
        **{file.name: file.read_bytes() for file in (key, certificate)},
        "agnhost-2": (tarfile.SYMTYPE, "agnhost"),
        "uploads": DIRECTORY,
        "etc/passwd": b"root:x:0:0::/root:\nuser-defined-in-image:x:1000:1000::/:\n",
        "etc/group": b"root:x:0:\ngroup-defined-in-image:x:50000:user-defined-in-image\n",
    }

"""Adds images to the store, from registries, archives and local programs.

All functions raise ImageError or OSError, and leave the store unchanged if they do.
"""

import hashlib
import json
import os
import re
import shutil
import struct
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import IO

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kubelet.file_trees import path_of
from kvstore_kube.kubelet.node import architecture
from kvstore_kube.kubelet.oci import tools
from kvstore_kube.kubelet.oci.reference import Reference, parse
from kvstore_kube.kubelet.oci.store import ImageStore, StoredImage
from kvstore_kube.kubelet.oci.tools import ImageError

_LAYOUT = "layout:image"
_COPY = ("skopeo", "copy", "--quiet", "--remove-signatures", "--dest-compress-format=gzip")
"""umoci before 0.5 cannot read zstd. Layers that are in gzip already are copied as they are."""
_INDEX_BYTES_MAX = 4 << 20
_ELF_LAYOUTS = {b"\x7fELF\1": ("=28xI10xHH", "=II"), b"\x7fELF\2": ("=32xQ14xHH", "=I4xQ")}
"""For 32 and 64 bits: `e_phoff`, `e_phentsize` and `e_phnum`; then `p_type` and `p_offset`."""
_PT_INTERP = 3
_PATH_BYTES_MAX = 4096


async def pull(
    store: ImageStore,
    name: Reference,
    logins: JsonObject,
    report: Callable[[int], None],
    prefix: Sequence[str] = (),
) -> StoredImage:
    """Ask the registry which image a name means, and download it unless the store has it.

    `logins` is the `auths` of a Docker configuration. `report` gets the bytes received so far.
    """
    async with store.draft(name) as draft:
        with tempfile.TemporaryFile(dir=draft, buffering=0) as file:
            file.write(json.dumps({"auths": logins}).encode())
            flags = [f"authfile={path_of(file.fileno())}"]
            if name.is_loopback:
                flags.append("tls-verify=false")
            check = tools.Download(draft, report).check
            run = partial(
                tools.run, *prefix, directory=draft, check=check, descriptors=[file.fileno()]
            )
            manifest = await run(
                "skopeo", "inspect", "--raw", *(f"--{flag}" for flag in flags), f"docker://{name}"
            )
            digest = f"sha256:{hashlib.sha256(manifest).hexdigest()}"
            if name.digest not in ("", digest):
                raise ImageError(f"the registry sent a manifest with the digest {digest}")
            if not store.has(digest):
                source = f"docker://{name._replace(digest=digest)}"  # the tag may move meanwhile
                await run(*_COPY, *(f"--src-{flag}" for flag in flags), source, f"oci:{_LAYOUT}")
                await _unpack(store, draft, digest)
        return store.name(name, digest, is_loaded=False)


async def load_archive(store: ImageStore, archive: Path, name: str = "") -> StoredImage:
    """Add the one image of an OCI or Docker archive, by default under all names that it has."""
    oci_index, own_names, digests = _describe(archive)
    if not name and not own_names:
        raise ImageError("the archive does not name its image; use --name")
    reference, *aliases = map(parse, [name] if name else own_names)
    async with store.draft(reference, is_load=True) as draft:
        (draft / "archive").symlink_to(Path.cwd() / archive)  # skopeo splits paths at colons
        source = "docker-archive:archive"
        if oci_index:  # skopeo would restore the files' owners, which only root may
            extract = "tar", "--no-same-owner", "--one-top-level=source", "-xf", "archive"
            await tools.run(*extract, directory=draft)
            (draft / "source/index.json").unlink()  # it may be a symlink
            (draft / "source/index.json").write_text(json.dumps(oci_index))
            source = "oci:source"
        elif _is_gzip(archive):  # skopeo 1.9 fails on it
            (draft / "archive").rename(draft / "archive.gz")
            await tools.run("gzip", "-d", "--force", "--keep", "archive.gz", directory=draft)
        flags = f"--tmpdir={draft}", "--digestfile=digest"
        await tools.run(*_COPY, *flags, source, f"oci:{_LAYOUT}", directory=draft)
        digest = (draft / "digest").read_text()
        if not store.has(digest):
            await _unpack(store, draft, digest)
        for alias in aliases:
            store.name(alias, digest, is_loaded=True, other_digests=digests)
        return store.name(reference, digest, is_loaded=True, other_digests=digests)


def _is_gzip(archive: Path) -> bool:
    with archive.open("rb") as file:
        return file.read(2) == b"\x1f\x8b"


def _describe(archive: Path) -> tuple[JsonObject, list[str], list[str]]:
    """Return an index of one entry (empty for a Docker archive), and the image's names and digests.

    An OCI archive has an entry for each tag, and skopeo refuses to choose among them.
    """
    indexes = {}
    try:
        with tarfile.open(archive) as files:
            for entry in files:
                name = entry.name.removeprefix("./")
                if name in ("manifest.json", "index.json") and (file := files.extractfile(entry)):
                    indexes[name] = json.loads(file.read(_INDEX_BYTES_MAX))
                elif name.startswith("blobs/") and entry.isreg() and entry.size <= _INDEX_BYTES_MAX:
                    indexes |= _manifest_in(files.extractfile(entry))
    except (tarfile.TarError, EOFError, KeyError, ValueError) as error:
        text = "it is neither an ELF program nor a complete image archive (tar, gzip, bzip2 or xz)"
        raise ImageError(text) from error
    docker, oci = list_at(indexes, "manifest.json"), list_at(indexes, "index.json", "manifests")
    count = len(docker or {string_at(entry, "digest") for entry in oci})
    if count != 1:
        raise ImageError(f"expected an archive of one image, found {count} images")
    digests = list(_digests(oci, indexes))
    if docker:
        return {}, [str(tag) for tag in list_at(docker[0], "RepoTags")], digests
    index = {"schemaVersion": 2, "manifests": oci[:1]}
    return index, list(filter(None, map(_name_of, oci))), digests


def _manifest_in(blob: IO[bytes] | None) -> JsonObject:
    """Return a blob by the digest of its content, if it is a manifest or an index."""
    content = blob.read() if blob else b""
    if not content.lstrip().startswith(b"{") or b'"schemaVersion"' not in content:
        return {}
    return {f"sha256:{hashlib.sha256(content).hexdigest()}": json.loads(content)}


def _digests(entries: list[JsonObject], manifests: JsonObject) -> Iterator[str]:
    """Yield the digests of an index's entries for this platform, and of theirs in turn."""
    for entry in entries:
        digest = string_at(entry, "digest")
        if digest in manifests and string_at(entry, "platform", "architecture") in (
            "",
            architecture(),
        ):
            yield digest
            yield from _digests(list_at(manifests.pop(digest), "manifests"), manifests)


def _name_of(entry: JsonObject) -> str:
    keys = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
    names = (string_at(entry, "annotations", key) for key in keys)
    return next((name for name in names if ":" in name), "")  # others are only tags


async def _unpack(store: ImageStore, draft: Path, digest: str) -> None:
    run = partial(tools.run, directory=draft)
    config = json.loads(await run("skopeo", "inspect", "--config", f"oci:{_LAYOUT}"))
    platform = f"{string_at(config, 'os')}/{string_at(config, 'architecture')}"
    if platform != f"linux/{architecture()}":
        raise ImageError(f"the image is for {platform}, but this node is linux/{architecture()}")
    (draft / "image").mkdir()
    flags = ["--rootless"] if os.geteuid() else []
    await run("umoci", "raw", "unpack", *flags, f"--image={_LAYOUT}", "image/rootfs")
    await store.add(digest, draft / "image/rootfs", object_at(config, "config"))


async def load_program(store: ImageStore, program: Path, name: str, user: str = "") -> StoredImage:
    """Add an image that has only a program, in `/`, and its shared libraries."""
    reference = parse(name)
    if _machine_of(program) != _machine_of(Path(sys.executable)):
        raise ImageError(
            f"the program is for another architecture; build it for linux/{architecture()}"
        )
    files = {
        f"/{program.name}": program,
        **{library: Path(library) for library in libraries_of(program)},
    }
    # The image has no ld.so.cache, so the loader knows only its built-in directories.
    folders = sorted({str(Path(path).parent) for path in files})
    env = ["PATH=/", f"LD_LIBRARY_PATH={':'.join(folders)}"]
    config = {"Entrypoint": [f"/{program.name}"], "Env": env, "User": user}
    contents = hashlib.sha256(json.dumps(config).encode())
    async with store.draft(reference, is_load=True) as draft:
        rootfs = draft / "image/rootfs"
        for path, source in files.items():
            target = rootfs / os.path.normpath(path).lstrip("/")  # noqa: ASYNC240  # no I/O
            target.parent.mkdir(parents=True, exist_ok=True)
            contents.update(shutil.copyfile(source, target).read_bytes())
        for made in (rootfs, *rootfs.rglob("*")):
            made.chmod(0o755)
        (rootfs / "tmp").mkdir(exist_ok=True)
        (rootfs / "tmp").chmod(0o1777)
        digest = f"sha256:{contents.hexdigest()}"
        await store.add(digest, rootfs, config)
        return store.name(reference, digest, is_loaded=True)


def _machine_of(program: Path) -> bytes:
    """Return `e_machine` of a program's ELF header."""
    with program.open("rb") as file:
        return file.read(20)[18:]


def libraries_of(program: Path) -> list[str]:
    """Return the paths of a program's loader and shared libraries; none for a static one."""
    command = ["ldd", str(program.resolve())]
    listed = subprocess.run(command, capture_output=True, text=True, check=False).stdout  # noqa: S603
    if missing := re.findall(r"(\S+) => not found", listed):
        raise ImageError(f"this machine lacks its libraries: {', '.join(missing)}")
    # ldd calls a program that needs only the loader, such as a PIE of Go, statically linked.
    return list(
        dict.fromkeys([*re.findall(r"\s(/.*?)(?= \(0x| => )", listed), *_loader_of(program)])
    )


def _loader_of(program: Path) -> Iterator[str]:
    """Yield the path in a program's PT_INTERP segment, if it has one."""
    with program.open("rb") as file:
        header = file.read(64)
        if (layout := _ELF_LAYOUTS.get(header[:5])) is None:
            return
        try:
            table, entry_bytes, count = struct.unpack_from(layout[0], header)
            for number in range(count):
                file.seek(table + number * entry_bytes)
                kind, offset = struct.unpack_from(layout[1], file.read(entry_bytes))
                if kind == _PT_INTERP:
                    file.seek(offset)
                    loader = os.fsdecode(file.read(_PATH_BYTES_MAX).partition(b"\0")[0])
                    if not (loader.startswith("/") and Path(loader).is_file()):
                        raise ImageError(f"this machine lacks its loader, {loader!r}")
                    yield loader
        except (struct.error, ValueError, OverflowError) as error:
            raise ImageError("the program is truncated or damaged") from error

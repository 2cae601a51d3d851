"""Generate kvstore/wire/pb and kvstore/wire/proto from the .proto files.

    python tools/generate_proto.py           write the generated files
    python tools/generate_proto.py --check   exit 1, with a diff, if they are out of date

The sources are proto/etcd_api (the client API) and kvstore/wire/server_proto (all others).
kvstore/wire/proto is the copy of the client API that is installed with the package. Its files
import each other by their bare names, on which users' commands and module names depend. The
modules in kvstore/wire/pb are compiled from that copy, so reflection reports the same names.

The compiler has its own environment (`.venv-proto`, created on first use), so that its pinned
versions do not constrain kvstore's protobuf runtime.

The output differs from protoc's in that descriptors are added to `pb.pool.POOL` and imports are
relative. Each `*_pb2.py` is therefore generated here from its descriptor, while the stubs
(`*_pb2_grpc.py`, `*.pyi`) are protoc's with their imports rewritten.
"""

import argparse
import difflib
import os
import re
import subprocess
import sys
import tempfile
import venv
from collections.abc import Iterator
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet

ROOT = Path(__file__).resolve().parent.parent
CLIENT_API = ROOT / "proto" / "etcd_api"
SERVER_PROTO = ROOT / "kvstore" / "wire" / "server_proto"
INSTALLED_API = ROOT / "kvstore" / "wire" / "proto"
GENERATED = ROOT / "kvstore" / "wire" / "pb"
ENVIRONMENT = ROOT / ".venv-proto"
REQUIREMENTS = ("grpcio-tools==1.81.1", "mypy-protobuf==5.1.0")
LINE_WIDTH = 100
SERVER_ONLY = ("reflection.proto", "reflection_v1alpha.proto", "request_ids.proto")
"""The files that need no client stubs."""


def main() -> int:
    parser = argparse.ArgumentParser(description="Generate code from the .proto files.")
    parser.add_argument("--check", action="store_true", help="only compare; exit 1 on a difference")
    check: bool = parser.parse_args().check
    python = compiler()
    check_client_api(python)
    flat = {path.name: flattened(path) for path in CLIENT_API.glob("*.proto")}
    wanted = {
        INSTALLED_API / name: f"// {notice(CLIENT_API / name)}\n\n{text}"
        for name, text in flat.items()
    }
    wanted |= {GENERATED / name: text for name, text in generated_files(python, flat).items()}
    paths = (*INSTALLED_API.glob("*.proto"), *GENERATED.glob("*_pb2*"))
    present = {path: path.read_text() for path in paths}
    if check:
        difference = "".join(differences(present, wanted))
        sys.stdout.write(difference)
        return 1 if difference else 0
    for path in present.keys() - wanted.keys():
        path.unlink()
    for path, text in wanted.items():
        if present.get(path) != text:
            path.write_text(text)
    return 0


def compiler() -> Path:
    """Return the Python of the compiler's environment, which has exactly `REQUIREMENTS`."""
    python = ENVIRONMENT / "bin" / "python"
    stamp = ENVIRONMENT / "requirements"
    if not stamp.exists() or stamp.read_text().split() != list(REQUIREMENTS):
        venv.create(ENVIRONMENT, with_pip=True, clear=True)
        run(python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *REQUIREMENTS)
        stamp.write_text("\n".join(REQUIREMENTS) + "\n")
    return python


def check_client_api(python: Path) -> None:
    """Fail unless the client API compiles as users compile it: with `-I proto`."""
    options = (f"--proto_path={CLIENT_API.parent}", f"--descriptor_set_out={os.devnull}")
    run(python, "-m", "grpc_tools.protoc", *options, *sorted(CLIENT_API.glob("*.proto")))


def flattened(source: Path) -> str:
    """Return a file of the client API with bare imports; `kvstore proto --export` reverses this."""
    return re.sub(r'^import "etcd_api/', 'import "', source.read_text(), flags=re.MULTILINE)


def notice(source: Path) -> str:
    origin = source.relative_to(ROOT).as_posix()
    return f"Generated from {origin} by tools/generate_proto.py; do not edit."


def generated_files(python: Path, flat: dict[str, str]) -> dict[str, str]:
    """Return the text of every generated module by its name, given that of the flattened API."""
    sources = {
        path.name: path for folder in (CLIENT_API, SERVER_PROTO) for path in folder.glob("*.proto")
    }
    with tempfile.TemporaryDirectory() as directory:
        output = Path(directory)
        for name, text in flat.items():
            (output / name).write_text(text)
        descriptors = output / "descriptors"
        run(
            python,
            "-m",
            "grpc_tools.protoc",
            f"--proto_path={output}",
            f"--proto_path={SERVER_PROTO}",
            f"--plugin=protoc-gen-mypy={python.parent / 'protoc-gen-mypy'}",
            f"--descriptor_set_out={descriptors}",
            f"--grpc_python_out={output}",
            f"--mypy_out=quiet:{output}",
            f"--plugin=protoc-gen-mypy_grpc={python.parent / 'protoc-gen-mypy_grpc'}",
            f"--mypy_grpc_out=quiet:{output}",
            *sorted(sources),
        )
        files = FileDescriptorSet.FromString(descriptors.read_bytes()).file
        stubs = {path.name: path.read_text() for path in output.glob("*_pb2*")}
    generated: dict[str, str] = {}
    for file in files:
        module = module_name(file.name)
        texts = {
            f"{module}.py": message_module(file),
            f"{module}.pyi": relative_imports(stubs[f"{module}.pyi"]),
        }
        if file.service and file.name not in SERVER_ONLY:
            texts[f"{module}_grpc.py"] = stub_module(stubs[f"{module}_grpc.py"])
            texts[f"{module}_grpc.pyi"] = relative_imports(stubs[f"{module}_grpc.pyi"])
        generated |= {
            name: f"# {notice(sources[file.name])}\n{text}" for name, text in texts.items()
        }
    return generated


def module_name(proto: str) -> str:
    return proto.removesuffix(".proto") + "_pb2"


def message_module(file: FileDescriptorProto) -> str:
    """Return the module that defines the messages of `file` in our pool."""
    imports = "".join(
        f"from . import {module_name(name)} as _{module_name(name)}  # must be defined first\n"
        for name in file.dependency
    )
    literal = "\n".join(f"    {line}" for line in bytes_literals(file.SerializeToString()))
    return (
        f"{imports}from .pool import define as _define\n\n"
        f"DESCRIPTOR = _define(\n{literal},\n    globals(),\n)\n"
    )


def bytes_literals(data: bytes) -> Iterator[str]:
    """Split `data` into adjacent bytes literals that each fit on a line."""
    width = LINE_WIDTH - len("    b''")
    line = ""
    for byte in data:
        # Escaping byte by byte avoids an escape sequence that absorbs a following digit.
        spelled = repr(bytes([byte]))[2:-1] if byte != ord("'") else r"\'"
        if len(line) + len(spelled) > width:
            yield f"b'{line}'"
            line = ""
        line += spelled
    yield f"b'{line}'"


def relative_imports(text: str) -> str:
    return re.sub(r"^import (\w+_pb2) as ", r"from . import \1 as ", text, flags=re.MULTILINE)


def stub_module(text: str) -> str:
    """Return the gRPC stubs without their grpcio version check.

    The check requires the compiler's own version, although every supported grpcio works.
    """
    text, replaced = re.subn(
        r"\nGRPC_GENERATED_VERSION = .*?\n    \)\n", "", text, count=1, flags=re.DOTALL
    )
    assert replaced == 1, "grpcio-tools has changed the form of its version check"
    return relative_imports(text.replace("import warnings\n", ""))


def differences(present: dict[Path, str], wanted: dict[Path, str]) -> Iterator[str]:
    """Yield a unified diff from the committed files to the generated ones."""
    for path in sorted(present.keys() | wanted.keys()):
        name = path.relative_to(ROOT)
        yield from difflib.unified_diff(
            present.get(path, "").splitlines(keepends=True),
            wanted.get(path, "").splitlines(keepends=True),
            f"{name} (committed)",
            f"{name} (generated)",
        )


def run(*command: Path | str) -> None:
    subprocess.run(command, check=True)


if __name__ == "__main__":
    sys.exit(main())

"""Generate the data files of `kvstore_kube.kube_api`: JSON and protobuf field tags, and enums.

OpenAPI gives a field's type, but not its protobuf number or whether Go serializes it when empty.
Both are struct tags in k8s.io/api and related modules, which this script downloads with `go mod
download`. Run it after changing `RELEASE`.

In `go_fields.txt`, each line is a type, and each word a field in protobuf order: `name`, then `:N`
unless its number is the previous one plus one, `*` if it is a pointer, and `!` if it is serialized
even when empty. `^Type` is an embedded struct, whose fields are inlined in JSON but form a nested
message in protobuf. Fields without a JSON tag (in types with custom marshaling) have their protobuf
names.

In `enums.txt`, each line is a field whose type is marked `+enum`, followed by its allowed values,
separated by `|`.
"""

import json
import re
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

RELEASE = "v0.33.13"
DATA = Path(__file__).resolve().parent.parent / "cluster" / "kvstore_kube" / "kube_api" / "data"
MODULES = {
    "k8s.io/api": "io.k8s.api",
    "k8s.io/apimachinery": "io.k8s.apimachinery.pkg.apis",
    "k8s.io/apiextensions-apiserver": "io.k8s.apiextensions-apiserver.pkg.apis",
    "k8s.io/kube-aggregator": "io.k8s.kube-aggregator.pkg.apis",
}
PACKAGES = {"k8s.io/api": "."}
VERSIONS = ("v1", "v2")
STRUCT = re.compile(r"^type (\w+) struct \{\n(.*?)^\}", re.MULTILINE | re.DOTALL)
FIELD = re.compile(r"^\s*(?:(\w+)\s+)?([*\[\]\w.]+)\s+`(.*)`", re.MULTILINE)
JSON_TAG = re.compile(r'json:"([^"]*)"')
PROTOBUF_TAG = re.compile(r'protobuf:"\w+,(\d+),(?:[^"]*name=(\w+))?')
IMPORT = re.compile(r'^\s*(\w*)\s*"k8s.io/api/(\w+/\w+)"', re.MULTILINE)
WRAPPING = re.compile(r"^(?:\*|\[\]|map\[\w+\])+")
ENUM = re.compile(r"^// \+enum\n(?://.*\n)*type (\w+) string", re.MULTILINE)
CONSTANT = re.compile(
    r'^\s*(?:const )?(\w+)\s+(?:(\w+)\s*=|=\s*(\w+)\()\s*(?:"([^"]*)"|v1\.(\w+))', re.MULTILINE
)


def main() -> None:
    """Write both data files."""
    lines: list[str] = []
    enums = Enums()
    for module, name in MODULES.items():
        packages = module_directory(module) / PACKAGES.get(module, "pkg/apis")
        for directory in sorted(packages.glob("*/*")):
            if directory.name in VERSIONS and (directory / "generated.proto").exists():
                prefix = f"{name}.{directory.parent.name}.{directory.name}"
                found = structs(directory)
                lines += package_lines(found, prefix)
                enums.read(directory, found, prefix)
    header = (
        f"# Made by tools/generate_go_fields.py from Kubernetes {RELEASE}; it says how to read.\n"
    )
    for target, written in (("go_fields.txt", lines), ("enums.txt", enums.lines())):
        (DATA / target).write_text(header + "".join(f"{line}\n" for line in written))


def module_directory(module: str) -> Path:
    """Download `module` if necessary, and return its directory in the Go module cache."""
    command = ["go", "mod", "download", "-json", f"{module}@{RELEASE}"]
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    return Path(json.loads(done.stdout)["Dir"])


def sources(directory: Path) -> Iterator[str]:
    """Yield the contents of a package's handwritten source files."""
    for source in sorted(directory.glob("*.go")):
        if not source.name.startswith(("zz_", "generated")) and "_test" not in source.name:
            yield source.read_text()


def structs(directory: Path) -> dict[str, str]:
    """Return the bodies of a package's structs, sorted by name."""
    found: dict[str, str] = {}
    for source in sources(directory):
        found |= dict(STRUCT.findall(source))
    return dict(sorted(found.items()))


def package_lines(found: Mapping[str, str], prefix: str) -> list[str]:
    """Return a line for each struct of a package."""
    lines = []
    for name, body in found.items():
        words = field_words(body)
        if words:
            lines.append(f"{prefix}.{name}: {' '.join(words)}")
    return lines


def field_words(body: str) -> list[str]:
    """Return the encoded fields of one struct."""
    fields: dict[int, str] = {}
    for _, go_type, tags in FIELD.findall(body):
        number, tag = PROTOBUF_TAG.search(tags), JSON_TAG.search(tags)
        if number is None:
            continue
        name, _, options = (tag[1] if tag is not None else number[2]).partition(",")
        if "inline" in options:
            fields[int(number[1])] = f"^{go_type.rpartition('.')[2]}"
            continue
        pointer = "*" if go_type.startswith("*") else ""
        always = "" if "omitempty" in options else "!"
        fields[int(number[1])] = f"{name}|{pointer}{always}"
    words, expected = [], 1
    for number, word in sorted(fields.items()):
        name, _, flags = word.partition("|")
        words.append(f"{name}{'' if number == expected else f':{number}'}{flags}")
        expected = number + 1
    return words


class Enums:
    """Collects the enum fields and their allowed values."""

    def __init__(self) -> None:
        self._constants: dict[str, str] = {}
        self._values: dict[str, list[str]] = {}
        """The allowed values by type, such as `core/v1.Protocol`."""
        self._fields: list[tuple[str, str]] = []
        """Pairs of field and type."""

    def read(self, directory: Path, found: Mapping[str, str], prefix: str) -> None:
        """Add a package. Alphabetical order happens to put imported packages first."""
        own = f"{directory.parent.name}/{directory.name}"
        text = "\n".join(sources(directory))
        values: dict[str, list[str]] = {}
        for name, before, around, value, other in CONSTANT.findall(text):
            self._constants[name] = self._constants[other] if other else value
            values.setdefault(before or around, []).append(self._constants[name])
        for name in ENUM.findall(text):
            self._values[f"{own}.{name}"] = sorted(values[name])
        imported = {alias: place for alias, place in IMPORT.findall(text) if alias}
        for name in found:
            for field, package, kind in _typed_fields(found, name):
                place = imported.get(package, "core/v1") if package else own
                self._fields.append((f"{prefix}.{name}.{field}", f"{place}.{kind}"))

    def lines(self) -> list[str]:
        """Return one line per enum field."""
        return [
            f"{field}: {'|'.join(self._values[kind])}"
            for field, kind in self._fields
            if kind in self._values
        ]


def _typed_fields(found: Mapping[str, str], name: str) -> Iterator[tuple[str, str, str]]:
    """Yield the JSON name of each field of a struct, with the package and name of its type."""
    for _, go_type, tags in FIELD.findall(found.get(name, "")):
        package, _, kind = WRAPPING.sub("", go_type).rpartition(".")
        tag = JSON_TAG.search(tags)
        field, _, options = tag[1].partition(",") if tag is not None else ("", "", "")
        if "inline" in options:
            yield from _typed_fields(found, kind)
        elif field:
            yield field, package, kind


if __name__ == "__main__":
    main()

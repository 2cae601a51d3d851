"""Generate `kvstore_kube/kube_api/data` from the Go modules of each served Kubernetes release.

Run it as `python -m tools.generate_kubernetes_data`; it needs Go, for `go mod download`.

A line of a table is `KEY RELEASES: VALUE`, where RELEASES is
`34-35`, or `34-` if the line still holds for the newest release. The tables are:

* `resources.txt`: the resources and subresources that a release can serve, each with its kind
  and its storageVersionHash.
* `go_fields.txt`: a struct's fields in protobuf order. A word is the field's name, then `:N` unless
  its number is the previous one plus one, `*` if it is a pointer, `!` if it is serialized even when
  empty, and `~` if it is omitted when zero. `^Type` is an embedded struct, whose fields are inlined
  in JSON but form a nested message in protobuf.
* `enums.txt`: the values of a field whose type is marked `+enum`, separated by `|`.
* `field_gates.txt`, `field_defaults.txt`: a field's `+featureGate` and `+default`.
* `field_rules.txt`: a field's `+k8s:` validation tags, separated by `; `.
* `gates.txt`: the stage of each feature gate, then the gates that it depends on.
* `roles.txt`: the rules of each default role `NAMESPACE/NAME`, separated by `; `. A rule is
  `verbs | groups | resources [| names]` or `verbs | paths`; `-` stands for the core group.
* `role_bindings.txt`: each default binding's role, then its subjects as `Kind:[NAMESPACE/]NAME`.

`feature_gates.txt` has one column for each release.
"""

import json
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from pathlib import Path
from typing import Any

import yaml

from tools.go_types import Field, Types

PATCHES = {33: 13, 34: 4, 35: 12, 36: 8, 37: 2}
"""The patch release that is read of each minor release."""
DATA = Path(__file__).resolve().parent.parent / "cluster" / "kvstore_kube" / "kube_api" / "data"
HEADER = "# Made by tools/generate_kubernetes_data.py, which describes the format.\n"
MODULES = {
    "apimachinery": "pkg/apis/*/*",
    "api": "*/*",
    "apiextensions-apiserver": "pkg/apis/*/*",
    "kube-aggregator": "pkg/apis/*/*",
}
STABLE = ("v1", "v2")
NOT_RULES = re.compile(
    r"k8s:(deepcopy|prerelease|conversion|openapi|deprecated|supportsSubresource|isSubresource)"
)

Rows = Iterator[tuple[str, str]]


@dataclass(frozen=True)
class Source:
    """The source code of one release."""

    minor: int

    def module(self, name: str) -> Path:
        """Download a module of k8s.io if necessary, and return its directory."""
        version = f"v{int(name == 'kubernetes')}.{self.minor}.{PATCHES[self.minor]}"
        command = ["go", "mod", "download", "-json", f"k8s.io/{name}@{version}"]
        done = subprocess.run(command, check=True, capture_output=True, text=True)
        return Path(json.loads(done.stdout)["Dir"])

    @cached_property
    def root(self) -> Path:
        """The directory of the main repository."""
        return self.module("kubernetes")

    @cached_property
    def types(self) -> Types:
        """The types of the stable API versions, and of the others that can be served."""
        parsed = Types()
        for name, pattern in MODULES.items():
            root = self.module(name)
            for directory in sorted(root.glob(pattern)):
                if self._is_wanted(directory) and (directory / "generated.proto").exists():
                    parsed.read(directory, f"k8s.io/{name}/{directory.relative_to(root)}")
        return parsed

    def _is_wanted(self, package: Path) -> bool:
        served = f"api/discovery/apis__{package.parent.name}.*__{package.name}.json"
        return package.name in STABLE or any(self.root.glob(served))

    @cached_property
    def structs(self) -> Mapping[str, list[Field]]:
        """The structs of stable and beta versions, and those of alpha versions that they use."""
        known, reached = self.types.structs, {}
        waiting = [name for name in known if "alpha" not in name.split(".")[-2]]
        while waiting:
            name = self.types.resolved(waiting.pop())
            if name in known and name not in reached:
                reached[name] = known[name]
                waiting += [field.type for field in known[name]]
        return reached

    @cached_property
    def gates(self) -> Mapping[str, Mapping[str, Any]]:
        """The default, the lock and the stage of each feature gate."""
        file = self.root / "test/compatibility_lifecycle/reference/versioned_feature_list.yaml"
        return {
            gate["name"]: spec  # the last one that is not of a later release
            for gate in _yaml(file)
            for spec in gate["versionedSpecs"]
            if _version(spec["version"]) <= (1, self.minor)
            # By default, a server stays compatible with the release before its own.
            and _version(spec.get("minCompatibilityVersion", "1.0")) < (1, self.minor)
        }

    def fields(self) -> Iterator[tuple[str, Field]]:
        """Yield every field that a struct has in JSON, with the key `definition.field`."""
        for name in self.structs:
            for field in self.types.flattened(name):
                yield f"{name}.{field.name}", field


def _version(text: str) -> tuple[int, ...]:
    return tuple(map(int, text.split(".")))


def resources(source: Source) -> Rows:
    """Yield each resource and subresource of the discovery documents."""
    for file in (source.root / "api" / "discovery").glob("api*__v*.json"):
        document = json.loads(file.read_bytes())
        group, _, version = document["groupVersion"].rpartition("/")
        for resource in document["resources"]:
            yield (
                f"{group}/{version}/{resource['name']}",
                f"{resource['kind']} {resource.get('storageVersionHash', '')}".strip(),
            )


def go_fields(source: Source) -> Rows:
    """Yield the encoded fields of each struct."""
    for name, fields in source.structs.items():
        words, expected = [], 1
        for number, field in sorted({item.number: item for item in fields if item.number}.items()):
            place = "" if number == expected else f":{number}"
            expected = number + 1
            if field.name:
                words.append(f"{field.name}{place}{_flags(field)}")
            else:
                embedded = source.types.resolved(field.type)
                words.append(f"^{embedded.removeprefix(name.rpartition('.')[0] + '.')}{place}")
        if words:
            yield name, " ".join(words)


def _flags(field: Field) -> str:
    pointer = "*" if field.wrapping.startswith("*") else ""
    if "omitzero" in field.options:
        return f"{pointer}~"
    return pointer if "omitempty" in field.options else f"{pointer}!"


def enums(source: Source) -> Rows:
    """Yield the allowed values of each enum field."""
    for key, field in source.fields():
        kind = source.types.resolved(field.type)
        if {"enum", "k8s:enum"} & set(source.types.tags.get(kind, ())):
            yield key, "|".join(sorted(source.types.values[kind]))


def field_gates(source: Source) -> Rows:
    """Yield the feature gates that each field needs."""
    for key, field in source.fields():
        if gates := [tag.split()[0] for tag in _tagged(field, "featureGate=")]:
            yield key, " ".join(",".join(gates).split(","))


def field_defaults(source: Source) -> Rows:
    """Yield the default of each field, in JSON."""
    for key, field in source.fields():
        for value in _tagged(field, "default="):
            name = re.fullmatch(r"ref\((\w+)\)", value)
            yield key, json.dumps(source.types.constants[name[1]]) if name else value


def _tagged(field: Field, prefix: str) -> list[str]:
    return [tag.removeprefix(prefix) for tag in field.tags if tag.startswith(prefix)]


def field_rules(source: Source) -> Rows:
    """Yield the validation tags of each field, and of its type unless that is a struct."""
    types = source.types
    for key, field in source.fields():
        rules, kind = _rules(field.tags), types.resolved(field.type)
        if kind not in types.structs:
            each = "eachVal=" if "[" in field.wrapping else ""
            for rule in _rules(types.tags.get(kind, [])):
                level, _, rest = rule.rpartition(" ")
                values = f"={'|'.join(sorted(types.values[kind]))}" if rest == "enum" else ""
                rules.append(f"{level} {each}{rest}{values}".lstrip())
        if rules:
            yield key, "; ".join(rules)


def _rules(tags: list[str]) -> list[str]:
    """Shorten `k8s:beta(since: "1.37")=+k8s:format="a"` to `beta format=a`."""
    wanted = [tag for tag in tags if tag.startswith("k8s:") and not NOT_RULES.match(tag)]
    plain = [re.sub(r'\s+(?:#|//).*|\+?k8s:|["\s]', "", tag) for tag in wanted]
    return [re.sub(r"^(alpha|beta)(\(since:[\d.]+\))?=", r"\1 ", tag) for tag in plain]


def gates(source: Source) -> Rows:
    """Yield the stage and the dependencies of each feature gate."""
    text = (source.root / "pkg/features/kube_features.go").read_text()
    table = text.partition("FeatureGateDependencies = ")[2].partition("\n}")[0]
    needs = dict(re.findall(r"(\w+): +\{(.*?)\}", re.sub(r"\w+\.|//.*|,", "", table)))
    for name, spec in source.gates.items():
        known = [other for other in needs.get(name, "").split() if other in source.gates]
        yield name, " ".join([spec["preRelease"], *known])


def roles(source: Source) -> Rows:
    """Yield the rules of the default roles, except for the roles that aggregate others."""
    for key, role in _policy(source, "roles"):
        if role["rules"]:
            yield key, "; ".join(map(_rule, role["rules"]))


def _rule(rule: Mapping[str, list[str]]) -> str:
    parts = ("verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs")
    return " | ".join(
        " ".join(word or "-" for word in rule[part]) for part in parts if part in rule
    )


def role_bindings(source: Source) -> Rows:
    """Yield the role and the subjects of the default bindings."""
    for key, binding in _policy(source, "role-bindings"):
        subjects = [
            f"{subject['kind']}:{_key(subject).removeprefix('/')}"
            for subject in binding.get("subjects", ())
        ]
        yield key, " ".join([binding["roleRef"]["name"], *subjects])


def _policy(source: Source, kind: str) -> Iterator[tuple[str, Any]]:
    directory = source.root / "plugin/pkg/auth/authorizer/rbac/bootstrappolicy/testdata"
    for file in directory.glob(f"*-{kind}.yaml"):
        for item in _yaml(file)["items"]:
            yield _key(item["metadata"]), item


def _key(named: Mapping[str, str]) -> str:
    return f"{named.get('namespace', '')}/{named['name']}"


def _yaml(file: Path) -> Any:
    return yaml.load(file.read_bytes(), yaml.CSafeLoader)


TABLES: Mapping[str, Callable[[Source], Rows]] = {
    "resources": resources,
    "go_fields": go_fields,
    "enums": enums,
    "field_gates": field_gates,
    "field_defaults": field_defaults,
    "field_rules": field_rules,
    "gates": gates,
    "roles": roles,
    "role_bindings": role_bindings,
}


def merged(tables: Mapping[int, Mapping[str, str]]) -> Iterator[str]:
    """Yield one line for each run of releases in which a key has the same value."""
    for key in sorted({key for table in tables.values() for key in table}):
        values = {minor: table.get(key) for minor, table in tables.items()}
        for value, run in groupby(values, values.get):
            minors = list(run)
            last = "" if minors[-1] == max(tables) else minors[-1]
            if value is not None:
                yield f"{key} {minors[0]}-{last}: {value}"


def gate_states(source: Source) -> Rows:
    """Yield the state of each feature gate, as a letter."""
    for name, spec in source.gates.items():
        letter = "t" if spec["default"] else "f"
        yield name, letter.upper() if spec["lockToDefault"] else letter


def gate_lines(sources: list[Source]) -> Iterator[str]:
    """Yield the lines of `feature_gates.txt`."""
    yield "# t, f: the default. T, F: locked to it. '.': the release does not have the gate."
    states = [dict(gate_states(source)) for source in sources]
    for name in sorted({name for gates in states for name in gates}):
        yield f"{name} {''.join(gates.get(name, '.') for gates in states)}"


def main() -> None:
    """Write all data files."""
    sources = [Source(minor) for minor in PATCHES]
    files = {
        name: merged({source.minor: dict(rows(source)) for source in sources})
        for name, rows in TABLES.items()
    }
    for name, lines in (files | {"feature_gates": gate_lines(sources)}).items():
        (DATA / f"{name}.txt").write_text(HEADER + "".join(f"{line}\n" for line in lines))


if __name__ == "__main__":
    main()

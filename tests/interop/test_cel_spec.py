"""Our CEL against cel-spec's conformance data; run by `scripts/cel_spec.sh`.

Each case must pass, unless it needs something that Kubernetes' CEL lacks too, or cel-go itself
departs from it. `LACKING` and `AS_CEL_GO` name those, and the test prints how many there are.
"""

import codecs
import math
import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.kube_api.cel import CompileError, Environment, compile_expression, types
from kvstore_kube.kube_api.cel.values import Optional, UInt, to_key

DATA = os.environ.get("KVSTORE_CEL_SPEC", "")
pytestmark = pytest.mark.skipif(not DATA, reason="run by tests/interop/scripts/cel_spec.sh")

LACKING = {
    "protobuf messages and enums": r"^(dynamic|enums|proto2|proto2_ext|proto3|wrappers)/"
    r"|TestAllTypes|google\.protobuf\.\w+ ?\{|object_value|message_type",
    "the math, encoders, bindings and block extensions": r"^(math|encoders|bindings|block)_ext/",
    "containers": r"'container': \[",
    "functions that the case declares": r"'function': \[",
}
"""Patterns for the name of a case, followed by its content."""
AS_CEL_GO = {
    "string.format of version 2": r"string_ext/format/.*(scientific|NaN|infinity|list|map).*",
    "any scalar is a key; the last wins": r"fields/.*/map_(key_(float|null)|value_repeat).*",
    "a scalar has no fields": r"optionals/.*/map_(null_entry_no_such_key|present_key_invalid.*)",
    "a search may start beyond the end": r"string_ext/value_errors/(last)?indexof_out_of_range",
    "null widens an optional": r"type_deduction/.*/null_assignable_to_abstract_parameter_candidate",
}
"""Cases in which Kubernetes' cel-go does not follow the specification, and we follow cel-go."""

Message = dict[str, list[Any]]
_TOKEN = re.compile(r"""\s+|#.*|("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\[[\w./]+\]|[-+\w.]+|\S)""")


def _bytes(literal: str) -> bytes:
    def plain(escape: re.Match[str]) -> str:
        """Replace the escapes that Python's bytes lack."""
        if escape[1] or escape[2]:
            return chr(int(escape[1] or escape[2], 16))
        return "?" if escape[0] == "\\?" else escape[0]

    text = re.sub(r"\\u(\w{4})|\\U(\w{8})|\\.", plain, literal[1:-1])
    return codecs.escape_decode(text.encode())[0]


def _message(tokens: list[str]) -> Message:
    """Read protobuf's text format, without a schema, from the end of `tokens`."""
    fields: Message = defaultdict(list)
    while tokens and (name := tokens.pop()) not in "}>":
        if name in ",;":
            continue
        if tokens[-1] == ":":
            tokens.pop()
        if tokens[-1] != "[":
            fields[name].append(_field(tokens))
            continue
        while tokens.pop() != "]":
            fields[name] += [] if tokens[-1] == "]" else [_field(tokens)]
    return dict(fields)


def _field(tokens: list[str]) -> Any:
    if tokens[-1][0] not in "\"'":
        word = tokens.pop()
        return _message(tokens) if word in "{<" else word
    data = b""
    while tokens[-1][0] in "\"'":
        data += _bytes(tokens.pop())
    return data


def _cases() -> Iterator[tuple[str, Message]]:
    for path in sorted(Path(DATA).glob("*.textproto")):
        tokens = [token for token in _TOKEN.findall(path.read_text()) if token]
        for section in _message(["}", *reversed(tokens)]).get("section", []):
            for case in section.get("test", []):
                yield f"{path.stem}/{section['name'][0].decode()}/{case['name'][0].decode()}", case


def _value(message: Message) -> Any:
    ((kind, (content,)),) = message.items()
    return {
        "null_value": lambda: None,
        "bool_value": lambda: content == "true",
        "int64_value": lambda: int(content),
        "uint64_value": lambda: UInt(content),
        "double_value": lambda: float(content),
        "string_value": lambda: content.decode(),  # noqa: PLW0108
        "bytes_value": lambda: content,
        "type_value": lambda: types.Type(content.decode()),
        "list_value": lambda: [_value(item) for item in content.get("values", [])],
        "map_value": lambda: {
            to_key(_value(entry["key"][0])): _value(entry["value"][0])
            for entry in content.get("entries", [])
        },
    }[kind]()


def _type(message: Message) -> types.Type:
    ((kind, (content,)),) = message.items()
    return {
        "primitive": lambda: types.NAMED[content.lower().removesuffix("64")],
        "null": lambda: types.NULL,
        "dyn": lambda: types.DYN,
        "well_known": lambda: types.NAMED[f"google.protobuf.{content.title()}"],
        "list_type": lambda: types.list_of(_type(content["elem_type"][0])),
        "map_type": lambda: types.map_of(
            _type(content["key_type"][0]), _type(content["value_type"][0])
        ),
        "abstract_type": lambda: types.optional_of(_type(content["parameter_types"][0])),
        "type": lambda: types.type_of(_type(content)),
    }[kind]()


def _same(got: Any, wanted: Any) -> bool:
    if type(got) is not type(wanted) or isinstance(got, Optional):
        return False
    if isinstance(got, list):
        return len(got) == len(wanted) and all(map(_same, got, wanted))
    if isinstance(got, dict):
        return got.keys() == wanted.keys() and all(_same(got[key], wanted[key]) for key in got)
    return got == wanted or (isinstance(got, float) and math.isnan(got) and math.isnan(wanted))


def _problem(case: Message) -> str:
    """Return how a case fails, or ""."""
    values = {
        binding["key"][0].decode(): _value(binding["value"][0]["value"][0])
        for binding in case.get("bindings", [])
    }
    declared = dict.fromkeys(values, types.DYN) | {
        declaration["name"][0].decode(): _type(declaration["ident"][0]["type"][0])
        for declaration in case.get("type_env", [])
    }
    must_fail = "eval_error" in case or "any_eval_errors" in case
    try:  # as a stored expression, because Kubernetes refuses new ones with mixed lists
        program = compile_expression(
            case["expr"][0].decode(), Environment(declared), is_stored=True
        )
    except CompileError as error:
        is_foreseen = "disable_check" in case or "instantiation failed" in str(error)
        return "" if must_fail and is_foreseen else str(error)
    (typed,) = case.get("typed_result", [{}])
    if "deduced_type" in typed and program.type != _type(typed["deduced_type"][0]):
        return f"has the type {program.type}"
    if "check_only" in case:
        return ""
    got, error, _ = program.run(values)
    if must_fail or error:
        return "" if must_fail and error else error or f"gives {got!r}, not an error"
    (wanted,) = case.get("value") or typed.get("result") or [{"bool_value": ["true"]}]
    return "" if _same(got, _value(wanted)) else f"gives {got!r}, not {_value(wanted)!r}"


def test_every_case_passes_that_kubernetes_can_run(capsys: pytest.CaptureFixture[str]) -> None:
    counts: Counter[str] = Counter()
    failures = []
    for name, case in _cases():
        lacks = [what for what, pattern in LACKING.items() if re.search(pattern, f"{name} {case}")]
        problem = "" if lacks else _problem(case)
        known = [why for why, pattern in AS_CEL_GO.items() if re.fullmatch(pattern, name)]
        if lacks:
            counts[f"left out: {lacks[0]}"] += 1
        elif "disable_check" in case and problem.startswith("compilation failed"):
            counts["left out: evaluation without the type checker"] += 1
        elif problem and known:
            counts[f"as cel-go: {known[0]}"] += 1
        elif problem:
            failures.append(f"{name}: {case['expr'][0].decode()}: {problem}")
        else:
            counts["passed"] += 1
    with capsys.disabled():
        print("", *(f"{count:5} {what}" for what, count in counts.most_common()), sep="\n")
    assert counts["passed"] > 1000
    assert not failures, "\n".join(failures)

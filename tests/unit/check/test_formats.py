"""The formats and dialects in which other tools publish their histories."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.check import MalformedHistory, check, parse_history
from kvstore.cli.umbrella import main

STALE = [
    (0, "invoke", "write", 1),
    (0, "ok", "write", 1),
    ("nemesis", "info", "start", None),
    (1, "invoke", "cas", [1, 2]),
    (1, "ok", "cas", [1, 2]),
    (2, "invoke", "write", 3),
    (2, "info", "write", 3),
    (0, "invoke", "read", None),
    (0, "ok", "read", 1),
]
OBJECTS = [dict(zip(("process", "type", "f", "value"), entry, strict=True)) for entry in STALE]


def lines(template: str, entries: list[tuple[object, ...]] = STALE) -> str:
    def edn(value: object) -> str:
        return "nil" if value is None else f":{value}" if isinstance(value, str) else str(value)

    return "".join(template.format(*map(edn, entry)) + "\n" for entry in entries)


MAPS = "{{:process {} :type {} :f {} :value {}}}"
TEXTS = {
    "edn": lines(MAPS),
    "edn, a vector": f"; a comment\n[{lines(MAPS)}]",
    "edn, tuples": lines("[{} {} {} {}]"),
    "jepsen-json": json.dumps(OBJECTS),
    "jepsen-json, indented": json.dumps(OBJECTS, indent=2),
    "jepsen-json, lines": "\n".join(map(json.dumps, OBJECTS)),
    "jepsen-log": lines("INFO  jepsen.util - {}\t{}\t{}\t{}"),
    "jepsen-log, history.txt": lines("{}\t{}\t{}\t{}").replace("\n", "\r\n"),
    "jepsen-log, with other lines": "INFO [main] jepsen.core: Running {:name (\n"
    + lines("10:00:00,1{{GMT}}\tINFO\t[w 0] jepsen.util: {}\t{}\t{}\t{}"),
}


@pytest.mark.parametrize("name", TEXTS)
def test_each_format_is_recognized_by_its_content(name: str, tmp_path: Path) -> None:
    assert parse_history(TEXTS[name]).bands
    assert check(parse_history(TEXTS[name])).violation.operations == (0, 1, 3)
    path = tmp_path / "history.txt"
    path.write_text(TEXTS[name])
    for options, code in (
        ([], 1),
        (["--format", name.split(",", maxsplit=1)[0]], 1),
        (["--format", "jsonl"], 2),
    ):
        assert CliRunner().invoke(main, ["check", str(path), *options]).exit_code == code


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("name,value\n", "does not look like a history"),
        ('[{"type": "invoke",\n', "invalid JSON.*line 2"),
        ("0 :invoke :read nil\n0 :ok :read [1\n", "line 2: the EDN ends"),
        ("{:process 0 :f :read}", 'entry 1 has no :type: {"process": 0'),
    ],
)
def test_a_text_that_is_no_history_is_refused(text: str, message: str) -> None:
    with pytest.raises(MalformedHistory, match=message):
        parse_history(text)


def calls(*done: tuple[object, str, str, str]) -> str:
    """Return EDN for sequential calls: the process, the function, and both values."""
    return "".join(
        f"{{:process {process} :type :{kind} :f :{function} :value {value} :time 0}}\n"
        for process, function, *values in done
        for kind, value in zip(("invoke", "ok"), values, strict=True)
    )


@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        pytest.param(
            "{:type :invoke :value [[:append 1 1]]} {:type :ok :value [[:append 1 1]]}"
            "{:type :invoke :value [[:r 1 nil]]} {:type :ok :value [[:r 1 []]]}",
            "violated",
            id="Elle's examples have no :f and no :process",
        ),
        pytest.param(
            calls(
                (0, "txn", "[[:read :x nil]]", "[[:read :x 0]]"),
                (0, "txn", "[[:write :x 1]]", "[[:write :x 1]]"),
                (0, "txn", "[[:read :x nil]]", "[[:read :x nil]]"),
            ),
            "holds",
            id="a multi-register starts with any value, and nil is no read",
        ),
        pytest.param(
            calls(*((0, "txn", "[[:read :x nil]]", f"[[:read :x {n}]]") for n in (0, 1))),
            "violated",
            id="a multi-register has one initial value",
        ),
        pytest.param(
            calls((":alice", "write", "1", "1"), (0, "read", "nil", "1")),
            "holds",
            id="a named process is a client",
        ),
        pytest.param(
            calls((0, "write", "1", "1"), (0, "read", "nil", "nil")),
            "violated",
            id="the position orders equal times",
        ),
        pytest.param(
            calls((0, "acquire", "nil", "nil"), (5, "release", "nil", "nil")),
            "holds",
            id="a mutex has no owner",
        ),
        pytest.param(
            calls((0, "write", "[7 1]", "[7 1]"), (0, "cas", "[7 [1 2]]", "[7 [1 2]]")),
            "holds",
            id="independent keys without reads",
        ),
        pytest.param(
            calls((0, "read", "nil", "0"), (0, "cas", "[0 1]", "[0 1]")),
            "holds",
            id="a register may start at 0",
        ),
        pytest.param(
            calls((0, "read", "[7 nil]", "[7 nil]"), (0, "read", "[8 nil]", "[8 0]")),
            "violated",
            id="registers do not start at both nil and 0",
        ),
        pytest.param(
            calls((0, "read", "nil", "0"), (0, "write", "1", "1"), (0, "read", "nil", "0")),
            "violated",
            id="the initial 0 does not come back",
        ),
        pytest.param(
            calls((0, "write", "nil", "3"), (0, "read", "nil", "3")),
            "holds",
            id="only the completion has the value written",
        ),
        pytest.param(
            calls(
                (0, "write", "[7 1]", "[7 1]"),
                (0, "cas", "[7 [1 2]]", "[7 [1 2]]"),
                (0, "read", "[7 2]", "[7 2]"),
            ),
            "holds",
            id="independent keys with results in the invocations",
        ),
        pytest.param(
            calls(*((n, "acquire", f"[{n} nil]", f"[{n} nil]") for n in (0, 1))),
            "holds",
            id="independent mutexes",
        ),
        pytest.param(
            calls(
                (0, "write", "[7 [nil 3]]", "[7 [1 3]]"), (0, "read", "[7 [nil nil]]", "[7 [1 3]]")
            ),
            "unknown",
            id="a versioned register",
        ),
        pytest.param(
            calls(
                (0, "txn", "[[:append :x 1]]", "[[:append :x 1]]"),
                (0, "txn", "[[:r :x]]", "[[:r :x [1]]]"),
            ),
            "holds",
            id="a read is invoked without a value",
        ),
        *(
            pytest.param(
                "{:process 0 :type :invoke :f :read :time 1}"
                "{:process 1 :type :invoke :f :write :value 3 :time 2}"
                "{:process 1 :type :ok :f :write :value 3 :time 2}"
                f"{{:process 0 :type :ok :f :read :value 3 :time {time}}}",
                "holds",
                id=f"the position counts if a completion has the time {time}",
            )
            for time in (1, 0, -1)
        ),
        pytest.param(
            calls((0, "add", "7", "7"), (0, "read", "nil", "7")), "unknown", id="a counter"
        ),
        pytest.param(calls((0, "read", "nil", "{0 10}")), "unknown", id="a bank"),
        pytest.param(
            calls((0, "put", "1", "1"), (0, "get", "nil", "2")), "unknown", id="another get"
        ),
    ],
)
def test_dialects(text: str, verdict: str) -> None:
    assert check(parse_history(text)).verdict == verdict

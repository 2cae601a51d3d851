"""Converts the histories of Jepsen, Knossos and Elle into a `History`.

`:fail` maps to refused, and `:info` to unknown. Registers (including `jepsen.independent`), mutexes
and transactions get the arguments of the built-in checks; any other operation keeps its `value`,
for a model of the user's. A nemesis fault lasts from its `start...` to the `stop...` with the same
suffix.
"""

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from math import nextafter
from sys import float_info

from kvstore.check.edn import Edn, Keyword, read_edn
from kvstore.check.history import FOREVER, Band, History, Operation, Outcome
from kvstore.check.json_value import Fields, Json, MalformedHistory, frozen
from kvstore.check.micro_operations import micro_operations
from kvstore.check.models import key_of
from kvstore.check.wording import short

_OUTCOMES = {"ok": Outcome.OK, "fail": Outcome.REFUSED, "info": Outcome.UNKNOWN}
_NANOSECONDS = 1e9
_FUNCTIONS = {"r": "r", "w": "w", "append": "append", "read": "r", "write": "w"}
"""Elle's micro-operations, and those of Knossos' multi-register."""
_REGISTER = frozenset({"read", "write", "cas"})


@dataclass(slots=True)
class _Entry:
    """An invocation or a completion."""

    type: str
    process: Json
    function: str
    value: Json
    record: Fields
    time: float = 0.0

    @property
    def caller(self) -> Hashable:
        """Examples written by hand omit the process; their operations are paired by function."""
        return frozen(self.process), self.function if self.process is None else ""


def read_jepsen(text: str) -> History:
    """Parse a history in EDN, given as a vector of operations or as consecutive operations.

    Raises:
        MalformedHistory: the text is not such a history.
    """
    return from_jepsen(map(json_of, read_edn(text)))


def json_of(value: Edn) -> Json:
    """Convert EDN to JSON; a keyword becomes its name."""
    if isinstance(value, Keyword):
        return value.name
    if isinstance(value, tuple):
        return [json_of(item) for item in value]
    if isinstance(value, dict):
        return {str(json_of(name)): json_of(item) for name, item in value.items()}
    return value


def from_jepsen(values: Iterable[Json]) -> History:
    """Convert Jepsen's operations, or arrays of them.

    Raises:
        MalformedHistory: they are not a history.
    """
    entries = [_entry(number, record) for number, record in enumerate(_records(values), start=1)]
    _fill_in_invocations(entries)
    _set_times(entries)
    _rename_versioned(entries)
    is_keyed = _is_keyed(entries)
    operations: list[Operation] = []
    open_of: dict[Hashable, int] = {}
    nemesis: list[tuple[str, float]] = []
    for entry in entries:
        caller = entry.caller
        is_remark = entry.type == "info" and caller not in open_of
        if entry.process == "nemesis" or (is_remark and not isinstance(entry.process, int)):
            nemesis.append((entry.function, entry.time))
        elif entry.type == "invoke":
            if caller in open_of:
                raise MalformedHistory(
                    f"process {entry.process} invokes twice without a completion"
                )
            open_of[caller] = len(operations)
            operations.append(_invoked(len(operations), entry, is_keyed=is_keyed))
        elif entry.type in _OUTCOMES and caller in open_of:
            index = open_of.pop(caller)
            operations[index] = _completed(operations[index], entry, is_keyed=is_keyed)
        else:
            raise MalformedHistory(
                f"process {entry.process} has {entry.type!r} without an invocation"
            )
    if any(_is_multi_register(entry.value) for entry in entries):
        operations += _initial_writes(operations)
    operations += _initial_zeros(operations)
    return History(operations=tuple(operations), bands=tuple(_bands(nemesis)))


def _records(values: Iterable[Json]) -> Iterator[Fields]:
    for value in values:
        match value:
            case Mapping():
                yield value
            case [process, "invoke" | "ok" | "fail" | "info" as kind, function, argument]:
                yield {"process": process, "type": kind, "f": function, "value": argument}
            case [*inner]:
                yield from _records(inner)
            case _:
                raise MalformedHistory(f"{short(value)} is not an operation")


def _entry(number: int, record: Fields) -> _Entry:
    kind, value = record.get("type"), record.get("value")
    function = "txn" if _is_transaction(value) else record.get("f")
    if function is None and (kind != "invoke" or value == []):
        function = "txn"  # Elle's examples have no :f
    if not isinstance(kind, str) or not isinstance(function, str):
        missing = "f" if isinstance(kind, str) else "type"
        raise MalformedHistory(f"entry {number} has no :{missing}: {short(record)}")
    return _Entry(kind, record.get("process"), function, value, record)


def _steps(value: Json) -> list[tuple[str, Json, Json]]:
    """Return the micro-operations in `value`; none unless it consists of them."""
    steps = []
    for item in value if isinstance(value, list) else ():
        match item:
            case [str() as function, key, argument] if function in _FUNCTIONS:
                steps.append((function, key, argument))
            case ["r", key]:  # Elle allows this in an invocation
                steps.append(("r", key, None))
            case _:
                return []
    return steps


def _is_transaction(value: Json) -> bool:
    return bool(_steps(_keyed_steps(value)[1]))


def _keyed_steps(value: Json) -> tuple[Json, Json]:
    match value:
        case [key, inner] if _steps(inner):
            return key, inner
        case _:
            return None, value


def _is_multi_register(value: Json) -> bool:
    return any(function in {"read", "write"} for function, _, _ in _steps(_keyed_steps(value)[1]))


def _pairs(entries: Iterable[_Entry]) -> Iterator[tuple[_Entry, _Entry]]:
    """Yield each invocation of a client that has a completion, with that completion."""
    open_of: dict[Hashable, _Entry] = {}
    for entry in entries:
        if entry.type == "invoke" and entry.process != "nemesis":
            open_of[entry.caller] = entry
        elif entry.caller in open_of:
            yield open_of.pop(entry.caller), entry


def _fill_in_invocations(entries: Sequence[_Entry]) -> None:
    """As in Knossos, a client may choose what to write after the invocation."""
    for invocation, completion in _pairs(entries):
        if invocation.function in {"write", "cas"} and invocation.value is None:
            invocation.value = completion.value


def _rename_versioned(entries: Sequence[_Entry]) -> None:
    """Keep the register check from the (version, value) pairs of Jepsen's tests of etcd."""
    reads = (e.value for e in entries if (e.type, e.function) == ("invoke", "read"))
    if any(isinstance(value, list) and [None, None] in (value, *value[1:]) for value in reads):
        for entry in entries:
            if entry.function in _REGISTER:
                entry.function = f"versioned-{entry.function}"


def _set_times(entries: Sequence[_Entry]) -> None:
    """Use `:time` if it is usable, else the position. The position also breaks ties."""
    is_timed = _is_timed(entries)
    now = 0.0
    for place, entry in enumerate(entries):
        if not is_timed:
            now = float(place)
        elif (time := _time_of(entry)) is not None:
            now = time / _NANOSECONDS
        entry.time = now
    previous = -FOREVER
    for entry in sorted(entries, key=lambda entry: entry.time):
        previous = entry.time = max(entry.time, nextafter(previous, FOREVER))


def _is_timed(entries: Sequence[_Entry]) -> bool:
    """Knossos and Elle ignore `:time`, so a completion may just have kept its invocation's."""
    if any(_time_of(entry) is None and entry.process != "nemesis" for entry in entries):
        return False
    durations = [(_time_of(end) or 0) - (_time_of(start) or 0) for start, end in _pairs(entries)]
    return not durations or (min(durations) >= 0 and max(durations) > 0)


def _time_of(entry: _Entry) -> float | None:
    time = entry.record.get("time")
    if not isinstance(time, int | float) or time == -1:  # the default in jepsen.history
        return None
    return time if abs(time) < float_info.max else None


def _is_keyed(entries: Sequence[_Entry]) -> bool:
    """Whether values are (key, value) pairs: (key, nil), or (key, (old, new)) for a cas."""
    shapes = []
    for entry in entries:
        match entry.type, entry.function, entry.value:
            case "invoke", "read" | "acquire" | "release", [_, None]:
                shapes.append(True)
            case "invoke", "cas", [int() | str(), [_, _]]:
                shapes.append(True)
            case "invoke", "read", [_, _]:
                pass  # Knossos copies the result into the invocation
            case "invoke", "read" | "cas", _:
                shapes.append(False)
            case _:
                pass
    return bool(shapes) and all(shapes)


def _split(entry: _Entry, *, is_keyed: bool) -> tuple[Json, Json]:
    match entry.value:
        case [key, inner] if is_keyed:
            return key, inner
        case _:
            return entry.record.get("key"), entry.value


def _invoked(index: int, entry: _Entry, *, is_keyed: bool) -> Operation:
    key, value = _split(entry, is_keyed=is_keyed)
    arguments: dict[str, Json] = {} if key is None else {"key": str(key)}
    match entry.function, value:
        case "cas", [old, new]:
            arguments |= {"old": old, "new": new}
        case "txn", _ if _is_transaction(entry.value) or not entry.value:
            arguments = {"ops": _micro(entry)}
        case "release", _:
            # Knossos' mutex has no owner, and a client is a new process after an :info.
            arguments["force"] = True
        case ("read", _) | ("acquire", None):
            pass
        case _:
            arguments["value"] = value
    kind = entry.function
    if kind == "txn":  # our own `txn` is etcd's
        kind = "transaction" if "ops" in arguments else "jepsen-txn"
    return Operation(
        index=index,
        client="" if entry.process is None else str(entry.process),
        kind=kind,
        arguments=arguments,
        invoked=entry.time,
        returned=FOREVER,
        outcome=Outcome.UNKNOWN,
    )


def _completed(operation: Operation, entry: _Entry, *, is_keyed: bool) -> Operation:
    result: Json = None
    if entry.type == "ok":
        match operation.kind:
            case "cas":
                result = True
            case "transaction":
                result = {"ops": _micro(entry)} if _is_transaction(entry.value) else None
            case "write" | "acquire" | "release":
                pass
            case _:
                _, result = _split(entry, is_keyed=is_keyed)
    return replace(
        operation,
        returned=entry.time,
        outcome=_OUTCOMES[entry.type],
        result=result,
        error=str(entry.record.get("error") or ""),
    )


def _micro(entry: _Entry) -> list[Json]:
    outer, value = _keyed_steps(entry.value)
    return [
        [_FUNCTIONS[function], key if outer is None else f"{outer}/{key}", argument]
        for function, key, argument in _steps(value)
        # In Knossos' multi-register, a read of nil is legal in any state.
        if not (entry.type == "ok" and function == "read" and argument is None)
    ]


def _initial_writes(operations: Sequence[Operation]) -> list[Operation]:
    """Return writes that let each register start with any value that was read before a write.

    Knossos keeps a multi-register's initial values outside the history. These writes are concurrent
    with each other and precede all else, so any of them can be the last.
    """
    done = [o for o in operations if o.kind == "transaction" and o.outcome is Outcome.OK]
    written: dict[str, float] = {}
    candidates: dict[Hashable, Json] = {}
    for operation in sorted(done, key=lambda o: o.invoked):
        for _, key, value in (s for s in _steps(operation.fields.get("ops")) if s[0] == "r"):
            if operation.invoked <= written.get(str(key), FOREVER):
                candidates[frozen([key, value])] = [["w", key, value]]
        for part in micro_operations(operation):
            if not part.is_read:
                written[part.key] = min(written.get(part.key, FOREVER), operation.returned)
    return _before(operations, "transaction", [{"ops": steps} for steps in candidates.values()])


def _initial_zeros(operations: Sequence[Operation]) -> list[Operation]:
    """Return writes of 0 for the registers that seem to start with it.

    The initial value is not in the history: Knossos' default is nil, and its own tests use 0. All
    registers have the same, so a read of nil or a cas from nil rules out 0.
    """
    if not {o.kind for o in operations} <= _REGISTER:
        return []
    written: dict[str, float] = {}
    zeros: dict[str, Fields] = {}
    for operation in sorted(operations, key=lambda o: o.invoked):
        is_read, key = operation.kind == "read", key_of(operation)
        if operation.outcome is Outcome.REFUSED or (is_read and operation.completed == FOREVER):
            continue
        if operation.kind != "write":
            seen = frozen(operation.result if is_read else operation.arguments.get("old"))
            if seen is None:
                return []
            if seen == 0 and operation.invoked <= written.get(key, FOREVER):
                zeros[key] = {"key": key, "value": 0} if key else {"value": 0}
        if not is_read:
            written[key] = min(written.get(key, FOREVER), operation.completed)
    return _before(operations, "write", zeros.values())


def _before(
    operations: Sequence[Operation], kind: str, writes: Iterable[Fields]
) -> list[Operation]:
    """Return an operation for each of `writes`, all at one instant before `operations`."""
    start = min((o.invoked for o in operations), default=0.0) - 1
    return [
        Operation(
            index=index,
            client="initial state",
            kind=kind,
            arguments=arguments,
            invoked=start,
            returned=start,
            outcome=Outcome.OK,
        )
        for index, arguments in enumerate(writes, start=len(operations))
    ]


def _bands(nemesis: Iterable[tuple[str, float]]) -> Iterator[Band]:
    begun: dict[str, float] = {}
    for function, now in nemesis:
        if function.startswith("start"):
            begun.setdefault(function.removeprefix("start"), now)
        elif function.startswith("stop"):
            name = function.removeprefix("stop")
            if name in begun:
                yield _fault(name, begun.pop(name), now)
    for name, start in begun.items():
        yield _fault(name, start, FOREVER)


def _fault(name: str, start: float, end: float) -> Band:
    return Band(kind="fault", name=name.strip("-") or "nemesis", start=start, end=end)

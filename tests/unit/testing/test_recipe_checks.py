"""The checks of the recipes workload accept correct histories, and find planted violations."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from kvstore.check import (
    Event,
    Finding,
    History,
    Operation,
    Outcome,
    ResponseKind,
    Verdict,
    Watch,
    WatchResponse,
    read_history,
    write_history,
)
from kvstore.testing.chaos.recipes.checks import check_recipes
from kvstore.testing.chaos.recipes.plan import (
    ACCOUNTS,
    ACKNOWLEDGED_KEY,
    RECEIPT_KEY,
    UNEXPECTED,
    Action,
    Control,
)

OK, REFUSED, UNKNOWN = Outcome.OK, Outcome.REFUSED, Outcome.UNKNOWN


class Story:
    """Builds a history step by step. The time advances by 1 whenever it is read."""

    def __init__(self) -> None:
        self.revision = 1
        self.events: list[Event] = []
        self.operations: list[Operation] = []
        self.left = {"keys": [], "leases": [], "queued": 0}
        self._created: dict[str, int] = {}
        self._time = 0

    def now(self) -> int:
        self._time += 1
        return self._time

    def write(self, changes: dict[str, object]) -> int:
        """Commit one revision; the value None deletes a key."""
        self.revision += 1
        for key, value in changes.items():
            event = Event(key=key, revision=self.revision, is_delete=value is None)
            if value is None:
                del self._created[key]
            else:
                created = self._created.setdefault(key, self.revision)
                event = replace(event, value=str(value), create_revision=created)
            self.events.append(event)
        return self.revision

    def record(self, kind, outcome=OK, *, invoked=None, error="", arguments=None, **facts) -> dict:
        """Record an operation that returns now. Its facts can still be changed."""
        self.operations.append(
            Operation(
                index=len(self.operations),
                client=str(kind),
                kind=kind,
                arguments=arguments or {},
                invoked=invoked or self.now(),
                returned=self.now(),
                outcome=outcome,
                error=error,
                result=facts,
            )
        )
        return facts

    def join(self, action: Action, outcome: Outcome = OK) -> dict:
        lease = self.revision
        key = f"{action.recipe}/{lease:x}"
        token = self.write({key: "value"})
        return self.record(action, outcome, key=key, lease=lease, token=token)

    def believe(self, holder: dict) -> None:
        holder.setdefault("since", self.now())
        holder["until"] = self.now()

    def fence(self, holder: dict) -> None:
        self.write({f"fenced/{holder['key'].partition('/')[0]}": holder["token"]})

    def leave(self, holder: dict) -> None:
        self.write({holder["key"]: None})

    def turn(self, action: Action) -> dict:
        holder = self.join(action)
        self.believe(holder)
        self.fence(holder)
        self.leave(holder)
        return holder

    def history(self) -> History:
        self.record(Control.INSPECT, revision=self.revision, **self.left)
        response = WatchResponse(
            kind=ResponseKind.EVENTS, time=0, revision=self.revision, events=tuple(self.events)
        )
        watch = Watch(name="watch", client="watch", key="\0", responses=(response,))
        history = History(operations=tuple(self.operations), watches=(watch,))
        return read_history(write_history(history))  # the saved file has to suffice

    def finding(self, guarantee: str) -> Finding:
        (found,) = (f for f in check_recipes(self.history()).findings if f.guarantee == guarantee)
        return found

    def holds(self, guarantee: str) -> None:
        finding = self.finding(guarantee)
        assert finding.verdict is Verdict.HOLDS, finding

    def violates(self, guarantee: str, why: str) -> None:
        finding = self.finding(guarantee)
        assert finding.verdict is Verdict.VIOLATED, finding
        assert any(why in step for step in finding.steps), finding


@pytest.fixture
def story() -> Story:
    return Story()


# --- verdicts


def test_a_run_without_operations_decides_no_recipe(story: Story) -> None:
    report = check_recipes(story.history())
    assert report.verdict is Verdict.UNKNOWN
    decided = [f.guarantee for f in report.findings if not f.summary.startswith("not decided")]
    assert decided == ["cleanup"]


def test_a_recipe_with_only_failed_or_one_sided_operations_is_not_decided(story: Story) -> None:
    story.record(Action.LOCK, REFUSED, error="WaitTimeout")
    story.turn(Action.READ)
    assert story.finding("lock").summary == "not decided: no lock.hold completed"
    assert "no read_write_lock.write" in story.finding("read_write_lock").summary


@pytest.mark.parametrize("missing", [1, -1])
def test_a_revision_that_no_watch_saw_leaves_it_undecided(story: Story, missing: int) -> None:
    story.turn(Action.LOCK)
    revision = story.events.pop(missing).revision
    assert story.finding("lock").summary == f"not decided: no watch saw revision {revision}"


def test_an_undocumented_error_is_a_violation(story: Story) -> None:
    story.record(Action.ADD, UNKNOWN, error=f"{UNEXPECTED}KeyError()")
    story.violates("counter", "KeyError")


def test_every_worker_has_to_complete_an_operation_that_began_after_the_faults(
    story: Story,
) -> None:
    before = story.now()
    story.record(Control.HEAL, arguments={"workers": [Action.CHANGE]})
    story.record(Action.CHANGE, invoked=before)
    story.record(Action.CHANGE, REFUSED)
    story.violates("progress", "cache.write completed nothing")
    story.record(Action.CHANGE)
    story.holds("progress")


@pytest.mark.parametrize("left", [{"keys": ["lock/1"]}, {"leases": [7]}, {"queued": 2}], ids=str)
def test_what_is_left_at_the_end_is_a_leak(story: Story, left: dict) -> None:
    story.left |= left
    story.violates("cleanup", "left")


# --- holders


@pytest.mark.parametrize("act", [Story.believe, Story.fence])
@pytest.mark.parametrize(
    ("actions", "is_allowed"),
    [
        ([Action.LOCK] * 2, False),
        ([Action.LEAD] * 2, False),
        ([Action.WRITE] * 2, False),
        ([Action.READ, Action.WRITE], False),
        ([Action.WRITE, Action.READ], False),
        ([Action.READ] * 4, True),
        ([Action.PERMIT] * 2, True),
        ([Action.PERMIT] * 3, False),
    ],
)
def test_simultaneous_holders_are_found_by_time_and_by_revision(
    story: Story, act: Callable[[Story, dict], None], actions: list[Action], is_allowed: bool
) -> None:
    story.turn(Action.WRITE)
    holders = [story.join(action) for action in actions]
    for holder in holders:
        act(story, holder)
    if act is Story.believe:
        for holder in holders:
            act(story, holder)
    if is_allowed:
        story.holds(actions[0].recipe)
    else:
        unit = "time" if act is Story.believe else "revision"
        story.violates(actions[0].recipe, f"{len(actions)} holders at {unit}")


def test_holders_that_take_turns_are_accepted(story: Story) -> None:
    for _ in range(3):
        story.turn(Action.LOCK)
    story.holds("lock")


@pytest.mark.parametrize("is_revoked", [False, True])
def test_only_a_revocation_excuses_a_holder_that_outlives_its_key(
    story: Story, is_revoked: bool
) -> None:
    first = story.turn(Action.LOCK)
    if is_revoked:
        story.record(Control.REVOKE, UNKNOWN, arguments={"lease": first["lease"]})
    story.turn(Action.LOCK)
    story.believe(first)
    assert story.finding("lock").verdict is (Verdict.HOLDS if is_revoked else Verdict.VIOLATED)


def test_a_fenced_write_needs_the_holders_key(story: Story) -> None:
    story.fence(story.turn(Action.PERMIT))
    story.violates("semaphore", "accepted without its key")


def test_a_fenced_write_needs_a_holder(story: Story) -> None:
    story.write({"fenced/lock": 99})
    story.violates("lock", "came from no holder")


@pytest.mark.parametrize(
    ("older", "newer"),
    [(Action.LOCK, Action.LOCK), (Action.READ, Action.WRITE), (Action.WRITE, Action.READ)],
)
def test_a_token_may_not_shrink(story: Story, older: Action, newer: Action) -> None:
    overtaken = story.join(older)
    story.turn(newer)
    story.fence(overtaken)
    story.violates(older.recipe, "follows one with token")


def test_two_holders_may_not_share_a_token(story: Story) -> None:
    story.record(Action.LOCK, **story.turn(Action.LOCK))
    story.violates("lock", "two holders have the token")


@pytest.mark.parametrize(
    ("outcome", "facts", "why"),
    [
        (REFUSED, {"was_fenced_off": True, "was_told": False}, "was not announced"),
        (OK, {"was_fenced_off": True, "was_told": True}, "its release succeeded"),
        (REFUSED, {"announcements": 2}, "more than once"),
    ],
)
def test_a_loss_is_announced_once(story: Story, outcome: Outcome, facts: dict, why: str) -> None:
    story.join(Action.LOCK, outcome).update(facts)
    story.violates("lock", why)


@pytest.mark.parametrize(
    ("order", "why"),
    [
        ([0, 1, 2], ""),
        ([0, 2], ""),
        ([1, 0], "after"),
        ([2, 1], "after"),
        ([0, 0], "after"),
        ([0, 3], "never led"),
    ],
)
def test_observers_see_leaders_in_order(story: Story, order: list[int], why: str) -> None:
    first, second, third = (story.join(Action.LEAD) for _ in range(3))
    proclaimed = story.write({first["key"]: "again"})
    story.leave(first)
    values = [
        {"token": first["token"], "revision": first["token"], "value": "value"},
        {"token": first["token"], "revision": proclaimed, "value": "again"},
        {"token": second["token"], "revision": second["token"], "value": "value"},
        {"token": third["token"], "revision": third["token"], "value": "value"},
    ]
    story.record(Action.OBSERVE, leaders=[values[place] for place in order])
    story.violates("election", why) if why else story.holds("election")


# --- barriers


@pytest.mark.parametrize("was_open", [False, True])
def test_a_gate_has_to_be_open_at_some_moment_of_a_wait(story: Story, was_open: bool) -> None:
    first = story.join(Action.CLOSE_GATE)
    before = story.revision
    if was_open:
        story.leave(first)
    story.join(Action.CLOSE_GATE)
    story.record(Action.WAIT_AT_GATE, before=before, after=story.revision)
    story.holds("gate") if was_open else story.violates("gate", "passed while the gate was held")


def meet(story: Story, *results: int | str, present: int = 3) -> None:
    """Record concurrent waits, each with its index or its error."""
    invoked, before = story.now(), story.revision
    story.write({f"barrier/{party}": "" for party in range(present)})
    story.write({f"barrier/{party}": None for party in range(present)})
    for result in results:
        if isinstance(result, str):
            story.record(Action.MEET, REFUSED, invoked=invoked, error=result)
        else:
            story.record(Action.MEET, invoked=invoked, before=before, index=result)


def test_a_party_that_failed_may_have_completed_a_group(story: Story) -> None:
    meet(story, 2, 0, 1)
    meet(story, 0, "LockLost", 2)
    story.holds("barrier")


@pytest.mark.parametrize(
    ("results", "present", "why"),
    [
        ((0, 1, "LockLost"), 2, "when 2 of 3 had arrived"),
        ((0, 1, "WaitTimeout"), 3, "without a companion of index 2"),
        ((0, 1, 2, 2), 3, "without a companion of index 0"),
        ((0, 1, 2, 3), 3, "has the index 3"),
    ],
)
def test_no_party_passes_early(story: Story, results: tuple, present: int, why: str) -> None:
    meet(story, *results, present=present)
    story.violates("barrier", why)


def test_a_later_party_does_not_complete_an_earlier_group(story: Story) -> None:
    meet(story, 0, 1)
    meet(story, 2)
    story.violates("barrier", "without a companion")


# --- data


def consume(story: Story, item: str, outcome: Outcome = OK, *, is_applied: bool = True) -> None:
    name = f"delivery{len(story.operations)}"
    if is_applied:
        story.write({ACKNOWLEDGED_KEY: f"{item} {name}"})
    story.record(Action.CONSUME, outcome, item=item, id=name)


def test_an_item_may_be_delivered_again_until_it_is_acknowledged(story: Story) -> None:
    for item, outcome in (("a", OK), ("b", UNKNOWN), ("c", UNKNOWN), ("d", REFUSED)):
        story.record(Action.PRODUCE, outcome, id=item)
    consume(story, "a", REFUSED, is_applied=False)
    consume(story, "a", UNKNOWN, is_applied=False)
    consume(story, "a")
    consume(story, "b", UNKNOWN)
    story.holds("queue")


@pytest.mark.parametrize(
    ("put", "deliveries", "why"),
    [
        (OK, [], "a was consumed 0 times"),
        (OK, [(UNKNOWN, True), (UNKNOWN, True)], "a was consumed 2 times"),
        (REFUSED, [(OK, True)], "a was consumed 1 times"),
        (None, [(OK, True)], "never requested"),
        (OK, [(REFUSED, True)], "was acknowledged 1 times"),
        (UNKNOWN, [(OK, False)], "was acknowledged 0 times"),
        (OK, [(OK, True), (REFUSED, False)], "delivered after its acknowledgment"),
    ],
)
def test_an_item_is_neither_lost_nor_repeated(
    story: Story, put: Outcome | None, deliveries: list[tuple[Outcome, bool]], why: str
) -> None:
    if put is not None:
        story.record(Action.PRODUCE, put, id="a")
    for outcome, is_applied in deliveries:
        consume(story, "a", outcome, is_applied=is_applied)
    story.violates("queue", why)


EXACTLY_ONCE = pytest.mark.parametrize(
    ("outcome", "times", "is_allowed"),
    [
        (outcome, times, times in allowed)
        for outcome, allowed in ((OK, {1}), (REFUSED, {0}), (UNKNOWN, {0, 1}))
        for times in range(3)
    ],
)


@EXACTLY_ONCE
def test_an_addition_is_applied_as_often_as_its_outcome_allows(
    story: Story, outcome: Outcome, times: int, is_allowed: bool
) -> None:
    story.write({"counter": 100})
    story.record(Action.ADD, amount=100, sum=100)
    for time in range(1, times + 1):
        story.write({"counter": 100 + 7 * time})
    story.record(Action.ADD, outcome, amount=7)
    story.holds("counter") if is_allowed else story.violates("counter", f"added {times} times")


@pytest.mark.parametrize(
    ("stored", "why"), [(107, "returned more or less"), (7, "never requested")]
)
def test_a_wrong_sum_or_a_lost_update_of_a_counter_is_found(
    story: Story, stored: int, why: str
) -> None:
    story.write({"counter": 100})
    story.record(Action.ADD, amount=100, sum=100)
    story.write({"counter": stored})
    story.record(Action.ADD, amount=7, sum=7)
    story.violates("counter", why)


def transfer(story: Story, name: str, outcome: Outcome, *balances: int) -> dict:
    """Record a transfer of 5, which is applied once for each of the target's `balances`."""
    source, target = ACCOUNTS[:2]
    for balance in balances:
        story.write({source: -balance, target: balance, RECEIPT_KEY: name})
    return story.record(Action.TRANSFER, outcome, id=name, source=source, target=target, amount=5)


@EXACTLY_ONCE
def test_a_transfer_is_applied_as_often_as_its_outcome_allows(
    story: Story, outcome: Outcome, times: int, is_allowed: bool
) -> None:
    transfer(story, "first", OK, 5)
    transfer(story, "second", outcome, *(10, 15)[:times])
    story.holds("transact") if is_allowed else story.violates("transact", f"applied {times} times")


def test_a_lost_update_is_found_although_the_total_is_right(story: Story) -> None:
    transfer(story, "first", OK, 5)
    transfer(story, "second", OK, 5)
    story.violates("transact", "the balances at revision 3")


def test_a_transaction_may_not_read_a_torn_state(story: Story) -> None:
    transfer(story, "first", OK, 5)["totals"] = [0, -5, 0]
    story.violates("transact", "do not sum to 0")


FIRST = {"revision": 2, "keys": {"cache/a": "1", "cache/b": "1"}}
SECOND = {"revision": 3, "keys": {"cache/a": "2"}}
CREATED = {"key": "cache/b", "value": "1", "previous": None, "revision": 2}
DELETED = {"key": "cache/b", "value": None, "previous": "1", "revision": 3}


@pytest.mark.parametrize(
    ("facts", "why"),
    [
        ({"snapshots": [FIRST, FIRST, SECOND], "changes": [CREATED, DELETED]}, ""),
        ({"snapshots": [SECOND, FIRST]}, "behind 3"),
        ({"snapshots": [{**FIRST, "at_least": 3}]}, "behind 3"),
        ({"snapshots": [{**FIRST, "revision": 3}]}, "where the store had"),
        ({"snapshots": [{**SECOND, "keys": {"cache/a": "2", "cache/b": "1"}}]}, "the store had"),
        ({"changes": [{**CREATED, "value": "9"}]}, "did not happen"),
        ({"changes": [DELETED]}, "after None"),
        ({"changes": [CREATED, CREATED]}, "after '1'"),
    ],
)
def test_a_cache_shows_only_states_of_the_store(story: Story, facts: dict, why: str) -> None:
    story.write({"cache/a": 1, "cache/b": 1})
    story.write({"cache/a": 2, "cache/b": None})
    story.record(Action.CHANGE)
    story.record(Action.FOLLOW, **facts)
    story.violates("cache", why) if why else story.holds("cache")

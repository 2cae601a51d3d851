"""Two histories have forked exactly if Raft cannot have produced both."""

import pytest

from kvstore.apply.term_marks import MARKS_MAX, Mark, TermMarks
from kvstore.base.errors import ProtocolError
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.history import History, fork_of

FIRST, X, Y = Mark(2, 1, b"f" * 8), Mark(10, 2, b"x" * 8), Mark(10, 2, b"y" * 8)


def history(*marks, committed, last=None, term=None):
    kept = TermMarks(1)
    for mark in (FIRST, *marks):
        kept = kept.with_mark(mark)
    last_term, membership = kept.marks[-1].term, Membership(voters=frozenset({1, 2, 3}))
    log = (term or last_term, committed, last_term, last or committed, last_term)
    return History(7, *log, False, kept, membership)


def fork(first, second):
    assert fork_of(first, second) == fork_of(second, first)
    return fork_of(first, second)


def test_a_member_that_is_behind_has_the_same_history():
    assert fork(history(committed=9), history(X, committed=30)) is None
    assert fork(history(X, committed=9, last=12), history(X, committed=30)) is None


def test_entries_that_were_never_committed_are_no_fork():
    assert fork(history(committed=9, last=20), history(X, committed=30)) is None
    lost_leader = history(X, committed=9, last=20)
    assert fork(lost_leader, history(Y._replace(term=3), committed=30)) is None
    # Figure 8 of the Raft paper: term 3 has committed the entries of term 1.
    assert fork(lost_leader, history(committed=12, term=3)) is None


@pytest.mark.parametrize("committed", [9, 30])
def test_a_repeated_term_is_a_fork(committed):
    assert fork(history(X, committed=committed, last=30), history(Y, committed=9, last=10)) == X


def test_a_leader_that_lacks_committed_entries_has_forked():
    assert fork(history(committed=30), history(X, committed=9, last=10)) == X
    assert fork(history(committed=30, term=9), history(X, committed=12)) == X


def test_marks_that_one_side_has_dropped_prove_nothing():
    later = [Mark(100 + term, term, bytes(8)) for term in range(3, 3 + MARKS_MAX)]
    long = history(X, *later, committed=1000)
    assert (long.marks.since, len(long.marks.marks)) == (X.log_index, MARKS_MAX)
    assert fork(long, history(X, committed=30)) is None
    assert fork(long, history(X, committed=500)) == later[0]


def test_a_history_is_decoded_whole_or_not_at_all():
    sent = history(X, committed=30)
    data = sent.encode()
    assert History.decode(data) == sent
    for length in range(len(data)):
        with pytest.raises(ProtocolError):
            History.decode(data[:length])

"""The hint of the commit index never names an entry that is not committed in this log."""

from types import SimpleNamespace

import pytest

from kvstore.raft.consensus import Entry, EntryKind
from kvstore.server.lifecycle.commit_hint import CommitHint

BIRTH = 7


def log_of_term(term):
    return SimpleNamespace(term_at=lambda index: term)


def committed(data_dir, term=3, birth=BIRTH):
    hint = CommitHint(data_dir, birth, log_of_term(term))
    hint.close()
    return hint.at_start


@pytest.fixture
def data_dir(tmp_path):
    (tmp_path / "member").mkdir()
    hint = CommitHint(tmp_path, BIRTH, log_of_term(3))
    assert hint.at_start == 0
    for index in (41, 42):
        hint.store(Entry(index, 3, EntryKind.NOOP, b""))
    hint.close()
    return tmp_path


def test_the_last_entry_counts_only_in_the_same_log(data_dir):
    assert committed(data_dir) == 42
    assert committed(data_dir, term=4) == 0
    assert committed(data_dir, term=None) == 0
    assert committed(data_dir, birth=BIRTH + 1) == 0


def test_a_replay_does_not_lower_it(data_dir):
    hint = CommitHint(data_dir, BIRTH, log_of_term(3))
    hint.store(Entry(10, 3, EntryKind.NOOP, b""))
    hint.close()
    assert committed(data_dir) == 42


def test_a_damaged_or_short_file_is_ignored(data_dir):
    path = data_dir / "member" / "committed"
    content = path.read_bytes()
    for offset in range(len(content)):
        flipped = content[:offset] + bytes([content[offset] ^ 1]) + content[offset + 1 :]
        for damaged in (flipped, content[:offset]):
            path.write_bytes(damaged)
            assert committed(data_dir) == 0


def test_a_full_disk_is_logged_once_and_stops_nothing(tmp_path, caplog):
    (tmp_path / "member").mkdir()
    (tmp_path / "member" / "committed").symlink_to("/dev/full")
    hint = CommitHint(tmp_path, BIRTH, log_of_term(3))
    for index in (41, 42):
        hint.store(Entry(index, 3, EntryKind.NOOP, b""))
    hint.close()
    assert ["cannot record" in message for message in caplog.messages] == [True]


def test_a_file_that_cannot_be_opened_costs_one_warning(tmp_path, caplog):
    (tmp_path / "member" / "committed").mkdir(parents=True)
    hint = CommitHint(tmp_path, BIRTH, log_of_term(3))
    hint.store(Entry(42, 3, EntryKind.NOOP, b""))
    hint.close()
    assert (hint.at_start, len(caplog.records)) == (0, 1)

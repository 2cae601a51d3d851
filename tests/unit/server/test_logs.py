"""Log lines are JSON objects that tools for etcd's log can read."""

import gzip
import io
import json
import logging
import os
import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from kvstore.server.config.log import LogConfig, Rotation
from kvstore.server.logs import JsonFormatter, logging_to
from kvstore.testing.waiting import wait_until

logger = logging.getLogger(__name__)


def lines(text: str) -> list[dict[str, object]]:
    return [json.loads(line) for line in text.splitlines()]


def test_a_line_has_level_time_caller_message_and_fields(tmp_path: Path) -> None:
    file = tmp_path / "log"
    with logging_to(LogConfig(outputs=(str(file),))):
        logger.warning("became leader", extra={"term": 7})
    (line,) = lines(file.read_text())
    assert line["level"] == "warn"
    assert line["msg"] == "became leader"
    assert line["term"] == 7
    assert str(line["caller"]).startswith("server/test_logs.py:")
    assert str(line["ts"]).endswith("Z")


@pytest.mark.parametrize(
    ("name", "frame", "caller"),
    [
        ("kvstore.transport.link", "/lib/kvstore/transport/link.py", "transport/link.py:7"),
        ("kvstore.transport.link", "/lib/asyncio/runners.py", "transport/link.py"),
        ("kvstore.transport.link", "/lib/kvstore/server/link.py", "transport/link.py"),
        ("asyncio", "/lib/asyncio/base_events.py", "asyncio/base_events.py:7"),
    ],
)
def test_compiled_code_is_the_caller_although_it_has_no_frame(
    name: str, frame: str, caller: str
) -> None:
    record = logging.LogRecord(name, logging.WARNING, frame, 7, "cannot reach peer", (), None)
    assert json.loads(JsonFormatter().format(record))["caller"] == caller


def test_the_console_format_has_only_the_fields_in_json(tmp_path: Path) -> None:
    file = tmp_path / "log"
    config = LogConfig(outputs=(str(file),), format="console")
    assert config.problems() == []
    with logging_to(config):
        logger.warning("became leader", extra={"term": 7})
        logger.info("ready")
    (first, second) = (line.split("\t") for line in file.read_text().splitlines())
    assert first[1] == "warn"
    assert first[2].startswith("server/test_logs.py:")
    assert first[3:] == ["became leader", '{"term":7}']
    assert second[3:] == ["ready"]


def test_lines_below_the_level_are_left_out(tmp_path: Path) -> None:
    file = tmp_path / "log"
    with logging_to(LogConfig(level="error", outputs=(str(file),))):
        logger.warning("too little")
        logger.error("enough")
    assert [line["msg"] for line in lines(file.read_text())] == ["enough"]


def test_an_exception_keeps_its_text_and_trace(tmp_path: Path) -> None:
    file = tmp_path / "log"
    with logging_to(LogConfig(outputs=(str(file),))):
        try:
            raise OSError("disk on fire")  # noqa: TRY301  something must raise it
        except OSError:
            logger.exception("stopping")
    (line,) = lines(file.read_text())
    assert line["error"] == "disk on fire"
    assert "Traceback" in str(line["stacktrace"])


def test_the_default_output_is_stderr(capsys: pytest.CaptureFixture[str]) -> None:
    with logging_to(LogConfig()):
        logger.info("hello")
    captured = capsys.readouterr()
    assert captured.out == ""
    assert [line["msg"] for line in lines(captured.err)] == ["hello"]


def test_after_the_block_the_logging_of_the_process_is_as_before() -> None:
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    with logging_to(LogConfig(level="debug")):
        assert root.handlers != handlers
    assert (list(root.handlers), root.level) == (handlers, level)


def test_a_field_that_is_not_json_serializable_is_written_as_text() -> None:
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonFormatter())
    record = logging.makeLogRecord({"msg": "m", "levelno": logging.INFO, "where": Path("/x")})
    handler.emit(record)
    assert lines(stream.getvalue())[0]["where"] == "/x"


def test_a_full_log_file_is_rotated_and_the_oldest_are_removed(tmp_path: Path) -> None:
    file, others = tmp_path / "kv.log", tmp_path / "kv-2-2026-01-02T03-04-05.678.log"
    others.write_text("of another member")
    rotation = Rotation(bytes_max=1, files_max=2, compresses=True)
    with logging_to(LogConfig(outputs=(str(file),), rotation=rotation)):
        for number in range(4):
            logger.warning("line %d", number)
            time.sleep(0.002)  # file names have millisecond resolution
    assert file.read_text() == ""
    assert others.exists()
    kept = sorted(tmp_path.glob("kv-20*.log.gz"))
    assert [lines(gzip.decompress(file.read_bytes()).decode())[0]["msg"] for file in kept] == [
        "line 2",
        "line 3",
    ]


def test_a_log_file_is_not_rotated_before_it_is_full(tmp_path: Path) -> None:
    file = tmp_path / "kv.log"
    with logging_to(LogConfig(outputs=(str(file),), rotation=Rotation())):
        logger.warning("first")
        logger.warning("second")
    assert len(lines(file.read_text())) == 2
    assert list(tmp_path.iterdir()) == [file]


def test_a_rotated_log_file_gets_its_folder(tmp_path: Path) -> None:
    file = tmp_path / "new" / "folder" / "kv.log"
    config = LogConfig(outputs=(str(file),), rotation=Rotation())
    assert config.problems() == []
    with logging_to(config):
        logger.warning("written")
    assert [line["msg"] for line in lines(file.read_text())] == ["written"]


def test_an_unwritable_output_is_reported_before_startup(tmp_path: Path) -> None:
    missing = tmp_path / "missing"
    for output, why in (
        (tmp_path, "is a directory"),
        (missing / "kv.log", f"there is no directory {missing}"),
        (Path("/proc/version/kv.log"), "there is no directory /proc/version"),
    ):
        config = LogConfig(outputs=("stderr", str(output)))
        assert config.problems() == [f"--log-outputs {output}: {why}"]


def test_rotation_settings_are_case_insensitive() -> None:
    """Go parses them that way, and etcd's documentation writes `MaxSize`."""
    assert Rotation.of('{"MaxSize": 1, "maxAge": 2, "LOCALTIME": true, "compress": null}') == (
        Rotation(bytes_max=1 << 20, days_max=2, uses_local_time=True)
    )


@pytest.mark.parametrize("removed", ["file", "directory"])
def test_a_rotated_log_file_that_is_removed_is_created_again(tmp_path, capsys, removed):
    file = tmp_path / "logs" / "kv.log"
    with logging_to(LogConfig(outputs=(str(file),), rotation=Rotation())):
        file.unlink()
        if removed == "directory":
            file.parent.rmdir()
        logger.warning("first")
        logger.warning("second")
    assert [line["msg"] for line in lines(file.read_text())] == ["first", "second"]
    assert capsys.readouterr().err == ""


def test_a_log_file_that_another_program_rotates_is_left_alone(tmp_path):
    file, moved = tmp_path / "kv.log", tmp_path / "kv.log.1"
    with logging_to(LogConfig(outputs=(str(file),), rotation=Rotation())):
        file.rename(moved)
        file.touch()
        logger.warning("later")
    assert ([line["msg"] for line in lines(file.read_text())], moved.read_text()) == (["later"], "")


def test_logging_resumes_when_a_file_that_filled_its_disk_is_removed(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.stderr", errors := io.StringIO())
    file = tmp_path / "kv.log"
    file.symlink_to("/dev/full")
    with logging_to(LogConfig(outputs=(str(file),), rotation=Rotation())):
        logger.warning("lost")
        wait_until(lambda: "No space left" in errors.getvalue(), what="the failed write")
        file.unlink()
        logger.warning("later")
    assert [line["msg"] for line in lines(file.read_text())] == ["later"]


@pytest.mark.parametrize(("days_max", "is_kept"), [(2, False), (4, True), (999_999, True)])
def test_a_rotated_file_is_kept_for_its_days(tmp_path, days_max, is_kept):
    older = tmp_path / "kv-2026-01-02T03-04-05.678.log"
    older.touch()
    os.utime(older, (time.time() - 3 * 86_400,) * 2)
    rotation = Rotation(bytes_max=1, days_max=days_max)
    with logging_to(LogConfig(outputs=(str(tmp_path / "kv.log"),), rotation=rotation)):
        logger.warning("rotates")
    assert older.exists() == is_kept


def test_a_failed_rotation_is_reported_and_loses_no_line(tmp_path, capsys):
    file = tmp_path / ("k" * 240)  # too long with a timestamp
    with logging_to(LogConfig(outputs=(str(file),), rotation=Rotation(bytes_max=1))):
        logger.warning("first")
        logger.warning("second")
    assert [line["msg"] for line in lines(file.read_text())] == ["first", "second"]
    assert "File name too long" in capsys.readouterr().err


@contextmanager
def stalled_log(monkeypatch):
    """Log to an output that blocks until the yielded event is set, and fill the queue."""
    is_blocked, may_continue = threading.Event(), threading.Event()

    class Output(io.StringIO):
        def write(self, text):
            is_blocked.set()
            assert may_continue.wait(30)
            return super().write(text)

    monkeypatch.setattr("sys.stderr", output := Output())
    monkeypatch.setattr("kvstore.server.logs.WAITING_LINES_MAX", 3)
    with logging_to(LogConfig(outputs=("stderr",))):
        logger.warning("blocks")
        assert is_blocked.wait(30)
        for number in range(5):
            logger.warning("line %d", number)
        yield output, may_continue


def test_a_stalled_output_drops_lines_and_says_how_many(monkeypatch):
    with stalled_log(monkeypatch) as (output, may_continue):
        may_continue.set()
        wait_until(lambda: "line 2" in output.getvalue(), what="the queued lines")
        logger.warning("later")
    *_, dropped, later = lines(output.getvalue())
    assert 2 in dropped.values()
    assert later["msg"] == "later"


def test_a_full_queue_is_written_at_the_end(monkeypatch):
    with stalled_log(monkeypatch) as (output, may_continue):
        threading.Timer(0.01, may_continue.set).start()
    assert "line 2" in output.getvalue()

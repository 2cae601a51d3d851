"""CronJob scheduling: time zones, missed runs and starting deadlines."""

from datetime import UTC, datetime

import pytest

from kvstore_kube.controllers.batch.cron_plan import due, job_of, schedule_of
from kvstore_kube.kube_api.cron_schedule import BadSchedule
from kvstore_kube.kube_api.objects import JsonObject


def unix(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def cron_job(schedule: str, **spec: object) -> JsonObject:
    created = "2026-01-01T00:00:30Z"
    return {
        "metadata": {"name": "tidy", "namespace": "default", "creationTimestamp": created},
        "spec": {"schedule": schedule, **spec},
    }


@pytest.mark.parametrize(
    ("schedule", "zone", "expected"),
    [
        ("*/5 * * * *", "", "2026-03-28T10:05:00+00:00"),
        ("@hourly", "", "2026-03-28T11:00:00+00:00"),
        ("@daily", "Europe/Berlin", "2026-03-28T23:00:00+00:00"),
        ("30 2 ? * *", "", "2026-03-29T02:30:00+00:00"),
        ("@every 1h30m", "", "2026-03-28T11:31:00+00:00"),
        ("0 9 * * MON", "America/New_York", "2026-03-30T13:00:00+00:00"),
    ],
)
def test_the_next_run_follows_the_schedule_and_time_zone(
    schedule: str, zone: str, expected: str
) -> None:
    found = schedule_of(cron_job(schedule, timeZone=zone)).after(unix("2026-03-28T10:01:00+00:00"))
    assert datetime.fromtimestamp(found, UTC).isoformat() == expected


@pytest.mark.parametrize("bad", ["nonsense", "61 * * * *", "@sometimes", "@every x"])
def test_an_invalid_schedule_is_rejected(bad: str) -> None:
    with pytest.raises(BadSchedule):
        schedule_of(cron_job(bad))
    with pytest.raises(BadSchedule, match="unknown time zone"):
        schedule_of(cron_job("@daily", timeZone="Nowhere/At_All"))


def test_only_the_latest_missed_run_is_started() -> None:
    cron = cron_job("*/10 * * * *")
    found = due(cron, schedule_of(cron), now=unix("2026-01-01T00:35:00Z"))
    assert (found.at, found.missed) == (unix("2026-01-01T00:30:00Z"), 3)
    assert found.next_at == unix("2026-01-01T00:40:00Z")
    cron["status"] = {"lastScheduleTime": "2026-01-01T00:30:00Z"}
    assert due(cron, schedule_of(cron), now=unix("2026-01-01T00:35:00Z")).at is None
    long = due(cron, schedule_of(cron), now=unix("2026-02-01T00:35:00Z"))
    assert (long.at, long.missed) == (unix("2026-02-01T00:30:00Z"), 101)


def test_a_run_past_its_starting_deadline_is_skipped() -> None:
    cron = cron_job("0 * * * *", startingDeadlineSeconds=60)
    assert due(cron, schedule_of(cron), now=unix("2026-01-01T01:00:59Z")).at is not None
    assert due(cron, schedule_of(cron), now=unix("2026-01-01T01:05:00Z")).at is None


def test_the_job_name_is_deterministic() -> None:
    cron = cron_job("@hourly", jobTemplate={"spec": {"completions": 2}})
    made = job_of(cron, unix("2026-01-01T01:00:00Z"), UTC)
    assert made["metadata"]["name"] == f"tidy-{int(unix('2026-01-01T01:00:00Z')) // 60}"
    stamp = "batch.kubernetes.io/cronjob-scheduled-timestamp"
    assert made["metadata"]["annotations"][stamp] == "2026-01-01T01:00:00Z"
    assert made["spec"] == {"completions": 2}

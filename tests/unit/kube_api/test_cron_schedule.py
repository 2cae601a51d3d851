"""Schedules are parsed as robfig/cron parses them."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.kube_api.cron_schedule import BadSchedule, read_schedule

ZONES = ("UTC", "Europe/Berlin", "America/Sao_Paulo", "Australia/Lord_Howe")


def unix(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def next_times(schedule: str, after: str, zone: str = "UTC", count: int = 3) -> list[str]:
    found, at = [], unix(after)
    for _ in range(count):
        due = read_schedule(schedule, zone).after(at)
        assert due is not None
        at = due
        found.append(datetime.fromtimestamp(at, ZoneInfo(zone)).strftime("%m-%d %H:%M"))
    return found


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        ("0 0 */2 * 1", ["06-01 00:00", "06-03 00:00", "06-05 00:00"]),
        ("0 0 * * 1", ["06-01 00:00", "06-08 00:00", "06-15 00:00"]),
        ("0 0 */1 * 1", ["06-01 00:00", "06-08 00:00", "06-15 00:00"]),
        ("0 0 2 * MON-tue", ["06-01 00:00", "06-02 00:00", "06-08 00:00"]),
        ("30 20/2 ? jun *", ["06-01 20:30", "06-01 22:30", "06-02 20:30"]),
        ("@every 1h30m", ["05-31 14:00", "05-31 15:30", "05-31 17:00"]),
        ("@every 1.5h", ["05-31 14:00", "05-31 15:30", "05-31 17:00"]),
    ],
)
def test_day_matching_follows_robfig_cron(schedule: str, expected: list[str]) -> None:
    """If both day fields are restricted, either may match; `*` and `*/1` do not restrict."""
    assert next_times(schedule, "2026-05-31T12:30:00Z") == expected


def test_daylight_saving_skips_or_repeats_a_scheduled_time() -> None:
    berlin = "Europe/Berlin"
    assert next_times("30 2 * * *", "2026-03-28T12:00:00Z", berlin, 1) == ["03-30 02:30"]
    twice = ["10-25 02:30", "10-25 02:30", "10-26 02:30"]
    assert next_times("30 2 * * *", "2026-10-24T12:00:00Z", berlin) == twice


@pytest.mark.parametrize(
    ("bad", "why"),
    [
        ("61 * * * *", r"end of range \(61\) above maximum \(59\): 61"),
        ("0 0 * * 7", r"end of range \(7\) above maximum \(6\)"),
        ("0 0 L * *", 'failed to parse int from L: strconv.Atoi: parsing "L": invalid syntax'),
        ("*/-2 * * * *", r"negative number \(-2\) not allowed: -2"),
        ("0 0 0 * *", r"beginning of range \(0\) below minimum \(1\)"),
        ("5-1 * * * *", "beyond end of range"),
        ("*/0 * * * *", "step of range should be a positive number"),
        ("1-2-3 * * * *", "too many hyphens"),
        ("* * * *", r"expected exactly 5 fields, found 4: \[\* \* \* \*\]"),
        ("@sometimes", "unrecognized descriptor"),
        ("@every soon", 'failed to parse duration soon: time: invalid duration "soon"'),
        ("@every 1d", 'failed to parse duration 1d: time: unknown unit "d" in duration "1d"'),
        ("@every 1h5", 'time: missing unit in duration "1h5"'),
        ("TZ=Nowhere/At_All 0 0 * * *", 'unknown time zone "Nowhere/At_All"'),
    ],
)
def test_a_malformed_schedule_reports_the_reason(bad: str, why: str) -> None:
    with pytest.raises(BadSchedule, match=why):
        read_schedule(bad)


def test_an_impossible_date_is_never_due() -> None:
    assert read_schedule("0 0 31 2 *").after(unix("2026-01-01T00:00:00Z")) is None
    assert next_times("0 0 29 2 *", "2026-01-01T00:00:00Z", count=1) == ["02-29 00:00"]


@pytest.mark.slow
@settings(deadline=None, max_examples=60)
@given(
    zone=st.sampled_from(ZONES),
    month=st.sampled_from([2, 4, 10, 11]),
    minute=st.integers(0, 40 * 1440),
    minutes=st.sets(st.integers(0, 59), min_size=1, max_size=3),
    hours=st.sets(st.integers(0, 23), min_size=1, max_size=3),
)
def test_a_schedule_is_due_in_every_minute_that_matches_it(
    zone: str, month: int, minute: int, minutes: set[int], hours: set[int]
) -> None:
    start = int(datetime(2018, month, 1, tzinfo=UTC).timestamp()) + minute * 60
    text = f"{','.join(map(str, minutes))} {','.join(map(str, hours))} * * *"
    schedule = read_schedule(text, zone)
    fits = [
        at
        for at in range(start + 60, start + 86400 * 2, 60)
        if (wall := datetime.fromtimestamp(at, ZoneInfo(zone))).hour in hours
        and wall.minute in minutes
    ]
    assert schedule.after(start) == fits[0]
    assert schedule.latest(start, fits[-1], 1000) == (fits[-1], len(fits))

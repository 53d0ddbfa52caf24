from datetime import datetime

import pytest
from pydantic import ValidationError

from agent.configuration.sections.schedules import Scheduled
from agent.jobs.schedules import Schedule


def unix(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp())


@pytest.mark.parametrize(
    ("cron", "start", "times"),
    [
        ("30 2 * * *", "2027-03-27T12:00Z", ["2027-03-27T02:30+01", "2027-03-28T03:00+02", "2027-03-29T02:30+02"]),
        ("30 2 * * *", "2027-10-30T12:00Z", ["2027-10-30T02:30+02", "2027-10-31T02:30+02", "2027-11-01T02:30+01"]),
        ("*/30 2 * * *", "2027-03-27T00:00Z", ["2027-03-26T02:30+01", "2027-03-27T02:00+01", "2027-03-27T02:30+01"]),
        ("*/60 2 * * *", "2027-10-30T12:00Z", ["2027-10-30T02:00+02", "2027-10-31T02:00+02", "2027-10-31T02:00+01", "2027-11-01T02:00+01"]),
        ("@daily", "2027-03-27T12:00Z", ["2027-03-27T00:00+01", "2027-03-28T00:00+01", "2027-03-29T00:00+02"]),
        ("0 10 * * 3#1", "2027-01-05T12:00Z", ["2026-12-02T10:00+01", "2027-01-06T10:00+01"]),
    ],
)
def test_previous_and_next_scheduled_times_are_consistent_across_dst_changes(cron: str, start: str, times: list[str]) -> None:
    schedule = Schedule("g", "backup", Scheduled(schedule=cron).schedule, "Europe/Berlin")
    scheduled_times = []
    for wall_s in range(unix(start), unix(start) + 2 * 86400 - 3600, 600):
        latest, following = schedule.surrounding_times(wall_s)
        assert latest <= wall_s < following
        assert schedule.surrounding_times(following)[0] == following
        scheduled_times.append(latest)
    assert scheduled_times == sorted(scheduled_times)
    assert list(dict.fromkeys(scheduled_times)) == [unix(time) for time in times]


@pytest.mark.parametrize(
    "keys",
    [
        *({"schedule": cron} for cron in ("", "@reboot", "* * * *", "* * * * * *", "61 * * * *", "0 0 30 2 *", "*/0 * * * *", "٣ * * * *")),
        *({"timezone": zone} for zone in ("", "Mars/Base", "../../etc/passwd", "/etc/localtime", "Europe", "a\0b")),
    ],
)
def test_a_bad_schedule_is_one_error_at_its_key(keys: dict) -> None:
    with pytest.raises(ValidationError) as raised:
        Scheduled(**keys)
    assert [error["loc"] for error in raised.value.errors()] == [tuple(keys)]

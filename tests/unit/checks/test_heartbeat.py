"""When a heartbeat counts as missed. tests/integration/monitoring/test_silences_and_heartbeats.py calls a real agent."""

from datetime import datetime

import pytest

from checks.base import Level, RunLog, Status
from checks.heartbeat import HeartbeatCheck, HeartbeatOptions, LastHeartbeat, evaluate

TOKEN = {"token": "0123456789abcdef"}
WEEKDAYS = {"schedule": "30 2 * * 1-5", "timezone": "Europe/Berlin", "grace": "1h"}
HOURLY = {"period": "1h"}


@pytest.mark.parametrize(
    ("timing", "exit_code", "now", "cause"),
    [
        (HOURLY, 0, "2030-01-04T03:04Z", None),
        (HOURLY, 0, "2030-01-04T03:06Z", "heartbeat_missed"),
        (HOURLY, 0, "2030-01-04T01:56Z", None),  # the clock was set back a little
        (HOURLY, 0, "2030-01-04T01:54Z", "heartbeat_missed"),
        (WEEKDAYS, None, "2029-01-04T02:00Z", "heartbeat_missed"),
        (HOURLY, None, "2030-01-04T03:04Z", None),
        (HOURLY, None, "2030-01-04T03:06Z", "heartbeat_missed"),
        (HOURLY, 3, "2030-01-04T02:01Z", "job_failed"),
        (WEEKDAYS, 0, "2030-01-07T02:29Z", None),
        (WEEKDAYS, 0, "2030-01-07T02:31Z", "heartbeat_missed"),
    ],
)
def test_heartbeat_on_friday_at_two_is_valid_until_the_next_is_overdue(
    timing: dict, exit_code: int | None, now: str, cause: str | None
) -> None:
    last = LastHeartbeat(datetime.fromisoformat("2030-01-04T02:00Z").timestamp(), exit_code)
    assert evaluate(HeartbeatOptions.model_validate(timing | TOKEN), last, datetime.fromisoformat(now).timestamp()).cause == cause


async def test_status_is_unknown_without_the_agents_state_file() -> None:
    result = await HeartbeatCheck(Level.LIVENESS, HeartbeatOptions.model_validate(HOURLY | TOKEN)).probe(60, RunLog())
    assert result.status is Status.UNKNOWN

from pathlib import Path

import pytest

from checks import stored_entries
from checks.base import Level, RunLog
from checks.crash_loop import RestartWatch, RestartWatchOptions
from checks.network import Progress
from checks.state_file import StateFile
from tests.polling import WAIT_LIMIT_S


@pytest.mark.parametrize(
    ("counts_by_time_s", "is_looping"),
    [
        ({0: 90, 100: 92}, False),
        ({0: 90, 100: 91, 300: 92, 700: 93}, True),
        ({0: 90, 100: 91, 300: 92, 701: 93}, False),
        ({0: 0, 5: 7, 605: 7}, True),
        ({0: 0, 5: 7, 606: 7}, False),
        ({0: 0, 5: 7, 10: 0}, False),
    ],
)
async def test_three_restarts_within_ten_minutes_are_a_crash_loop(counts_by_time_s: dict[int, int], is_looping: bool) -> None:
    options = RestartWatchOptions()
    assert await loops(Level.READINESS, options, counts_by_time_s) is is_looping
    assert await loops(Level.LIVENESS, options.at_default_level(), counts_by_time_s) is is_looping
    assert not await loops(Level.LIVENESS, options, counts_by_time_s)


@pytest.mark.parametrize(("reading", "is_looping"), [({60: 3}, True), ({60: 0}, False), ({86400: 9}, False), ({-86400: 3}, False)])
async def test_a_crash_loop_outlasts_a_restart_of_the_agent(tmp_path: Path, reading: dict[int, int], is_looping: bool) -> None:
    options = RestartWatchOptions().with_state_file(StateFile(tmp_path / "checks" / "worker.json"))
    assert await loops(Level.READINESS, options, {0: 0, 30: 3})
    assert await loops(Level.READINESS, options, reading) is is_looping


@pytest.fixture(autouse=True)
def patient_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_entries, "DISK_TIMEOUT_S", WAIT_LIMIT_S)


async def loops(level: Level, options: RestartWatchOptions, counts_by_time_s: dict[int, int]) -> bool:
    """Return whether a new watch finds a crash loop at the last of these readings."""
    watch = RestartWatch(level, options)
    for now_s, count in counts_by_time_s.items():
        findings = await watch.findings({"worker": count}, now_s, Progress(RunLog(), timeout_s=WAIT_LIMIT_S))
    return bool(findings)

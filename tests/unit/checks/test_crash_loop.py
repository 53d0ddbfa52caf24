from __future__ import annotations

import pytest

from checks.base import Level
from checks.crash_loop import RestartWatch
from checks.default_level import DefaultLevelOptions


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
def test_three_restarts_within_ten_minutes_are_a_crash_loop(counts_by_time_s: dict[int, int], is_looping: bool) -> None:
    options = DefaultLevelOptions()
    watches = [
        RestartWatch(Level.READINESS, options),
        RestartWatch(Level.LIVENESS, options.at_default_level()),
        RestartWatch(Level.LIVENESS, options),
    ]
    for now_s, count in counts_by_time_s.items():
        for watch in watches:
            watch.update({"worker": count}, now_s)
    assert [bool(list(watch.findings(max(counts_by_time_s)))) for watch in watches] == [is_looping, is_looping, False]

"""Tests of when keepalives are sent to the reset device. Tenths of a second matter, so the clock is stopped."""

from pathlib import Path

import pytest

from agent.watchdog import guard, host
from agent.watchdog.guard import Guard
from agent.watchdog.protocol import Release, Suspend
from tests.unit.agent.watchdog.test_guard import TEN_S, TWO_S, Kept, hand_over, hungry, registration


def test_a_device_is_fed_only_while_it_would_still_reset_before_the_lease_is_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = host.read_clocks()
    kept = Kept()
    for reader in (host, guard):
        monkeypatch.setattr(reader, "moment", lambda: now)
    watch = Guard(kept.lines.append, kept)
    assert hungry(watch, TWO_S, 0) == ""
    watch.register(registration(tmp_path))
    assert hungry(watch, TWO_S, 1000) == ""  # nothing was armed, so nothing here is writable
    hand_over(watch, 3)
    assert hungry(watch, TWO_S, 1.4) == ""
    assert hungry(watch, TWO_S, 1.6) == "the lease of g has not been renewed"
    assert (watch.group_with_shorter_lease(TWO_S), watch.group_with_shorter_lease(TEN_S), hungry(watch, TEN_S, 1.6)) == ("", "g", "")
    hand_over(watch, 5)
    assert hungry(watch, TWO_S, 1.6) == ""
    watch._watches["g"].longest_lease_ns = TEN_S
    hand_over(watch, 5.1)
    assert watch.group_with_shorter_lease(TEN_S) == ""  # the longest lease of this epoch counts, not the last
    hand_over(watch, 1, epoch=2)  # a new epoch resets that, so two seconds is now longer than any lease
    assert (watch.group_with_shorter_lease(TWO_S), hungry(watch, TWO_S, 1.6)) == ("g", "")
    hand_over(watch, 4, epoch=2)
    watch.suspend(Suspend("g", 2))
    assert hungry(watch, TWO_S, 1000) == ""
    hand_over(watch, 6, epoch=2)
    watch.release(Release("g"))
    assert hungry(watch, TWO_S, 1000) == ""

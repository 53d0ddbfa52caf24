"""Tests of when keepalives are sent to the reset device. Tenths of a second matter, so the clock is stopped."""

from pathlib import Path

import pytest

from agent.watchdog import guard, host
from agent.watchdog.guard import Guard
from agent.watchdog.protocol import Pause, Release
from tests.unit.agent.watchdog.test_guard import TEN_SECONDS_NS, TWO_SECONDS_NS, FakeStore, arm, objection_after, registration


def test_keepalives_are_sent_only_while_a_reset_would_still_precede_the_lease_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = host.read_clocks()
    store = FakeStore()
    for module in (host, guard):
        monkeypatch.setattr(module, "read_clocks", lambda: now)
    enforcer = Guard(store.lines.append, store)
    assert objection_after(enforcer, TWO_SECONDS_NS, 0) == ""
    enforcer.register(registration(tmp_path))
    assert objection_after(enforcer, TWO_SECONDS_NS, 1000) == ""  # nothing was armed, so nothing here is writable
    arm(enforcer, 3)
    assert objection_after(enforcer, TWO_SECONDS_NS, 1.4) == ""
    assert objection_after(enforcer, TWO_SECONDS_NS, 1.6) == "the lease of g has not been renewed"
    assert (
        enforcer.group_with_shorter_lease(TWO_SECONDS_NS),
        enforcer.group_with_shorter_lease(TEN_SECONDS_NS),
        objection_after(enforcer, TEN_SECONDS_NS, 1.6),
    ) == ("", "g", "")
    arm(enforcer, 5)
    assert objection_after(enforcer, TWO_SECONDS_NS, 1.6) == ""
    enforcer._watches["g"].longest_lease_ns = TEN_SECONDS_NS
    arm(enforcer, 5.1)
    assert enforcer.group_with_shorter_lease(TEN_SECONDS_NS) == ""  # the longest lease of this epoch counts, not the last
    arm(enforcer, 1, epoch=2)  # a new epoch resets that, so two seconds is now longer than any lease
    assert (enforcer.group_with_shorter_lease(TWO_SECONDS_NS), objection_after(enforcer, TWO_SECONDS_NS, 1.6)) == ("g", "")
    arm(enforcer, 4, epoch=2)
    enforcer.pause(Pause("g", 2))
    assert objection_after(enforcer, TWO_SECONDS_NS, 1000) == ""
    arm(enforcer, 6, epoch=2)
    enforcer.release(Release("g"))
    assert objection_after(enforcer, TWO_SECONDS_NS, 1000) == ""

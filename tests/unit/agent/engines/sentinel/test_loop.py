"""Tests the loop with scripted Sentinel replies. tests/integration/test_sentinel.py uses real Sentinels."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.decision.event_kind import EventKind
from agent.decision.situation import SentinelSituation
from agent.decision.view import IntentKind, VipView
from agent.engines.sentinel.loop import FAILOVER_POLL_S, SentinelLoop, members_of
from agent.engines.sentinel.rules import PollOutcome
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import StateDirectory
from agent.reporting.events import EventLog
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.stage import WRITER, ShiftedClock

FILE = """
coordination: {local: {path: /nowhere}}
nodes:
  r1: {address: 192.0.2.1, api: "127.0.0.1:1"}
  r2: {address: 192.0.2.2, api: "127.0.0.1:2"}
  eye: {api: "127.0.0.1:3"}
groups:
  cache:
    engine: sentinel
    members: {r1: {}, r2: {address: redis2.example.test, port: 6380}}
    witnesses: [eye]
    sentinel: {sentinels: ["192.0.2.1:26379", "192.0.2.2:26379", "192.0.2.3:26379"]}
"""
R1 = "192.0.2.1:6379"
R2 = "redis2.example.test:6380"


class Played:
    """The loop of node r1, not started. The test sets the Sentinels' replies."""

    def __init__(self, states: StateDirectory) -> None:
        self.clock = ShiftedClock()
        self.audit = EventLog(self.clock, structlog.get_logger())
        self.loop = SentinelLoop(parse(FILE, "f", {}), "cache", "r1", self.clock, self.audit, PersistentGroupState(states, "cache"), ())

    def say(self, *masters: str | None, epoch: int = 1) -> None:
        """Set the master that each Sentinel reports. None represents an unreachable Sentinel."""
        now = self.clock.now()
        for watch, master in zip(self.loop._watches, masters, strict=True):
            hearing = PollOutcome.UNREACHABLE if master is None else PollOutcome.RESPONDED
            problem = "no answer" if master is None else ""
            watch.view = replace(
                watch.view, outcome=hearing, problem=problem, queried_at=now, since=now, master=master or "", epoch=epoch, sentinels=3
            )
        self.loop._update_verdict()

    def told(self, kind: EventKind) -> list[str]:
        return [event.sentence for event in self.audit.recent() if event.kind is kind]


@pytest.fixture
def played(tmp_path: Path) -> Iterator[Played]:
    states = StateDirectory.open(tmp_path, WRITER)
    yield Played(states)
    states.close()


def test_members_are_known_by_what_the_sentinels_call_them() -> None:
    assert members_of(parse(FILE, "f", {}), "cache") == {R1: "r1", R2: "r2"}


def test_it_tells_what_changes_once(played: Played) -> None:
    assert played.loop.status().situation == "unheard"
    played.say(R1, R1, R1)
    played.say(R1, R1, R1)
    assert played.told(EventKind.LEADER_CHANGED) == [f"Sentinel reports {R1} (r1) as the master"]
    assert [sentence.rpartition("state: ")[2] for sentence in played.told(EventKind.SITUATION_CHANGED)] == ["unheard -> agreed)"]
    assert played.loop.serves().leader
    assert played.loop.explain().situation == "agreed"


def test_during_a_failover_it_asks_more_often(played: Played) -> None:
    played.say(R1, R1, R1)
    assert played.loop._poll_interval_s() == played.loop.settings.every
    played.say(R2, R1, None, epoch=2)
    assert (played.loop.verdict.situation, played.loop._poll_interval_s()) == (SentinelSituation.SWITCHING, FAILOVER_POLL_S)


def test_it_says_how_long_everything_took_to_follow(played: Played) -> None:
    played.loop._on_switch_master("s", R1)
    played.loop._on_switch_master("other", R1)
    assert all(watch._wakeup.is_set() for watch in played.loop._watches)
    played.say(R1, R1, R1)
    played.clock.shift_s += 0.25
    played.loop._on_routed(1)
    (sentence,) = played.told(EventKind.LEADER_FOLLOWED)
    where, _, took = sentence.partition(", ")
    assert (where, float(took.removesuffix(" s after +switch-master")) >= 0.25) == ("all client routing points to r1", True)
    assert len(played.told(EventKind.SENTINEL_SPOKE)) == 1


def test_each_change_of_a_route_is_an_event(played: Played) -> None:
    played.loop.vips_changed((VipView("vip x", present=True),))
    played.loop.vips_changed((VipView("vip x", present=True),))
    played.loop.vips_changed((VipView("vip x", present=True, conflicting_mac="m", sentence="answers elsewhere"),))
    assert played.told(EventKind.ROUTE_CHANGED) == ["vip x: unknown -> present", "vip x: present -> conflict: answers elsewhere"]


async def test_a_switchover_needs_somebody_to_relieve(played: Played) -> None:
    with pytest.raises(CoordinationRefused, match="master is unknown"):
        await played.loop.submit(IntentKind.SWITCHOVER, None, "me", "")


def test_a_sentinels_script_brings_the_next_question_forward(played: Played) -> None:
    played.loop.on_script_event("Sentinel: +odown master m")
    assert played.told(EventKind.SENTINEL_SPOKE) == ["Sentinel: +odown master m"]
    assert all(watch._wakeup.is_set() for watch in played.loop._watches)

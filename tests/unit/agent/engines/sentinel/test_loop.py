"""Tests the loop with scripted Sentinel replies. tests/integration/redis/test_sentinel.py uses real Sentinels."""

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
from agent.group.disk.state_directory import StateDirectory
from agent.reporting.events import EventLog
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.node_harness import WRITER, ShiftedClock

CONFIG_TEXT = """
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
R1_ADDRESS = "192.0.2.1:6379"
R2_ADDRESS = "redis2.example.test:6380"


class SentinelHarness:
    """The loop of node r1, not started. The test sets the Sentinels' replies."""

    def __init__(self, state_dir: StateDirectory) -> None:
        self.clock = ShiftedClock()
        self.audit = EventLog(self.clock, structlog.get_logger())
        self.loop = SentinelLoop(
            parse(CONFIG_TEXT, "f", {}), "cache", "r1", self.clock, self.audit, PersistentGroupState(state_dir, "cache"), ()
        )

    def report_masters(self, *masters: str | None, epoch: int = 1) -> None:
        """Set the master that each Sentinel reports. None represents an unreachable Sentinel."""
        now = self.clock.now()
        for watch, master in zip(self.loop._watches, masters, strict=True):
            outcome = PollOutcome.UNREACHABLE if master is None else PollOutcome.RESPONDED
            problem = "no answer" if master is None else ""
            watch.view = replace(
                watch.view, outcome=outcome, problem=problem, queried_at=now, since=now, master=master or "", epoch=epoch, sentinels=3
            )
        self.loop._update_verdict()

    def messages(self, kind: EventKind) -> list[str]:
        return [event.sentence for event in self.audit.recent() if event.kind is kind]


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[SentinelHarness]:
    state_dir = StateDirectory.open(tmp_path, WRITER)
    yield SentinelHarness(state_dir)
    state_dir.close()


def test_members_are_keyed_by_the_address_that_the_sentinels_report() -> None:
    assert members_of(parse(CONFIG_TEXT, "f", {}), "cache") == {R1_ADDRESS: "r1", R2_ADDRESS: "r2"}


def test_each_change_of_master_or_state_is_logged_once(harness: SentinelHarness) -> None:
    assert harness.loop.status().situation == "unheard"
    harness.report_masters(R1_ADDRESS, R1_ADDRESS, R1_ADDRESS)
    harness.report_masters(R1_ADDRESS, R1_ADDRESS, R1_ADDRESS)
    assert harness.messages(EventKind.LEADER_CHANGED) == [f"Sentinel reports {R1_ADDRESS} (r1) as the master"]
    assert [sentence.rpartition("state: ")[2] for sentence in harness.messages(EventKind.SITUATION_CHANGED)] == ["unheard -> agreed)"]
    assert harness.loop.serves().leader
    assert harness.loop.explain().situation == "agreed"


def test_change_of_master_says_that_writes_may_be_lost(harness: SentinelHarness) -> None:
    harness.report_masters(R1_ADDRESS, R1_ADDRESS, R1_ADDRESS)
    harness.report_masters(R2_ADDRESS, R2_ADDRESS, R2_ADDRESS, epoch=2)
    changes = [event for event in harness.audit.recent() if event.kind is EventKind.LEADER_CHANGED]
    assert [event.fields.get("is_loss_possible") for event in changes] == [None, True]


def test_sentinels_are_polled_more_often_during_a_failover(harness: SentinelHarness) -> None:
    harness.report_masters(R1_ADDRESS, R1_ADDRESS, R1_ADDRESS)
    assert harness.loop._poll_interval_s() == harness.loop.settings.every
    harness.report_masters(R2_ADDRESS, R1_ADDRESS, None, epoch=2)
    assert (harness.loop.verdict.situation, harness.loop._poll_interval_s()) == (SentinelSituation.SWITCHING, FAILOVER_POLL_S)


def test_event_reports_how_long_client_routing_took_to_follow_the_switch(harness: SentinelHarness) -> None:
    harness.loop._on_switch_master("s", R1_ADDRESS)
    harness.loop._on_switch_master("other", R1_ADDRESS)
    assert all(watch._wakeup.is_set() for watch in harness.loop._watches)
    harness.report_masters(R1_ADDRESS, R1_ADDRESS, R1_ADDRESS)
    harness.clock.shift_s += 0.25
    harness.loop._on_routed(1)
    (sentence,) = harness.messages(EventKind.LEADER_FOLLOWED)
    routing, _, duration = sentence.partition(", ")
    assert (routing, float(duration.removesuffix(" s after +switch-master")) >= 0.25) == ("all client routing points to r1", True)
    assert len(harness.messages(EventKind.SENTINEL_SPOKE)) == 1


def test_each_change_of_a_vip_is_logged_as_an_event(harness: SentinelHarness) -> None:
    harness.loop.vips_changed((VipView("vip x", present=True),))
    harness.loop.vips_changed((VipView("vip x", present=True),))
    harness.loop.vips_changed((VipView("vip x", present=True, conflicting_mac="m", sentence="answers elsewhere"),))
    assert harness.messages(EventKind.ROUTE_CHANGED) == ["vip x: unknown -> present", "vip x: present -> conflict: answers elsewhere"]


async def test_switchover_is_refused_while_the_master_is_unknown(harness: SentinelHarness) -> None:
    with pytest.raises(CoordinationRefused, match="master is unknown"):
        await harness.loop.submit(IntentKind.SWITCHOVER, None, "me", "")


def test_sentinel_script_event_triggers_an_immediate_poll(harness: SentinelHarness) -> None:
    harness.loop.on_script_event("Sentinel: +odown master m")
    assert harness.messages(EventKind.SENTINEL_SPOKE) == ["Sentinel: +odown master m"]
    assert all(watch._wakeup.is_set() for watch in harness.loop._watches)

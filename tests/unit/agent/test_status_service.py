from __future__ import annotations

import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.coordination.history import HistoryEntry, HistoryReason, append
from agent.coordination.intents import StoredIntent
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import MemberValue, decode, encode
from agent.decision.event_kind import EventKind
from agent.decision.lease import intent_key, member_key
from agent.decision.rules import TABLE
from agent.decision.transaction import Operation, Verb
from agent.decision.view import IntentKind, ServiceState
from agent.group.disk.state_folder import StateDirectory
from agent.group.fences.watchdog_client import WatchdogClient
from agent.groups import Groups
from agent.monitoring.gates import GateKeeper
from agent.monitoring.scheduler import ScheduledCheck, Scheduler
from agent.reporting.events import EventLog
from agent.reporting.status import WatchdogStatus
from agent.status_service import COORDINATOR_TIMEOUT_S, StatusService
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.watchdog.protocol import UseDevice
from agent.web.source import StatusSource
from checks.base import Level
from checks.tcp import TcpCheck, TcpOptions
from tests.polling import eventually_async
from tests.unit.agent.engines.sentinel.test_loop import R1, Played
from tests.unit.agent.looped import Looped, looped
from tests.unit.agent.monitoring.test_gates import FILE as GATED
from tests.unit.agent.monitoring.test_scheduler import run_now
from tests.unit.agent.stage import NODE, SPEC, WRITER, first_record


class Faced:
    """The status service of a node with one group."""

    def __init__(self, group: Looped) -> None:
        self.group = group
        self.clock = group.stage.clock
        self.scheduler = Scheduler(self.clock)
        self.audit = EventLog(self.clock, structlog.get_logger())
        self.face = StatusService(NODE, self.clock, group.stage.wires, {SPEC.name: group.loop}, self.scheduler, self.audit)
        self.groups = Groups(self.clock, group.stage.wires, self.audit, {SPEC.name: group.loop}, {})

    async def led_by_pg2(self) -> None:
        await self.group.write(first_record(holder="pg2"))
        await self.group.loop._ensure_session()
        await self.group.loop.refresh_reading()
        await self.group.loop.refresh_service()
        self.group.loop._iterate()


@pytest.fixture
async def faced() -> AsyncIterator[Faced]:
    async with looped() as group:
        one = Faced(group)
        yield one
        await one.scheduler.close()


def test_it_is_what_the_edge_asks(faced: Faced) -> None:
    source: StatusSource = faced.face
    assert source.audit() is faced.audit


# ---------------------------------------------------------------------------------------------------- the document


async def test_before_the_first_turn_a_group_is_not_shown(faced: Faced) -> None:
    document = faced.face.status()
    assert (document.node, document.groups, document.coordination.up) == (NODE, (), False)
    assert (faced.face.usable_roles(SPEC.name), faced.face.explain(SPEC.name)) == (None, None)
    assert faced.face.readiness() == (False, f"group {SPEC.name} has not been evaluated yet")


async def test_the_document_shows_the_group_as_it_is_now(faced: Faced) -> None:
    await faced.led_by_pg2()
    document = faced.face.status()
    (group,) = document.groups
    assert (group.name, group.leader, group.epoch) == (SPEC.name, "pg2", 1)
    assert document.coordination.up
    assert document.coordination.description.startswith("local file ")
    await faced.group.write(first_record(holder="pg2", epoch=2))
    await faced.group.loop.refresh_reading()
    assert faced.face.status().groups[0].epoch == 2, "without another decision"


async def test_who_was_silent_when_the_agent_began_has_no_age(faced: Faced) -> None:
    async def beat(number: int) -> None:
        value = encode(MemberValue(number, "life-1", ServiceState.STANDBY))
        await faced.group.stage.wires.real.transact((Operation(Verb.SET, member_key(SPEC.name, "pg2"), value=value),), 5.0)

    def age_s() -> float | None:
        return next(member.heartbeat_age_s for member in faced.face.status().groups[0].members if member.name == "pg2")

    await beat(1)
    await faced.led_by_pg2()
    assert age_s() is None
    await beat(2)
    await faced.group.loop.refresh_reading()
    assert age_s() == 0.0


async def test_a_rule_that_only_waits_is_not_shown(faced: Faced) -> None:
    await faced.led_by_pg2()
    decision = faced.group.loop.decision
    assert decision is not None
    busy = next(row for row in TABLE if row.name == "lease-busy")
    acting = next(row for row in TABLE if row.name == "follow")
    faced.group.loop.decision = replace(decision, rules=(busy, acting))
    assert [g.rule for g in faced.face.status().groups] == ["follow"]
    faced.group.loop.decision = replace(decision, rules=(busy,))
    assert [g.rule for g in faced.face.status().groups] == [""]


async def test_a_check_is_shown_before_and_after_its_first_run(faced: Faced) -> None:
    check = TcpCheck(Level.LIVENESS, TcpOptions(address="127.0.0.1:1"))
    await faced.scheduler.reload([ScheduledCheck("gate", check, 60, 1, 1, 1)])
    (before,) = faced.face.status().checks
    assert (before.name, before.kind, before.level, before.sentence) == ("gate", "tcp", "liveness", "the check has not run yet")
    assert (before.since_wall_s, before.latency_s, before.last_run_wall_s) == (None, None, None)
    await run_now(faced.scheduler, "gate")
    faced.clock.shift_s += 5
    (after,) = faced.face.status().checks
    report = faced.face.check(after.name)
    assert report is not None
    assert (report.check.sentence, len(report.runs), faced.face.check("nope")) == (after.sentence, 1, None)
    assert (after.status, "127.0.0.1:1" in after.sentence) == ("unhealthy", True)
    assert after.since_wall_s is not None
    assert after.last_run_wall_s is not None
    assert after.since_wall_s == pytest.approx(after.last_run_wall_s, abs=1)


async def test_without_groups_it_says_what_it_knows(faced: Faced) -> None:
    face = StatusService(NODE, faced.clock, faced.group.stage.wires, {}, faced.scheduler, faced.audit)
    assert face.readiness() == (True, "running")
    assert face.status().groups == ()
    assert face.status().coordination.up, "it does not need the coordinator"


async def test_a_node_with_nothing_but_gates_says_that_it_hears_no_coordinator(faced: Faced) -> None:
    wires = faced.group.stage.wires
    wires.away = CoordinationError("nobody is there")
    keeper = GateKeeper(NODE, faced.clock, wires, faced.scheduler, faced.audit)
    face = StatusService(NODE, faced.clock, wires, {}, faced.scheduler, faced.audit, gates=keeper)
    await keeper.reconfigure(parse(GATED, "f", {}))
    try:
        await eventually_async(lambda: not face.status().coordination.up)
        assert [gate.state for gate in face.status().gates] == ["unknown"]
        assert face.readiness() == (True, "running"), "it keeps working, and reports the gates as unknown"
    finally:
        await keeper.stop()


# ---------------------------------------------------------------------------------------------------- readiness


async def test_what_is_wrong_with_the_state_folder_is_in_the_document(faced: Faced, tmp_path: Path) -> None:
    folder = StateDirectory.open(tmp_path / "state", WRITER)
    (folder.path / "groups" / "cache.json").write_text("{")
    folder.load("cache")
    face = StatusService(NODE, faced.clock, faced.group.stage.wires, {}, faced.scheduler, faced.audit, state_dir=folder)
    folder.close()
    assert ["cache" in problem for problem in face.status().state_problems] == [True]


async def test_ready_is_who_runs_and_hears_the_coordinator(faced: Faced) -> None:
    await faced.led_by_pg2()
    assert faced.face.readiness() == (True, "running")
    faced.clock.shift_s += COORDINATOR_TIMEOUT_S + 1
    assert faced.face.readiness() == (False, "the coordinator is unreachable")
    assert not faced.face.status().coordination.up


async def test_a_slow_lease_is_heard_less_often(faced: Faced) -> None:
    """With `renew: 20s`, ten seconds without a read are normal."""
    await faced.led_by_pg2()
    faced.group.loop.reconfigure(replace(SPEC, renew_s=20.0))
    faced.group.loop._iterate()
    faced.clock.shift_s += COORDINATOR_TIMEOUT_S + 1
    assert faced.face.readiness() == (True, "running")
    assert faced.face.status().coordination.up


async def test_a_loop_that_has_ended_is_not_ready(faced: Faced) -> None:
    await faced.group.loop.start()

    async def broken(timeout_s: float) -> object:  # noqa: ARG001  # same signature as the real method
        raise KeyError("a bug")

    faced.group.stage.service.read = broken  # type: ignore[method-assign,assignment]
    await eventually_async(lambda: faced.group.loop.task_error, 5)
    assert faced.face.readiness() == (False, f"the control loop of group {SPEC.name} has stopped")


async def test_what_the_service_may_be_used_as(faced: Faced) -> None:
    await faced.led_by_pg2()
    serves = faced.face.usable_roles(SPEC.name)
    assert serves is not None
    assert not serves.leader
    faced.clock.shift_s += 60
    late = faced.face.usable_roles(SPEC.name)
    assert late is not None
    assert (late.replica, late.sentence) == (False, "the service has not been checked recently")
    explanation = faced.face.explain(SPEC.name)
    assert explanation is not None
    assert (explanation.group, explanation.node) == (SPEC.name, NODE)


@pytest.mark.parametrize("ask", [lambda f: f.usable_roles("other"), lambda f: f.explain("other")])
async def test_of_an_unknown_group_nothing_is_said(faced: Faced, ask: Callable[[StatusService], object]) -> None:
    await faced.led_by_pg2()
    assert ask(faced.face) is None


# ---------------------------------------------------------------------------------------------------- the coordinator


async def test_the_history_is_read_from_the_coordinator(faced: Faced) -> None:
    entry = HistoryEntry(1, "pg2", None, HistoryReason.FORMED, 1.0, 1.0, 0.0, 1, None, "formed")
    await append(faced.group.stage.wires.real, SPEC.name, entry)
    assert await faced.groups.history(SPEC.name) == (entry,)
    assert await faced.groups.history("other") == ()


async def test_an_intent_is_stored_noted_and_found_again(faced: Faced) -> None:
    await faced.led_by_pg2()
    identity = await faced.groups.submit(IntentKind.SWITCHOVER, SPEC.name, "pg2", "ann", "a test")
    value = await faced.group.stage.stored(intent_key(SPEC.name, identity))
    assert value is not None
    stored = await faced.groups.intent(SPEC.name, identity)
    assert isinstance(stored, StoredIntent)
    assert stored == decode(StoredIntent, value)
    assert (stored.kind, stored.node, stored.epoch, stored.who, stored.why) == (IntentKind.SWITCHOVER, "pg2", 1, "ann", "a test")
    event = faced.audit.recent()[-1]
    assert (event.kind, event.group, event.epoch, event.fields) == (EventKind.INTENT_SUBMITTED, SPEC.name, 1, {"identity": identity})
    assert event.sentence == "switchover requested by ann: a test"
    assert await faced.groups.intent(SPEC.name, identity[:-1]) is None, "a prefix of the identity does not match"


async def test_nothing_is_wanted_of_a_group_without_a_lease(faced: Faced) -> None:
    for group in (SPEC.name, "other"):
        with pytest.raises(CoordinationRefused, match=f"lease of group {group}"):
            await faced.groups.submit(IntentKind.PAUSE, group, None, "ann", "x")
    assert faced.audit.recent() == ()


@pytest.mark.parametrize(
    "ask",
    [
        lambda f: f.history(SPEC.name),
        lambda f: f.intent(SPEC.name, "i"),
        lambda f: f.submit(IntentKind.PAUSE, SPEC.name, None, "a", "b"),
    ],
)
async def test_a_coordinator_that_is_away_is_told(faced: Faced, ask: Callable[[Groups], Awaitable[object]]) -> None:
    await faced.led_by_pg2()
    faced.group.stage.wires.away = CoordinationError("nobody is there")
    with pytest.raises(CoordinationError, match="nobody is there"):
        await ask(faced.groups)


# ---------------------------------------------------------------------------------------------------- the watchdog


async def test_what_the_watchdog_said_of_itself_is_in_the_document(faced: Faced, tmp_path: Path) -> None:
    assert faced.face.status().watchdog is None
    client = WatchdogClient(tmp_path, SystemClock(), UseDevice(str(tmp_path / "none"), 4))
    face = StatusService(NODE, faced.clock, faced.group.stage.wires, {}, faced.scheduler, faced.audit, client)
    assert face.status().watchdog == WatchdogStatus(alive=False)
    await client.connect(spawn=True)
    told = face.status().watchdog
    assert told is not None
    assert client.greeting is not None
    try:
        assert told.alive
        assert told.pid == client.greeting.pid
        for kind in (told.memory_locked, told.real_time, told.oom_protected):
            assert kind in {"yes", "Operation not permitted", "Permission denied", "Cannot allocate memory"}
        assert told.device == f"cannot open {tmp_path / 'none'}: No such file or directory"
    finally:
        os.kill(client.greeting.pid, signal.SIGKILL)
        await client.close()
    await eventually_async(lambda: not client._reap())


# ---------------------------------------------------------------------------------------------------- groups that Sentinel fails over


async def test_such_a_group_has_the_same_face(tmp_path: Path) -> None:
    states = StateDirectory.open(tmp_path, WRITER)
    played = Played(states)
    played.say(R1, R1, R1)
    scheduler = Scheduler(played.clock)
    coordinator = await LocalCoordinator.open(tmp_path / "coordination.sqlite", played.clock)
    face = StatusService("r1", played.clock, coordinator, {}, scheduler, played.audit, sentinel_groups={"cache": played.loop})
    groups = Groups(played.clock, coordinator, played.audit, {}, {"cache": played.loop})
    served = face.usable_roles("cache")
    explained = face.explain("cache")
    assert served is not None
    assert explained is not None
    assert (served.leader, explained.situation) == (True, "agreed")
    assert groups.forward_sentinel_event("other", "x") == ()
    assert (groups.forward_sentinel_event("mymaster", "x"), groups.forward_sentinel_event("", "tilt")) == (("cache",), ("cache",))
    assert await groups.intent("cache", "none") is None
    with pytest.raises(CoordinationRefused, match="Sentinel manages"):
        await groups.submit(IntentKind.PAUSE, "cache", None, "ann", "x")
    assert [group.name for group in face.status().groups] == ["cache"]
    assert face.readiness() == (True, "running")
    await scheduler.close()
    await coordinator.close()
    states.close()

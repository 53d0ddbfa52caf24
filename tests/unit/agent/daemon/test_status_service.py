import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import structlog

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.coordination.history import HistoryEntry, HistoryReason, append
from agent.coordination.intents import StoredIntent
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import decode
from agent.daemon.status_service import COORDINATOR_TIMEOUT_S, StatusService
from agent.daemon.subsystems import Subsystems
from agent.decision.event_kind import EventKind
from agent.decision.lease import intent_key, member_key
from agent.decision.rules import TABLE
from agent.decision.transaction import Operation, Verb
from agent.decision.view import IntentKind
from agent.group.disk.state_directory import StateDirectory
from agent.group.fences.watchdog_client import WatchdogClient
from agent.monitoring.scheduler import ScheduledCheck
from agent.node.parts import Parts
from agent.operations.groups import GroupOperations
from agent.reporting.events import EventLog
from agent.reporting.metrics import Metrics
from agent.reporting.status import WatchdogStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.watchdog.protocol import UseDevice
from agent.web.source import StatusSource
from checks.base import Level
from checks.tcp import TcpCheck, TcpOptions
from tests.polling import eventually_async
from tests.unit.agent.engines.sentinel.test_loop import R1_ADDRESS, SentinelHarness
from tests.unit.agent.loop_harness import LoopHarness, loop_harness
from tests.unit.agent.monitoring.test_gates import CONFIG_TEXT as GATED
from tests.unit.agent.monitoring.test_scheduler import run_now
from tests.unit.agent.node_harness import NODE, SPEC, WRITER, first_record, stored_heartbeat


def subsystems_of(node: str, clock: Any, coordinator: Any, state_dir: StateDirectory, **others: Any) -> Subsystems:
    """Build an agent's subsystems without starting them."""
    audit = EventLog(clock, structlog.get_logger())
    groups = {SPEC.name: {"engine": "postgres", "members": {node: {}}}}
    configuration = Configuration.model_validate({"coordination": {"consul": {}}, "nodes": {node: {}}, "groups": groups})
    parts = Parts(configuration, node, "life", clock, state_dir.path, state_dir, -1, coordinator, {}, audit, Metrics(), **others)
    return Subsystems(parts, Path("quorate.yaml"), {})


class StatusHarness:
    """The status service of a node with one group."""

    def __init__(self, group: LoopHarness, directory: Path) -> None:
        self.group = group
        self.clock = group.node.clock
        self.state_dir = StateDirectory.open(directory, WRITER)
        subsystems = self.build(groups={SPEC.name: group.loop})
        self.scheduler = subsystems._scheduler
        self.audit = subsystems._parts.audit
        self.service = subsystems._status
        self.groups = subsystems._operations

    def build(self, **parts: Any) -> Subsystems:
        return subsystems_of(NODE, self.clock, self.group.node.coordinator, self.state_dir, **parts)

    async def follow_pg2(self) -> None:
        await self.group.write_lease(first_record(holder="pg2"))
        await self.group.loop._ensure_session()
        await self.group.loop.refresh_reading()
        await self.group.loop.refresh_service()
        self.group.loop._iterate()


@pytest.fixture
async def status_harness(tmp_path: Path) -> AsyncIterator[StatusHarness]:
    async with loop_harness() as group:
        instance = StatusHarness(group, tmp_path / "state")
        yield instance
        await instance.scheduler.close()
        instance.state_dir.close()


def test_status_service_implements_the_status_source_protocol(status_harness: StatusHarness) -> None:
    source: StatusSource = status_harness.service
    assert source.audit() is status_harness.audit


# ---------------------------------------------------------------------------------------------------- the document


async def test_group_is_not_shown_before_its_first_decision(status_harness: StatusHarness) -> None:
    document = status_harness.service.status()
    assert (document.node, document.groups, document.coordination.up) == (NODE, (), False)
    assert (status_harness.service.usable_roles(SPEC.name), status_harness.service.explain(SPEC.name)) == (None, None)
    assert status_harness.service.readiness() == (False, f"group {SPEC.name} has not been evaluated yet")


async def test_status_says_that_the_agent_runs_in_a_container(status_harness: StatusHarness) -> None:
    await status_harness.follow_pg2()
    in_container = status_harness.build(groups={SPEC.name: status_harness.group.loop}, in_container=True)._status
    documents = (status_harness.service.status(), in_container.status())
    assert [(document.in_container, document.groups[0].in_container) for document in documents] == [(False, False), (True, True)]


async def test_status_reflects_the_latest_lease_read_without_waiting_for_a_decision(status_harness: StatusHarness) -> None:
    await status_harness.follow_pg2()
    document = status_harness.service.status()
    (group,) = document.groups
    assert (group.name, group.leader, group.epoch) == (SPEC.name, "pg2", 1)
    assert document.coordination.up
    assert document.coordination.description.startswith("local file ")
    await status_harness.group.write_lease(first_record(holder="pg2", epoch=2))
    await status_harness.group.loop.refresh_reading()
    assert status_harness.service.status().groups[0].epoch == 2, "without another decision"


async def test_member_without_a_new_heartbeat_since_the_agent_started_has_no_age(status_harness: StatusHarness) -> None:
    async def write_heartbeat(number: int) -> None:
        value = stored_heartbeat(number, "life-1")
        await status_harness.group.node.coordinator.real.transact((Operation(Verb.SET, member_key(SPEC.name, "pg2"), value=value),), 5.0)

    def age_s() -> float | None:
        return next(member.heartbeat_age_s for member in status_harness.service.status().groups[0].members if member.name == "pg2")

    await write_heartbeat(1)
    await status_harness.follow_pg2()
    assert age_s() is None
    await write_heartbeat(2)
    await status_harness.group.loop.refresh_reading()
    assert age_s() == 0.0


async def test_status_omits_a_rule_that_only_marks_a_resource_as_busy(status_harness: StatusHarness) -> None:
    await status_harness.follow_pg2()
    decision = status_harness.group.loop.decision
    assert decision is not None
    busy = next(rule for rule in TABLE if rule.name == "lease-busy")
    acting = next(rule for rule in TABLE if rule.name == "follow")
    status_harness.group.loop.decision = replace(decision, rules=(busy, acting))
    assert [g.rule for g in status_harness.service.status().groups] == ["follow"]
    status_harness.group.loop.decision = replace(decision, rules=(busy,))
    assert [g.rule for g in status_harness.service.status().groups] == [""]


async def test_a_check_is_shown_before_and_after_its_first_run(status_harness: StatusHarness) -> None:
    check = TcpCheck(Level.LIVENESS, TcpOptions(address="127.0.0.1:1"))
    await status_harness.scheduler.reload([ScheduledCheck("gate", check, 60, 1, 1, 1)])
    (before,) = status_harness.service.status().checks
    assert (before.name, before.kind, before.level, before.sentence) == ("gate", "tcp", "liveness", "the check has not run yet")
    assert (before.since_wall_s, before.latency_s, before.last_run_wall_s) == (None, None, None)
    await run_now(status_harness.scheduler, "gate")
    status_harness.clock.shift_s += 5
    (after,) = status_harness.service.status().checks
    report = await status_harness.service.check(after.name)
    assert report is not None
    assert (report.check.sentence, len(report.runs), await status_harness.service.check("nope")) == (after.sentence, 1, None)
    assert (after.status, "127.0.0.1:1" in after.sentence) == ("unhealthy", True)
    assert after.since_wall_s is not None
    assert after.last_run_wall_s is not None
    assert after.since_wall_s == pytest.approx(after.last_run_wall_s, abs=1)


async def test_node_without_groups_is_ready(status_harness: StatusHarness) -> None:
    service = status_harness.build()._status
    assert service.readiness() == (True, "running")
    assert service.status().groups == ()
    assert service.status().coordination.up, "it does not need the coordinator"


async def test_node_with_only_gates_reports_an_unreachable_coordinator(status_harness: StatusHarness) -> None:
    coordinator = status_harness.group.node.coordinator
    coordinator.outage_error = CoordinationError("nobody is there")
    subsystems = status_harness.build()
    service = subsystems._status
    await subsystems._gates.reconfigure(parse(GATED, "f", {}))
    await subsystems._results.reconfigure(parse(GATED, "f", {}))
    try:
        await eventually_async(lambda: not service.status().coordination.up)
        assert [gate.state for gate in service.status().gates] == ["unknown"]
        assert service.readiness() == (True, "running"), "it keeps working, and reports the gates as unknown"
    finally:
        await subsystems.stop()


# ---------------------------------------------------------------------------------------------------- readiness


async def test_state_directory_problems_appear_in_the_document(status_harness: StatusHarness) -> None:
    state_dir = status_harness.state_dir
    (state_dir.path / "groups" / "cache.json").write_text("{")
    state_dir.load("cache")
    service = status_harness.service
    assert ["cache" in problem for problem in service.status().state_problems] == [True]


async def test_node_is_ready_only_while_it_reaches_the_coordinator(status_harness: StatusHarness) -> None:
    await status_harness.follow_pg2()
    assert status_harness.service.readiness() == (True, "running")
    status_harness.clock.shift_s += COORDINATOR_TIMEOUT_S + 1
    assert status_harness.service.readiness() == (False, "the coordinator is unreachable")
    assert not status_harness.service.status().coordination.up


async def test_coordinator_timeout_grows_with_the_renewal_interval(status_harness: StatusHarness) -> None:
    """With `renew: 20s`, ten seconds without a read are normal."""
    await status_harness.follow_pg2()
    status_harness.group.loop.reconfigure(replace(SPEC, renew_s=20.0))
    status_harness.group.loop._iterate()
    status_harness.clock.shift_s += COORDINATOR_TIMEOUT_S + 1
    assert status_harness.service.readiness() == (True, "running")
    assert status_harness.service.status().coordination.up


async def test_node_is_not_ready_after_its_control_loop_has_crashed(status_harness: StatusHarness) -> None:
    await status_harness.group.loop.start()

    async def broken(timeout_s: float) -> object:  # noqa: ARG001  # same signature as the real method
        raise KeyError("a bug")

    status_harness.group.node.service.read = broken  # type: ignore[method-assign,assignment]
    await eventually_async(lambda: status_harness.group.loop.task_error, 5)
    assert status_harness.service.readiness() == (False, f"the control loop of group {SPEC.name} has stopped")


async def test_serving_role_and_explanation_are_reported_for_a_group(status_harness: StatusHarness) -> None:
    await status_harness.follow_pg2()
    serves = status_harness.service.usable_roles(SPEC.name)
    assert serves is not None
    assert not serves.leader
    status_harness.clock.shift_s += 60
    late = status_harness.service.usable_roles(SPEC.name)
    assert late is not None
    assert (late.replica, late.sentence) == (False, "the service has not been checked recently")
    explanation = status_harness.service.explain(SPEC.name)
    assert explanation is not None
    assert (explanation.group, explanation.node) == (SPEC.name, NODE)


@pytest.mark.parametrize("call", [lambda f: f.usable_roles("other"), lambda f: f.explain("other")])
async def test_unknown_group_has_no_role_or_explanation(status_harness: StatusHarness, call: Callable[[StatusService], object]) -> None:
    await status_harness.follow_pg2()
    assert call(status_harness.service) is None


# ---------------------------------------------------------------------------------------------------- the coordinator


async def test_the_history_is_read_from_the_coordinator(status_harness: StatusHarness) -> None:
    entry = HistoryEntry(1, "pg2", None, HistoryReason.FORMED, 1.0, 1.0, 0.0, 1, None, "formed")
    await append(status_harness.group.node.coordinator.real, SPEC.name, entry)
    assert await status_harness.groups.history(SPEC.name) == (entry,)
    assert await status_harness.groups.history("other") == ()


async def test_submitted_intent_is_stored_audited_and_readable(status_harness: StatusHarness) -> None:
    await status_harness.follow_pg2()
    identity = await status_harness.groups.submit(IntentKind.SWITCHOVER, SPEC.name, "pg2", "ann", "a test")
    value = await status_harness.group.node.stored(intent_key(SPEC.name, identity))
    assert value is not None
    stored = await status_harness.groups.intent(SPEC.name, identity)
    assert isinstance(stored, StoredIntent)
    assert stored == decode(StoredIntent, value)
    assert (stored.kind, stored.node, stored.epoch, stored.who, stored.why) == (IntentKind.SWITCHOVER, "pg2", 1, "ann", "a test")
    event = status_harness.audit.recent()[-1]
    assert (event.kind, event.group, event.epoch, event.fields) == (EventKind.INTENT_SUBMITTED, SPEC.name, 1, {"identity": identity})
    assert event.sentence == "switchover requested by ann: a test"
    assert await status_harness.groups.intent(SPEC.name, identity[:-1]) is None, "a prefix of the identity does not match"


async def test_intent_is_refused_for_a_group_without_a_lease(status_harness: StatusHarness) -> None:
    for group in (SPEC.name, "other"):
        with pytest.raises(CoordinationRefused, match=f"lease of group {group}"):
            await status_harness.groups.submit(IntentKind.PAUSE, group, None, "ann", "x")
    assert status_harness.audit.recent() == ()


@pytest.mark.parametrize(
    "call",
    [
        lambda f: f.history(SPEC.name),
        lambda f: f.intent(SPEC.name, "i"),
        lambda f: f.submit(IntentKind.PAUSE, SPEC.name, None, "a", "b"),
    ],
)
async def test_unreachable_coordinator_raises_its_error(
    status_harness: StatusHarness, call: Callable[[GroupOperations], Awaitable[object]]
) -> None:
    await status_harness.follow_pg2()
    status_harness.group.node.coordinator.outage_error = CoordinationError("nobody is there")
    with pytest.raises(CoordinationError, match="nobody is there"):
        await call(status_harness.groups)


# ---------------------------------------------------------------------------------------------------- the watchdog


async def test_watchdog_greeting_appears_in_the_document(status_harness: StatusHarness, tmp_path: Path) -> None:
    assert status_harness.service.status().watchdog is None
    client = WatchdogClient(tmp_path, SystemClock(), UseDevice(str(tmp_path / "none"), 4))
    service = status_harness.build(watchdog=client)._status
    assert service.status().watchdog == WatchdogStatus(alive=False)
    await client.connect(spawn=True)
    status = service.status().watchdog
    assert status is not None
    assert client.greeting is not None
    try:
        assert status.alive
        assert status.pid == client.greeting.pid
        os.setpriority(os.PRIO_PROCESS, client.greeting.pid, 19)
        assert service.status().watchdog == replace(status, niceness=19)
        real_time = status.real_time.removesuffix(f"; it runs at nice {status.niceness} instead")
        for protection in (status.memory_locked, real_time, status.oom_protected):
            assert protection in {"yes", "Operation not permitted", "Permission denied", "Cannot allocate memory"}
        assert status.device == f"cannot open {tmp_path / 'none'}: No such file or directory"
    finally:
        os.kill(client.greeting.pid, signal.SIGKILL)
        await client.close()
    await eventually_async(lambda: not client._reap())


# ---------------------------------------------------------------------------------------------------- groups that Sentinel fails over


async def test_sentinel_group_is_served_by_the_same_status_service(tmp_path: Path) -> None:
    state_dir = StateDirectory.open(tmp_path, WRITER)
    sentinels = SentinelHarness(state_dir)
    sentinels.report_masters(R1_ADDRESS, R1_ADDRESS, R1_ADDRESS)
    coordinator = await LocalCoordinator.open(tmp_path / "coordination.sqlite", sentinels.clock)
    service = subsystems_of("r1", sentinels.clock, coordinator, state_dir, sentinel_groups={"cache": sentinels.loop})._status
    groups = GroupOperations(sentinels.clock, coordinator, sentinels.audit, {}, {"cache": sentinels.loop})
    served = service.usable_roles("cache")
    explained = service.explain("cache")
    assert served is not None
    assert explained is not None
    assert (served.leader, explained.situation) == (True, "agreed")
    assert groups.forward_sentinel_event("other", "x") == ()
    assert (groups.forward_sentinel_event("mymaster", "x"), groups.forward_sentinel_event("", "tilt")) == (("cache",), ("cache",))
    assert await groups.intent("cache", "none") is None
    with pytest.raises(CoordinationRefused, match="Sentinel manages"):
        await groups.submit(IntentKind.PAUSE, "cache", None, "ann", "x")
    assert [group.name for group in service.status().groups] == ["cache"]
    assert service.readiness() == (True, "running")
    await coordinator.close()
    state_dir.close()

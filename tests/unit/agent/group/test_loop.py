import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.coordination.coordinator import Snapshot
from agent.decision.command import FenceService, RenewLease
from agent.decision.group import FenceLayer
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Debt, HeldLease, LeaseRecord, LeaseState, decode_record, group_prefix
from agent.decision.transaction import Operation, Verb
from agent.decision.view import InFlight, ServiceState
from agent.group.fences.watchdog_client import Armed
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant
from tests.polling import eventually_async, holds_async
from tests.unit.agent.loop_harness import KEY, LoopHarness, loop_harness
from tests.unit.agent.node_harness import NODE, SPEC, TIMEOUT_S, first_record


@pytest.fixture
async def group() -> AsyncIterator[LoopHarness]:
    async with loop_harness() as running_group:
        yield running_group


SINGLE_MEMBER_GROUP = replace(SPEC, members={NODE: SPEC.members[NODE]}, witnesses=())
"""A group with one member, which bootstraps by itself."""


# ---------------------------------------------------------------------------------------------------- starting, running and stopping


async def test_single_member_group_bootstraps_promotes_and_renews() -> None:
    async with loop_harness(SINGLE_MEMBER_GROUP) as running_group:
        await running_group.loop.start()
        await running_group.until_done("PromoteService")
        running_group.node.clock.shift_s += 2 * SPEC.renew_s
        await running_group.until_done("RenewLease")
        record = decode_record((await running_group.node.stored(KEY)) or b"")
        assert (record.holder, record.epoch) == (NODE, 1)
        assert running_group.node.watchdog.deadlines[-1][0] == 1
        assert running_group.node.context.effective_deadline is not None
        assert running_group.loop.task_error is None
        await eventually_async(running_group.heartbeat)
        beat = running_group.node.runtime_state.beat
        await running_group.node.clock.advance_until(lambda: running_group.node.runtime_state.beat > beat, "the heartbeat advances")


async def test_first_decision_sees_the_service_the_coordinator_and_the_watchdog(group: LoopHarness) -> None:
    group.node.watchdog.armed = Armed(4, Instant(5, 5), "n")
    await group.loop.start()
    await eventually_async(lambda: group.decisions, 5)
    view, _ = group.decisions[0]
    assert view.service.state is ServiceState.STANDBY
    assert view.coordination.last_read_at is not None
    assert view.fences.armed_epoch == 4
    assert group.node.watchdog.calls[:2] == ["register pg-main data 0 0.3", "adopt pg-main"]


async def test_loop_decides_without_the_coordinator_and_reconnects_later(group: LoopHarness) -> None:
    group.node.coordinator.outage_error = CoordinationError("nobody is there")
    await group.loop.start()
    await eventually_async(lambda: len(group.decisions) > 2, 5, "it decides without the coordinator")
    assert (group.node.runtime_state.session, group.node.runtime_state.reading) == (None, None)
    group.node.coordinator.outage_error = None
    await eventually_async(lambda: group.node.runtime_state.session and group.node.runtime_state.reading, 5, "it reads again")
    assert group.loop.task_error is None


@pytest.mark.parametrize("fault", ["away", "session_error"])
async def test_coordinator_errors_and_timeouts_do_not_end_the_loop(group: LoopHarness, fault: str) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.node.runtime_state.session, 5)
    if fault == "away":
        group.node.coordinator.outage_error = CoordinationError("no")
    else:
        group.node.coordinator.session_error = TimeoutError()
    await group.node.coordinator.real.transact((Operation(Verb.SET, f"{SPEC.name}/x", value=b""),), TIMEOUT_S)
    await holds_async(lambda: group.loop.task_error is None, 0.25, "no loop ends")
    group.node.coordinator.outage_error = None
    group.node.coordinator.session_error = None
    await group.write_lease(first_record(holder="pg2"))
    await eventually_async(lambda: group.decisions[-1][0].lease.record, 5, "it reads again")
    heartbeats = group.node.runtime_state.beat
    await eventually_async(lambda: group.node.runtime_state.beat > heartbeats + 1, 5, "it publishes again")


async def test_full_disk_does_not_end_the_loop(group: LoopHarness) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.node.runtime_state.session, 5)
    group.node.state_dir.close()  # nothing can be saved any more
    await group.write_lease(first_record(holder="pg2"))
    await eventually_async(lambda: group.decisions[-1][0].lease.record, 5, "a decision uses the new record")
    assert group.loop.task_error is None
    assert group.node.context.persistent_state.state.highest == HighWaterMark()


async def test_internal_error_is_reported_as_a_task_error(group: LoopHarness) -> None:
    await group.loop.start()
    assert group.loop.task_error is None

    async def broken(timeout_s: float) -> object:  # noqa: ARG001  # same signature as the real method
        raise KeyError("a bug")

    group.node.service.read = broken  # type: ignore[method-assign,assignment]
    assert isinstance(await eventually_async(lambda: group.loop.task_error, 5), KeyError)


async def test_ended_session_is_reopened(group: LoopHarness) -> None:
    await group.loop.start()
    first = await eventually_async(lambda: group.node.runtime_state.session, 5)
    assert first is not None
    await group.node.coordinator.close_session(first)
    group.node.clock.shift_s += 2 * SPEC.renew_s
    await eventually_async(lambda: group.node.runtime_state.session != first, 5)


async def test_stop_ends_all_tasks_and_leaves_the_service_running(group: LoopHarness) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.decisions, 5)
    await group.loop.stop(0.5)
    decisions = len(group.decisions)
    beats = group.node.runtime_state.beat
    group.node.clock.shift_s += 2 * SPEC.renew_s
    group.loop.wake()
    await holds_async(lambda: (len(group.decisions), group.node.runtime_state.beat) == (decisions, beats), 0.3)
    assert group.node.service.closed
    assert "fence" not in group.node.service.calls
    assert group.loop.task_error is None


async def test_stopping_agent_starts_no_new_commands() -> None:
    async with loop_harness(SINGLE_MEMBER_GROUP) as running_group:
        await running_group.loop.start()
        await running_group.until_done("PromoteService")
        gate = running_group.node.service.gates["fence"] = asyncio.Event()
        running_group.loop.executor.start(FenceService(1, "it runs"))
        await eventually_async(lambda: "fence" in running_group.node.service.calls, 5)
        stopping = asyncio.create_task(running_group.loop.stop(5))
        await eventually_async(
            lambda: running_group.loop._stopping and len(running_group.node.runtime_state.in_flight) == 1, 5, "no renewal is in progress"
        )
        renewals = sum(type(f.command) is RenewLease for f in running_group.finished)
        running_group.node.clock.shift_s += 2 * SINGLE_MEMBER_GROUP.renew_s
        await holds_async(
            lambda: sum(type(f.command) is RenewLease for f in running_group.finished) == renewals, 5 * SINGLE_MEMBER_GROUP.renew_s
        )
        gate.set()
        await stopping


async def test_new_configuration_is_used_in_the_next_iteration(group: LoopHarness) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.decisions, 5)
    group.loop.reconfigure(replace(SPEC, patience_s=77))
    await eventually_async(lambda: group.decisions[-1][0].group.patience_s == 77, 5)
    assert group.loop.fresh_view().group.patience_s == 77


# ---------------------------------------------------------------------------------------------------- reading the coordinator


async def test_highest_seen_record_is_written_to_disk(group: LoopHarness) -> None:
    await group.loop.start()
    await group.write_lease(first_record(holder="pg2", epoch=4, sequence=7))
    await eventually_async(lambda: group.node.state_dir.load(SPEC.name).highest == HighWaterMark(4, 7), 5)


async def test_out_of_order_read_is_not_mistaken_for_a_restored_coordinator(group: LoopHarness) -> None:
    """An older response that arrives after a newer one shows a record below the highest seen."""
    await group.write_lease(first_record(holder="pg2", sequence=1))
    gate = asyncio.Event()
    is_blocked = asyncio.Event()

    async def hold_first(_: Snapshot) -> None:
        group.node.coordinator.after_read = None
        is_blocked.set()
        await gate.wait()

    group.node.coordinator.after_read = hold_first
    late = asyncio.create_task(group.loop.refresh_reading())
    await is_blocked.wait()
    await group.write_lease(first_record(holder="pg2", sequence=2))
    await group.loop.refresh_reading()
    gate.set()
    await late
    runtime_state = group.node.runtime_state
    assert not runtime_state.went_back
    assert runtime_state.reading is not None
    assert runtime_state.reading.lease.record is not None
    assert runtime_state.reading.lease.record.sequence == 2


async def test_older_record_in_a_later_read_means_a_restored_coordinator(group: LoopHarness) -> None:
    await group.write_lease(first_record(holder="pg2", sequence=2))
    await group.loop.refresh_reading()
    await group.write_lease(first_record(holder="pg2", sequence=1))
    await group.loop.refresh_reading()
    assert group.node.runtime_state.went_back


async def test_different_store_identity_means_a_restored_coordinator(group: LoopHarness) -> None:
    await group.node.context.persistent_state.note_store("the one before")
    await group.write_lease(first_record(holder="pg2", epoch=9))
    await group.loop._ensure_session()
    await group.loop.refresh_reading()
    assert group.node.runtime_state.went_back
    assert group.node.state_dir.load(SPEC.name).coordinator == "the one before", "an operator must decide"


async def test_store_identity_is_saved_on_first_contact(group: LoopHarness) -> None:
    await group.loop._ensure_session()
    await group.loop.refresh_reading()
    assert not group.node.runtime_state.went_back
    assert group.node.state_dir.load(SPEC.name).coordinator == await group.node.coordinator.identity()


async def test_renewal_confirmed_by_a_read_arms_the_watchdog() -> None:
    async with loop_harness(SINGLE_MEMBER_GROUP) as running_group:
        node = running_group.node
        await running_group.loop.start()
        await running_group.until_done("PromoteService")
        armings = len(node.watchdog.deadlines)
        node.coordinator.lost_response_error = CoordinationError("the answer was lost")
        node.clock.shift_s += 2 * SPEC.renew_s
        await eventually_async(lambda: len(node.watchdog.deadlines) > armings, 5, "a renewal with a lost response arms the watchdog")
        assert not any(f.ok for f in running_group.finished[-1:] if f.command.stored_as == "RenewLease")


# ---------------------------------------------------------------------------------------------------- a restarted agent


async def adopted_after_restart(group: LoopHarness, record: LeaseRecord, armed: Armed | None) -> HeldLease | None:
    group.node.watchdog.armed = armed
    await group.write_lease(record)
    await group.loop._adopt_fences()
    await group.loop.refresh_reading()
    return group.node.runtime_state.held_lease


async def test_restarted_agent_adopts_its_lease_with_the_watchdogs_deadline(group: LoopHarness) -> None:
    deadline = group.node.clock.now().after(30)
    record = first_record(incarnation="life-0", epoch=3)
    held_lease = await adopted_after_restart(group, record, Armed(3, deadline, "n"))
    assert held_lease is not None
    assert (held_lease.record, held_lease.confirmed_sent_at, held_lease.deadline) == (record, None, deadline)


@pytest.mark.parametrize(
    ("changes", "armed_epoch", "armed_s"),
    [
        ({"holder": "pg2"}, 3, 30),
        ({"state": LeaseState.VACATED}, 3, 30),
        ({"incarnation": "life-1"}, 3, 30),
        ({}, 2, 30),
        ({}, 3, -1),
        ({}, None, 30),
    ],
)
async def test_restarted_agent_adopts_only_its_own_earlier_lease_with_an_armed_watchdog(
    group: LoopHarness, changes: dict[str, object], armed_epoch: int | None, armed_s: float
) -> None:
    deadline = group.node.clock.now().after(armed_s)
    armed = None if armed_epoch is None else Armed(armed_epoch, deadline, "n")
    record = first_record(**{"incarnation": "life-0", "epoch": 3, **changes})
    assert await adopted_after_restart(group, record, armed) is None


async def test_paused_lease_is_adopted_however_long_the_agent_was_down(group: LoopHarness) -> None:
    """A pause is meant for longer work. No lease expires during it, and only the leader can end it."""
    past = group.node.clock.now().after(-600)
    held_lease = await adopted_after_restart(
        group, first_record(incarnation="life-0", epoch=3, paused=True), Armed(3, past, "n", paused=True)
    )
    assert held_lease is not None
    assert held_lease.record.paused


async def test_lease_from_a_restored_coordinator_is_not_adopted(group: LoopHarness) -> None:
    group.node.runtime_state.highest_seen = max(group.node.runtime_state.highest_seen, HighWaterMark(9, 1))
    armed = Armed(3, group.node.clock.now().after(30), "n")
    assert await adopted_after_restart(group, first_record(incarnation="life-0", epoch=3), armed) is None


# ---------------------------------------------------------------------------------------------------- the service


async def test_service_exit_is_detected_at_once(group: LoopHarness) -> None:
    process = await asyncio.create_subprocess_exec("/bin/sleep", "60")
    group.node.service.pid = process.pid
    slow = replace(SPEC, renew_s=50.0)
    group.loop.reconfigure(slow)
    await group.loop.start()
    reads = group.node.service.reads
    fence = group.node.service.gates["fence"] = asyncio.Event()  # it would end the state that is expected below
    group.node.service.pid = None
    group.node.service.view = replace(group.node.service.view, state=ServiceState.CRASHED)
    process.kill()
    await process.wait()
    await eventually_async(lambda: group.node.service.reads > reads, 2, "the service is polled after its exit")
    await eventually_async(lambda: group.node.runtime_state.service.state is ServiceState.CRASHED, 2)
    fence.set()
    await eventually_async(lambda: group.node.runtime_state.service.state is ServiceState.DOWN, 2)
    assert group.loop.task_error is None


async def test_watchdog_is_released_for_a_proven_standby_without_the_lease(group: LoopHarness) -> None:
    runtime_state = group.node.runtime_state
    armed = replace(runtime_state.fences, armed_epoch=1, armed_deadline=Instant(5, 5), paused=True)
    runtime_state.fences = armed
    await group.loop.refresh_service()
    assert runtime_state.fences == armed, "before the first read, the leader is unknown"
    await group.loop.refresh_reading()
    await group.loop.refresh_service()
    assert group.node.watchdog.calls == ["release pg-main"]
    assert (runtime_state.fences.armed_epoch, runtime_state.fences.armed_deadline, runtime_state.fences.paused) == (None, None, False)


@pytest.mark.parametrize("obstacle", ["it leads", "it takes writes", "a command runs", "nothing is armed"])
async def test_watchdog_is_not_released_while_its_deadline_may_be_needed(group: LoopHarness, obstacle: str) -> None:
    runtime_state = group.node.runtime_state
    now = group.node.clock.now()
    await group.loop.refresh_reading()
    armed = None if obstacle == "nothing is armed" else 1
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=armed, armed_deadline=now.after(9))
    if obstacle == "it leads":
        runtime_state.held_lease = HeldLease(first_record(), 1, "s", confirmed_sent_at=now)
    if obstacle == "it takes writes":
        group.node.service.view = replace(group.node.service.view, state=ServiceState.PRIMARY)
    if obstacle == "a command runs":
        runtime_state.in_flight[1] = InFlight(FenceService(1, "x"), now)
    await group.loop.refresh_service()
    runtime_state.in_flight.clear()
    assert group.node.watchdog.calls == []
    assert runtime_state.fences.armed_epoch == armed


@pytest.mark.parametrize(
    ("state", "call"),
    [(ServiceState.STANDBY, ["stand"]), (ServiceState.DOWN, ["close"]), (ServiceState.PRIMARY, []), (ServiceState.HUNG, [])],
)
async def test_port_of_a_non_leader_is_open_for_a_standby_and_closed_for_a_stopped_service(
    group: LoopHarness, state: ServiceState, call: list[str]
) -> None:
    """Readers may reach a proven standby. A stopped service that is started manually gets no clients."""
    kernel = group.node.with_kernel()
    group.node.service.view = replace(group.node.service.view, state=state)
    await group.loop.refresh_service()
    assert kernel.calls == call


async def test_port_of_a_standby_without_data_is_closed(group: LoopHarness) -> None:
    """It has no readers, and must get no clients if it is started manually."""
    kernel = group.node.with_kernel()
    runtime_state = group.node.runtime_state
    runtime_state.group = replace(runtime_state.group, engine="service")
    group.node.service.view = replace(group.node.service.view, state=ServiceState.STANDBY)
    await group.loop.refresh_service()
    assert kernel.calls == ["close"]


@pytest.mark.parametrize("obstacle", ["it leads", "a command runs"])
async def test_port_is_not_changed_on_the_leader_or_during_a_command(group: LoopHarness, obstacle: str) -> None:
    kernel = group.node.with_kernel()
    runtime_state = group.node.runtime_state
    now = group.node.clock.now()
    if obstacle == "it leads":
        runtime_state.held_lease = HeldLease(first_record(), 1, "s", confirmed_sent_at=now)
    else:
        runtime_state.in_flight[1] = InFlight(FenceService(1, "x"), now)
    for state in (ServiceState.STANDBY, ServiceState.DOWN):
        group.node.service.view = replace(group.node.service.view, state=state)
        await group.loop.refresh_service()
    runtime_state.in_flight.clear()
    assert kernel.calls == []


@pytest.mark.parametrize(
    ("armed", "calls"),
    [(None, ["begin"]), (Armed(3, Instant(9, 9), "n", paused=False), ["arm"]), (Armed(3, Instant(9, 9), "n", paused=True), ["stand"])],
)
async def test_restarted_agent_arms_the_kernel_fence_with_the_watchdogs_deadline(
    group: LoopHarness, armed: Armed | None, calls: list[str]
) -> None:
    kernel = group.node.with_kernel()
    group.node.runtime_state.highest_seen = max(group.node.runtime_state.highest_seen, HighWaterMark(3, 1))
    group.node.watchdog.armed = armed
    group.node.service.view = replace(group.node.service.view, state=ServiceState.PRIMARY)
    await group.loop.start()
    assert kernel.calls == calls
    assert kernel.armed == [(3, Instant(9, 9))] * calls.count("arm")


async def test_witness_polls_no_local_service() -> None:
    async with loop_harness(replace(SPEC, members={"pg2": SPEC.members["pg2"]}, witnesses=(NODE,)), is_member=False) as running_group:
        await running_group.loop.start()
        await running_group.write_lease(first_record(holder="pg2"))
        await eventually_async(lambda: running_group.probe.probed_nodes, 5)
        view = running_group.decisions[-1][0]
        assert (view.service.state, running_group.node.service.reads) == (ServiceState.UNKNOWN, 0)
        assert FenceLayer.WATCHDOG in view.fences.available
        assert running_group.loop.task_error is None


# ---------------------------------------------------------------------------------------------------- probing the leader


async def test_leaders_service_is_probed_periodically(group: LoopHarness) -> None:
    await group.loop.start()
    await group.write_lease(first_record(holder="pg2"))
    await eventually_async(lambda: group.node.runtime_state.observation, 5)
    first = group.node.runtime_state.observation
    assert first is not None
    assert (first.node, first.writable, first.sentence) == ("pg2", True, "it takes writes")
    group.node.clock.shift_s += SPEC.renew_s
    await eventually_async(lambda: group.node.runtime_state.observation != first, 5, "it is probed again")
    second = group.node.runtime_state.observation
    assert second is not None
    assert second.since == first.since
    group.node.clock.shift_s += SPEC.renew_s
    group.probe.result = (False, "it refuses")
    await eventually_async(lambda: group.node.runtime_state.observation and group.node.runtime_state.observation.writable is False, 5)
    refused = group.node.runtime_state.observation
    assert refused is not None
    assert refused.since.boot_ns > first.since.boot_ns


async def test_former_leader_with_a_pending_wait_is_probed_and_published_at_once(group: LoopHarness) -> None:
    await group.loop.start()
    await group.write_lease(first_record(holder="pg2", epoch=7, debts=(Debt(6, "edge1", 5.6, "life-9", "n39"),)))

    def published_sightings() -> set[tuple[str, int]]:
        reading = group.node.runtime_state.reading
        heartbeat = None if reading is None else reading.members.get(NODE)
        return set() if heartbeat is None else {(sighting.node, sighting.epoch) for sighting in heartbeat.sightings}

    await eventually_async(lambda: {"pg2", "edge1"} <= set(group.probe.probed_nodes), 5)
    await eventually_async(lambda: published_sightings() == {("pg2", 7), ("edge1", 6)}, 5, "the heartbeat lists both")
    group.node.clock.shift_s += SPEC.renew_s
    group.probe.result = (False, "it refuses")
    await eventually_async(lambda: not published_sightings(), 5, "the heartbeat lists neither")


async def test_leader_that_was_forced_out_is_fenced_and_writes_its_receipt(group: LoopHarness) -> None:
    """Another node takes the lease by force. This covers every step from reading that to the receipt and the restart as a standby."""
    group.node.service.view = replace(group.node.service.view, state=ServiceState.PRIMARY)
    debt = Debt(6, NODE, 99.0, "life-1", "n39")
    await group.write_lease(first_record(holder="pg2", epoch=7, debts=(debt,)))
    await group.loop.start()
    await group.until_done("WriteReceipt")
    assert "fence" in group.node.service.calls
    earlier_reading = group.node.runtime_state.reading
    assert earlier_reading is not None
    await eventually_async(lambda: NODE in (group.node.runtime_state.reading or earlier_reading).receipts, 5)
    assert (group.node.runtime_state.reading or earlier_reading).receipts[NODE].receipt.ends_wait(debt)
    await group.until_done("StartService")


async def test_node_stops_probing_when_the_lease_is_its_own(group: LoopHarness) -> None:
    await group.loop.start()
    await group.write_lease(first_record(holder="pg2"))
    await eventually_async(lambda: group.node.runtime_state.observation, 5)
    await group.write_lease(first_record(holder=NODE, epoch=2, incarnation="life-1"))
    await eventually_async(lambda: group.node.runtime_state.observation is None, 5)


# ---------------------------------------------------------------------------------------------------- fences


async def test_service_is_registered_again_when_its_data_directory_moves(group: LoopHarness, tmp_path: Path) -> None:
    calls = group.node.watchdog.calls
    group.node.service.data_dir = tmp_path / "one"
    await group.loop.refresh_service()
    before = len(calls)
    await group.loop.refresh_service()
    assert len(calls) == before
    group.node.service.data_dir = tmp_path / "two"
    await group.loop.refresh_service()
    assert calls[before:] == ["register pg-main two 0 0.3", "adopt pg-main"]
    group.node.service.data_dir = tmp_path / "three"
    group.node.watchdog.error = "it is busy"
    before_retry = len(calls)
    await group.loop.refresh_service()
    group.node.watchdog.error = ""
    await group.loop.refresh_service()
    assert calls[before_retry:].count("register pg-main three 0 0.3") >= 1, "registration is retried until it succeeds"


async def test_port_of_a_primary_from_before_the_bootstrap_stays_open(group: LoopHarness) -> None:
    kernel = group.node.with_kernel()
    group.node.service.view = replace(group.node.service.view, state=ServiceState.PRIMARY, sealed=False)
    await group.loop.start()
    assert kernel.calls == ["stand"]


async def test_primary_from_before_the_bootstrap_is_not_registered_with_the_watchdog(group: LoopHarness) -> None:
    """The watchdog kills a registered primary that has no deadline. It once killed the primary on which a first agent was installed."""
    for state, is_guarded in ((ServiceState.PRIMARY, False), (ServiceState.DOWN, True)):
        group.node.service.view = replace(group.node.service.view, state=state, sealed=False)
        await group.loop.refresh_service()
        await group.loop._adopt_fences()
        assert any(call.startswith("register") for call in group.node.watchdog.calls) is is_guarded


async def test_watchdog_refusal_appears_in_the_fence_view(group: LoopHarness) -> None:
    group.node.watchdog.error = "it guards another folder"
    await group.loop._adopt_fences()
    assert group.node.runtime_state.fences.watchdog_refusal == "it guards another folder"


async def test_watchdog_restart_clears_the_armed_state_and_registers_again(group: LoopHarness) -> None:
    runtime_state = group.node.runtime_state
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=3, armed_deadline=Instant(9, 9), watchdog_refusal="x", paused=True)
    await group.loop.on_watchdog_restart()
    assert (runtime_state.fences.armed_epoch, runtime_state.fences.watchdog_refusal, runtime_state.fences.paused) == (None, "", False)
    assert group.node.watchdog.calls == ["register pg-main data 0 0.3", "adopt pg-main"]


async def test_late_first_connection_to_the_watchdog_is_not_a_restart(group: LoopHarness) -> None:
    """Otherwise its first death within a minute of the boot would count as the second, and stop the primary."""
    group.node.watchdog.error = "it has not started yet"
    await group.loop._adopt_fences()
    group.node.watchdog.error = ""
    await group.loop.on_watchdog_restart()
    assert group.node.runtime_state.fences.watchdog_restarted_at is None
    await group.loop.on_watchdog_restart()
    assert group.node.runtime_state.fences.watchdog_restarted_at is not None


async def test_read_covers_the_whole_group_prefix(group: LoopHarness) -> None:
    await group.write_lease(first_record(holder="pg2"))
    snapshot = await group.node.coordinator.read(group_prefix(SPEC.name), TIMEOUT_S)
    await group.loop.refresh_reading()
    assert group.node.runtime_state.reading is not None
    assert group.node.runtime_state.reading.index == snapshot.index

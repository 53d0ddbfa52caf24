from __future__ import annotations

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
from tests.unit.agent.looped import KEY, Looped, looped
from tests.unit.agent.stage import NODE, SPEC, TIMEOUT_S, first_record


@pytest.fixture
async def group() -> AsyncIterator[Looped]:
    async with looped() as one:
        yield one


ALONE = replace(SPEC, members={NODE: SPEC.members[NODE]}, witnesses=())
"""A group with one member, which bootstraps by itself."""


# ---------------------------------------------------------------------------------------------------- starting, running and stopping


async def test_a_group_of_one_forms_leads_and_renews() -> None:
    async with looped(ALONE) as one:
        await one.loop.start()
        await one.until("PromoteService")
        one.stage.clock.shift_s += 2 * SPEC.renew_s
        await one.until("RenewLease")
        record = decode_record((await one.stage.stored(KEY)) or b"")
        assert (record.holder, record.epoch) == (NODE, 1)
        assert one.stage.watchdog.handed[-1][0] == 1
        assert one.stage.tools.effective_deadline is not None
        assert one.loop.task_error is None
        beat = await eventually_async(one.heartbeat, 5)
        assert beat is not None
        await one.stage.clock.advance_until(lambda: one.stage.runtime_state.beat > beat.beat, "the heartbeat advances")


async def test_before_anything_is_decided_it_has_looked_at_everything(group: Looped) -> None:
    group.stage.watchdog.armed = Armed(4, Instant(5, 5), "n")
    await group.loop.start()
    await eventually_async(lambda: group.decided, 5)
    view, _ = group.decided[0]
    assert view.service.state is ServiceState.STANDBY
    assert view.coordination.last_read_at is not None
    assert view.fences.armed_epoch == 4
    assert group.stage.watchdog.calls[:2] == ["register pg-main data 0 0.3", "adopt pg-main"]


async def test_a_coordinator_that_is_away_holds_nothing_up_and_is_found_again(group: Looped) -> None:
    group.stage.wires.away = CoordinationError("nobody is there")
    await group.loop.start()
    await eventually_async(lambda: len(group.decided) > 2, 5, "it decides without the coordinator")
    assert (group.stage.runtime_state.session, group.stage.runtime_state.reading) == (None, None)
    group.stage.wires.away = None
    await eventually_async(lambda: group.stage.runtime_state.session and group.stage.runtime_state.reading, 5, "it reads again")
    assert group.loop.task_error is None


@pytest.mark.parametrize("broken", ["away", "session_error"])
async def test_no_fault_of_the_outside_ends_a_loop(group: Looped, broken: str) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.stage.runtime_state.session, 5)
    if broken == "away":
        group.stage.wires.away = CoordinationError("no")
    else:
        group.stage.wires.session_error = TimeoutError()
    await group.stage.wires.real.transact((Operation(Verb.SET, f"{SPEC.name}/x", value=b""),), TIMEOUT_S)
    await holds_async(lambda: group.loop.task_error is None, 0.25, "no loop ends")
    group.stage.wires.away = None
    group.stage.wires.session_error = None
    await group.write(first_record(holder="pg2"))
    await eventually_async(lambda: group.decided[-1][0].lease.record, 5, "it reads again")
    beat = group.stage.runtime_state.beat
    await eventually_async(lambda: group.stage.runtime_state.beat > beat + 1, 5, "it publishes again")


async def test_a_full_disk_does_not_end_it(group: Looped) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.stage.runtime_state.session, 5)
    group.stage.folder.close()  # nothing can be saved any more
    await group.write(first_record(holder="pg2"))
    await eventually_async(lambda: group.decided[-1][0].lease.record, 5, "a decision uses the new record")
    assert group.loop.task_error is None
    assert group.stage.tools.persistent_state.state.highest == HighWaterMark()


async def test_a_mistake_of_ours_is_told(group: Looped) -> None:
    await group.loop.start()
    assert group.loop.task_error is None

    async def broken(timeout_s: float) -> object:  # noqa: ARG001  # same signature as the real method
        raise KeyError("a bug")

    group.stage.service.read = broken  # type: ignore[method-assign,assignment]
    assert isinstance(await eventually_async(lambda: group.loop.task_error, 5), KeyError)


async def test_a_session_that_ended_is_opened_anew(group: Looped) -> None:
    await group.loop.start()
    first = await eventually_async(lambda: group.stage.runtime_state.session, 5)
    assert first is not None
    await group.stage.wires.close_session(first)
    group.stage.clock.shift_s += 2 * SPEC.renew_s
    await eventually_async(lambda: group.stage.runtime_state.session != first, 5)


async def test_stopping_ends_everything_and_leaves_the_service_as_it_is(group: Looped) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.decided, 5)
    await group.loop.stop(0.5)
    turns = len(group.decided)
    beats = group.stage.runtime_state.beat
    group.stage.clock.shift_s += 2 * SPEC.renew_s
    group.loop.wake()
    await holds_async(lambda: (len(group.decided), group.stage.runtime_state.beat) == (turns, beats), 0.3)
    assert group.stage.service.closed
    assert "fence" not in group.stage.service.calls
    assert group.loop.task_error is None


async def test_a_stopping_agent_begins_nothing_more() -> None:
    async with looped(ALONE) as one:
        await one.loop.start()
        await one.until("PromoteService")
        held = one.stage.service.wait["fence"] = asyncio.Event()
        one.loop.executor.start(FenceService(1, "it runs"))
        await eventually_async(lambda: "fence" in one.stage.service.calls, 5)
        stopping = asyncio.create_task(one.loop.stop(5))
        await eventually_async(lambda: one.loop._stopping and len(one.stage.runtime_state.in_flight) == 1, 5, "no renewal is in progress")
        renewals = sum(type(f.command) is RenewLease for f in one.finished)
        one.stage.clock.shift_s += 2 * ALONE.renew_s
        await holds_async(lambda: sum(type(f.command) is RenewLease for f in one.finished) == renewals, 5 * ALONE.renew_s)
        held.set()
        await stopping


async def test_a_changed_specification_is_taken_in_the_next_turn(group: Looped) -> None:
    await group.loop.start()
    await eventually_async(lambda: group.decided, 5)
    group.loop.reconfigure(replace(SPEC, patience_s=77))
    await eventually_async(lambda: group.decided[-1][0].group.patience_s == 77, 5)
    assert group.loop.fresh_view().group.patience_s == 77


# ---------------------------------------------------------------------------------------------------- reading the coordinator


async def test_what_was_seen_is_on_the_disk(group: Looped) -> None:
    await group.loop.start()
    await group.write(first_record(holder="pg2", epoch=4, sequence=7))
    await eventually_async(lambda: group.stage.folder.load(SPEC.name).highest == HighWaterMark(4, 7), 5)


async def test_a_reading_that_was_overtaken_is_no_past_restored(group: Looped) -> None:
    """An older response that arrives after a newer one shows a record below the highest seen."""
    await group.write(first_record(holder="pg2", sequence=1))
    gate = asyncio.Event()
    held = asyncio.Event()

    async def hold_first(_: Snapshot) -> None:
        group.stage.wires.after_read = None
        held.set()
        await gate.wait()

    group.stage.wires.after_read = hold_first
    late = asyncio.create_task(group.loop.refresh_reading())
    await held.wait()
    await group.write(first_record(holder="pg2", sequence=2))
    await group.loop.refresh_reading()
    gate.set()
    await late
    runtime_state = group.stage.runtime_state
    assert not runtime_state.went_back
    assert runtime_state.reading is not None
    assert runtime_state.reading.lease.record is not None
    assert runtime_state.reading.lease.record.sequence == 2


async def test_an_older_answer_that_nothing_overtook_is_the_past_restored(group: Looped) -> None:
    await group.write(first_record(holder="pg2", sequence=2))
    await group.loop.refresh_reading()
    await group.write(first_record(holder="pg2", sequence=1))
    await group.loop.refresh_reading()
    assert group.stage.runtime_state.went_back


async def test_another_store_than_the_one_known_is_the_past_restored(group: Looped) -> None:
    await group.stage.tools.persistent_state.note_store("the one before")
    await group.write(first_record(holder="pg2", epoch=9))
    await group.loop._ensure_session()
    await group.loop.refresh_reading()
    assert group.stage.runtime_state.went_back
    assert group.stage.folder.load(SPEC.name).coordinator == "the one before", "an operator must decide"


async def test_the_store_is_remembered_when_it_is_met_first(group: Looped) -> None:
    await group.loop._ensure_session()
    await group.loop.refresh_reading()
    assert not group.stage.runtime_state.went_back
    assert group.stage.folder.load(SPEC.name).coordinator == await group.stage.wires.identity()


async def test_a_lease_that_a_reading_confirms_is_handed_over() -> None:
    async with looped(ALONE) as one:
        stage = one.stage
        await one.loop.start()
        await one.until("PromoteService")
        handed = len(stage.watchdog.handed)
        stage.wires.lose = CoordinationError("the answer was lost")
        stage.clock.shift_s += 2 * SPEC.renew_s
        await eventually_async(lambda: len(stage.watchdog.handed) > handed, 5, "a renewal with a lost response arms the watchdog")
        assert not any(f.ok for f in one.finished[-1:] if f.command.stored_as == "RenewLease")


# ---------------------------------------------------------------------------------------------------- a restarted agent


async def restarted(group: Looped, record: LeaseRecord, armed: Armed | None) -> HeldLease | None:
    group.stage.watchdog.armed = armed
    await group.write(record)
    await group.loop._adopt_fences()
    await group.loop.refresh_reading()
    return group.stage.runtime_state.held_lease


async def test_it_adopts_the_lease_of_its_life_before_with_the_watchdogs_deadline(group: Looped) -> None:
    deadline = group.stage.clock.now().after(30)
    record = first_record(incarnation="life-0", epoch=3)
    held_lease = await restarted(group, record, Armed(3, deadline, "n"))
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
async def test_nothing_else_is_adopted(group: Looped, changes: dict[str, object], armed_epoch: int | None, armed_s: float) -> None:
    deadline = group.stage.clock.now().after(armed_s)
    armed = None if armed_epoch is None else Armed(armed_epoch, deadline, "n")
    record = first_record(**{"incarnation": "life-0", "epoch": 3, **changes})
    assert await restarted(group, record, armed) is None


async def test_a_paused_lease_is_adopted_however_long_the_agent_was_away(group: Looped) -> None:
    """A pause is meant for longer work. No lease expires during it, and only the leader can end it."""
    past = group.stage.clock.now().after(-600)
    held_lease = await restarted(group, first_record(incarnation="life-0", epoch=3, paused=True), Armed(3, past, "n", paused=True))
    assert held_lease is not None
    assert held_lease.record.paused


async def test_what_went_back_is_not_adopted(group: Looped) -> None:
    group.stage.runtime_state.highest_seen = max(group.stage.runtime_state.highest_seen, HighWaterMark(9, 1))
    armed = Armed(3, group.stage.clock.now().after(30), "n")
    assert await restarted(group, first_record(incarnation="life-0", epoch=3), armed) is None


# ---------------------------------------------------------------------------------------------------- the service


async def test_its_death_is_noticed_at_once(group: Looped) -> None:
    process = await asyncio.create_subprocess_exec("/bin/sleep", "60")
    group.stage.service.pid = process.pid
    slow = replace(SPEC, renew_s=50.0)
    group.loop.reconfigure(slow)
    await group.loop.start()
    reads = group.stage.service.reads
    fence = group.stage.service.wait["fence"] = asyncio.Event()  # it would end the state that is expected below
    group.stage.service.pid = None
    group.stage.service.seen = replace(group.stage.service.seen, state=ServiceState.CRASHED)
    process.kill()
    await process.wait()
    await eventually_async(lambda: group.stage.service.reads > reads, 2, "the service is polled after its exit")
    await eventually_async(lambda: group.stage.runtime_state.service.state is ServiceState.CRASHED, 2)
    fence.set()
    await eventually_async(lambda: group.stage.runtime_state.service.state is ServiceState.DOWN, 2)
    assert group.loop.task_error is None


async def test_a_proven_standby_without_the_lease_needs_no_deadline(group: Looped) -> None:
    runtime_state = group.stage.runtime_state
    armed = replace(runtime_state.fences, armed_epoch=1, armed_deadline=Instant(5, 5), suspended=True)
    runtime_state.fences = armed
    await group.loop.refresh_service()
    assert runtime_state.fences == armed, "before the first read, the leader is unknown"
    await group.loop.refresh_reading()
    await group.loop.refresh_service()
    assert group.stage.watchdog.calls == ["release pg-main"]
    assert (runtime_state.fences.armed_epoch, runtime_state.fences.armed_deadline, runtime_state.fences.suspended) == (None, None, False)


@pytest.mark.parametrize("why", ["it leads", "it takes writes", "a command runs", "nothing is armed"])
async def test_a_deadline_that_may_be_needed_stays(group: Looped, why: str) -> None:
    runtime_state = group.stage.runtime_state
    now = group.stage.clock.now()
    await group.loop.refresh_reading()
    armed = None if why == "nothing is armed" else 1
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=armed, armed_deadline=now.after(9))
    if why == "it leads":
        runtime_state.held_lease = HeldLease(first_record(), 1, "s", confirmed_sent_at=now)
    if why == "it takes writes":
        group.stage.service.seen = replace(group.stage.service.seen, state=ServiceState.PRIMARY)
    if why == "a command runs":
        runtime_state.in_flight[1] = InFlight(FenceService(1, "x"), now)
    await group.loop.refresh_service()
    runtime_state.in_flight.clear()
    assert group.stage.watchdog.calls == []
    assert runtime_state.fences.armed_epoch == armed


@pytest.mark.parametrize(
    ("state", "call"),
    [(ServiceState.STANDBY, ["stand"]), (ServiceState.DOWN, ["close"]), (ServiceState.PRIMARY, []), (ServiceState.HUNG, [])],
)
async def test_the_port_of_a_node_without_the_lease(group: Looped, state: ServiceState, call: list[str]) -> None:
    """Readers may reach a proven standby. A stopped service that is started manually gets no clients."""
    kernel = group.stage.with_kernel()
    group.stage.service.seen = replace(group.stage.service.seen, state=state)
    await group.loop.refresh_service()
    assert kernel.calls == call


async def test_the_port_of_a_standby_without_data_is_shut(group: Looped) -> None:
    """It has no readers, and must get no clients if it is started manually."""
    kernel = group.stage.with_kernel()
    runtime_state = group.stage.runtime_state
    runtime_state.group = replace(runtime_state.group, engine="service")
    group.stage.service.seen = replace(group.stage.service.seen, state=ServiceState.STANDBY)
    await group.loop.refresh_service()
    assert kernel.calls == ["close"]


@pytest.mark.parametrize("why", ["it leads", "a command runs"])
async def test_a_port_that_may_be_leased_is_left_alone(group: Looped, why: str) -> None:
    kernel = group.stage.with_kernel()
    runtime_state = group.stage.runtime_state
    now = group.stage.clock.now()
    if why == "it leads":
        runtime_state.held_lease = HeldLease(first_record(), 1, "s", confirmed_sent_at=now)
    else:
        runtime_state.in_flight[1] = InFlight(FenceService(1, "x"), now)
    for state in (ServiceState.STANDBY, ServiceState.DOWN):
        group.stage.service.seen = replace(group.stage.service.seen, state=state)
        await group.loop.refresh_service()
    runtime_state.in_flight.clear()
    assert kernel.calls == []


@pytest.mark.parametrize(
    ("armed", "calls"),
    [(None, ["begin"]), (Armed(3, Instant(9, 9), "n", paused=False), ["arm"]), (Armed(3, Instant(9, 9), "n", paused=True), ["stand"])],
)
async def test_a_new_life_leases_the_port_for_what_the_watchdog_holds(group: Looped, armed: Armed | None, calls: list[str]) -> None:
    kernel = group.stage.with_kernel()
    group.stage.runtime_state.highest_seen = max(group.stage.runtime_state.highest_seen, HighWaterMark(3, 1))
    group.stage.watchdog.armed = armed
    group.stage.service.seen = replace(group.stage.service.seen, state=ServiceState.PRIMARY)
    await group.loop.start()
    assert kernel.calls == calls
    assert kernel.armed == [(3, Instant(9, 9))] * calls.count("arm")


async def test_a_witness_has_no_service_to_look_at() -> None:
    async with looped(replace(SPEC, members={"pg2": SPEC.members["pg2"]}, witnesses=(NODE,)), member=False) as one:
        await one.loop.start()
        await one.write(first_record(holder="pg2"))
        await eventually_async(lambda: one.probe.asked, 5)
        view = one.decided[-1][0]
        assert (view.service.state, one.stage.service.reads) == (ServiceState.UNKNOWN, 0)
        assert FenceLayer.WATCHDOG in view.fences.available
        assert one.loop.task_error is None


# ---------------------------------------------------------------------------------------------------- probing the leader


async def test_the_holders_service_is_looked_at_from_here(group: Looped) -> None:
    await group.loop.start()
    await group.write(first_record(holder="pg2"))
    await eventually_async(lambda: group.stage.runtime_state.observation, 5)
    first = group.stage.runtime_state.observation
    assert first is not None
    assert (first.node, first.writable, first.sentence) == ("pg2", True, "it takes writes")
    group.stage.clock.shift_s += SPEC.renew_s
    await eventually_async(lambda: group.stage.runtime_state.observation != first, 5, "it is probed again")
    again = group.stage.runtime_state.observation
    assert again is not None
    assert again.since == first.since
    group.stage.clock.shift_s += SPEC.renew_s
    group.probe.answer = (False, "it refuses")
    await eventually_async(lambda: group.stage.runtime_state.observation and group.stage.runtime_state.observation.writable is False, 5)
    refused = group.stage.runtime_state.observation
    assert refused is not None
    assert refused.since.boot_ns > first.since.boot_ns


async def test_a_predecessor_that_the_record_waits_for_is_looked_at_and_told_of_at_once(group: Looped) -> None:
    await group.loop.start()
    await group.write(first_record(holder="pg2", epoch=7, debts=(Debt(6, "edge1", 5.6, "life-9", "n39"),)))

    def said() -> set[tuple[str, int]]:
        reading = group.stage.runtime_state.reading
        own = None if reading is None else reading.members.get(NODE)
        return set() if own is None else {(seen.node, seen.epoch) for seen in own.sightings}

    await eventually_async(lambda: {"pg2", "edge1"} <= set(group.probe.asked), 5)
    await eventually_async(lambda: said() == {("pg2", 7), ("edge1", 6)}, 5, "the heartbeat lists both")
    group.stage.clock.shift_s += SPEC.renew_s
    group.probe.answer = (False, "it refuses")
    await eventually_async(lambda: not said(), 5, "the heartbeat lists neither")


async def test_a_holder_that_was_forced_out_is_fenced_and_writes_its_receipt(group: Looped) -> None:
    """Another node takes the lease by force. This covers every step from reading that to the receipt and the restart as a standby."""
    group.stage.service.seen = replace(group.stage.service.seen, state=ServiceState.PRIMARY)
    debt = Debt(6, NODE, 99.0, "life-1", "n39")
    await group.write(first_record(holder="pg2", epoch=7, debts=(debt,)))
    await group.loop.start()
    await group.until("WriteReceipt")
    assert "fence" in group.stage.service.calls
    receipt = group.stage.runtime_state.reading
    assert receipt is not None
    await eventually_async(lambda: NODE in (group.stage.runtime_state.reading or receipt).receipts, 5)
    assert (group.stage.runtime_state.reading or receipt).receipts[NODE].receipt.ends_wait(debt)
    await group.until("StartService")


async def test_nobody_looks_at_the_own_lease_or_at_a_vacancy(group: Looped) -> None:
    await group.loop.start()
    await group.write(first_record(holder="pg2"))
    await eventually_async(lambda: group.stage.runtime_state.observation, 5)
    await group.write(first_record(holder=NODE, epoch=2, incarnation="life-1"))
    await eventually_async(lambda: group.stage.runtime_state.observation is None, 5)


# ---------------------------------------------------------------------------------------------------- fences


async def test_a_service_that_moved_is_guarded_where_it_is_now(group: Looped, tmp_path: Path) -> None:
    """The directory is behind a symbolic link, as for a container that is recreated."""
    place = tmp_path / "current"
    guarded = group.stage.watchdog.calls
    place.symlink_to(tmp_path / "one")
    group.stage.service.data_dir = place
    await group.loop.refresh_service()
    before = len(guarded)
    await group.loop.refresh_service()
    assert len(guarded) == before
    place.unlink()
    place.symlink_to(tmp_path / "two")
    await group.loop.refresh_service()
    assert guarded[before:] == ["register pg-main current 0 0.3", "adopt pg-main"]
    place.unlink()
    place.symlink_to(tmp_path / "three")
    group.stage.watchdog.error = "it is busy"
    again = len(guarded)
    await group.loop.refresh_service()
    group.stage.watchdog.error = ""
    await group.loop.refresh_service()
    assert guarded[again:].count("register pg-main current 0 0.3") >= 1, "registration is retried until it succeeds"


async def test_the_port_of_what_ran_before_the_group_had_a_leader_stays_open(group: Looped) -> None:
    kernel = group.stage.with_kernel()
    group.stage.service.seen = replace(group.stage.service.seen, state=ServiceState.PRIMARY, sealed=False)
    await group.loop.start()
    assert kernel.calls == ["stand"]


async def test_what_ran_before_the_group_had_a_leader_is_left_to_its_operator(group: Looped) -> None:
    """The watchdog kills a registered primary that has no deadline. It once killed the primary on which a first agent was installed."""
    for state, is_guarded in ((ServiceState.PRIMARY, False), (ServiceState.DOWN, True)):
        group.stage.service.seen = replace(group.stage.service.seen, state=state, sealed=False)
        await group.loop.refresh_service()
        await group.loop._adopt_fences()
        assert any(call.startswith("register") for call in group.stage.watchdog.calls) is is_guarded


async def test_a_watchdog_that_refuses_is_shown(group: Looped) -> None:
    group.stage.watchdog.error = "it guards another folder"
    await group.loop._adopt_fences()
    assert group.stage.runtime_state.fences.watchdog_refusal == "it guards another folder"


async def test_what_an_earlier_watchdog_held_is_void(group: Looped) -> None:
    runtime_state = group.stage.runtime_state
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=3, armed_deadline=Instant(9, 9), watchdog_refusal="x", suspended=True)
    await group.loop.on_watchdog_restart()
    assert (runtime_state.fences.armed_epoch, runtime_state.fences.watchdog_refusal, runtime_state.fences.suspended) == (None, "", False)
    assert group.stage.watchdog.calls == ["register pg-main data 0 0.3", "adopt pg-main"]


async def test_a_reading_is_of_the_whole_folder(group: Looped) -> None:
    await group.write(first_record(holder="pg2"))
    snapshot = await group.stage.wires.read(group_prefix(SPEC.name), TIMEOUT_S)
    await group.loop.refresh_reading()
    assert group.stage.runtime_state.reading is not None
    assert group.stage.runtime_state.reading.index == snapshot.index

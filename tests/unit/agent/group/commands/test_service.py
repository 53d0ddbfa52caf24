import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from actions.base import ActionError, ActionTooLate, Guard, ReinitRequired
from agent.decision.command import (
    Command,
    FenceService,
    FollowLeader,
    PromoteService,
    RejoinMode,
    RejoinService,
    SealService,
    SetSyncNames,
    StartService,
    StopReceiving,
    StopService,
)
from agent.decision.lease import HeldLease, Position, Promotion
from agent.decision.view import ServiceState, ServiceView
from agent.group.commands import service as service_runner
from agent.group.context import ExecutorContext
from agent.group.disk import journal as journal_module
from agent.group.disk.state_directory import OwnPromotion
from agent.toolkit.files import StorageError
from tests.unit.agent.node_harness import SPEC, NodeHarness, first_record

CommandHandler = Callable[[ExecutorContext, Command], Awaitable[str]]
PROMOTE = PromoteService(1, ("pg2",), (Promotion(0, "pg2", 4, 3, 90),))


@pytest.fixture
def leader(harness: NodeHarness) -> NodeHarness:
    now = harness.clock.now()
    harness.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    harness.runtime_state.fences = replace(harness.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5), paused=True)
    return harness


def journal_text(harness: NodeHarness) -> str:
    return (harness.state_dir.path / "journal.jsonl").read_text()


@pytest.fixture
def full_disk(harness: NodeHarness, monkeypatch: pytest.MonkeyPatch) -> NodeHarness:
    """Make every write to the journal fail, as on a full disk."""

    def refuse(_fd: int, _content: bytes) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(journal_module, "write_all", refuse)
    return harness


@pytest.mark.parametrize(
    ("handler", "command", "call", "message"),
    [
        (service_runner.start, StartService(1), "start", "started the service read-only"),
        (service_runner.stop, StopService(1, "x"), "stop", "stopped the service cleanly at LSN 0/78 on timeline 1"),
        (service_runner.follow, FollowLeader(1, "pg2"), "follow pg2", "now following pg2"),
        (service_runner.rejoin, RejoinService(1, "pg2", RejoinMode.COPY), "rejoin pg2 copy", "rejoined pg2 after reinitialising the data"),
        (service_runner.seal, SealService(1), "seal", "sealed the service, so it starts read-only after any restart"),
        (service_runner.set_sync_names, SetSyncNames(1, ("a", "b")), "set_sync_names ('a', 'b')", "commits now wait for a, b"),
        (service_runner.set_sync_names, SetSyncNames(1, ()), "set_sync_names ()", "commits no longer wait for any standby"),
        (
            service_runner.stop_receiving,
            StopReceiving(1),
            "stop_receiving",
            "stopped replication at LSN 0/100 on timeline 1 for the election in epoch 1",
        ),
    ],
)
async def test_command_is_executed_and_journaled_and_the_service_is_polled_again(
    leader: NodeHarness, handler: CommandHandler, command: Command, call: str, message: str
) -> None:
    assert await handler(leader.context, command) == message
    assert leader.service.calls == [call]
    assert leader.refreshed == ["service"]
    assert leader.context.journal.unfinished() == ()
    lines = journal_text(leader)
    assert f'"command":"{command.stored_as}"' in lines
    assert '"outcome":"done"' in lines
    assert f'"step":"{call.split(maxsplit=1)[0]}' in lines


@pytest.mark.parametrize(
    ("handler", "command", "name"),
    [
        (service_runner.start, StartService(1), "start"),
        (service_runner.stop, StopService(1, "x"), "stop"),
        (service_runner.seal, SealService(1), "seal"),
    ],
)
async def test_failed_command_is_journaled_and_the_service_is_polled_again(
    leader: NodeHarness, handler: CommandHandler, command: Command, name: str
) -> None:
    leader.service.errors[name] = ActionError("pg_ctl says no")
    with pytest.raises(ActionError, match="pg_ctl says no"):
        await handler(leader.context, command)
    assert leader.refreshed == ["service"]
    assert leader.context.journal.unfinished() == ()
    assert '"outcome":"failed","sentence":"pg_ctl says no"' in journal_text(leader)


# ---------------------------------------------------------------------------------------------------- fence and stop


async def test_a_fence_kills_before_anything_is_written(leader: NodeHarness) -> None:
    observed: list[str] = []
    real = leader.service.fence

    async def fence(guard: Guard) -> None:
        observed.append(journal_text(leader))
        await real(guard)

    leader.service.fence = fence  # type: ignore[method-assign]
    assert "(reason: it hangs)" in await service_runner.fence(leader.context, FenceService(1, "it hangs"))
    assert observed == [""]
    assert '"command":"FenceService"' in journal_text(leader)
    assert leader.refreshed == ["service"]


async def test_failed_fence_keeps_the_watchdog_armed(leader: NodeHarness) -> None:
    leader.service.errors["fence"] = ActionError("2 processes are left")
    with pytest.raises(ActionError, match="2 processes are left"):
        await service_runner.fence(leader.context, FenceService(1, "x"))
    assert "release pg-main" not in leader.watchdog.calls
    assert leader.runtime_state.fences.armed_epoch == 1


@pytest.mark.parametrize("fails", [False, True])
async def test_fence_closes_the_port_after_the_kill_even_if_the_kill_failed(leader: NodeHarness, fails: bool) -> None:
    kernel = leader.with_kernel()
    observed = list[list[str]]()
    real = leader.service.fence

    async def fence(guard: Guard) -> None:
        observed.append(list(kernel.calls))
        await real(guard)

    leader.service.fence = fence  # type: ignore[method-assign]
    if fails:
        leader.service.errors["fence"] = ActionError("2 processes are left")
    with contextlib.suppress(ActionError):
        await service_runner.fence(leader.context, FenceService(1, "x"))
    assert (observed, kernel.calls, kernel.epoch) == ([[]], ["close"], None)


async def test_fence_succeeds_with_a_full_disk(full_disk: NodeHarness) -> None:
    """Postgres may have crashed because of the same full disk. Only a successful fence lets another member take over."""
    message = await service_runner.fence(full_disk.context, FenceService(1, "it crashed"))
    assert message.startswith("fenced")
    assert "it crashed" in message
    assert (full_disk.service.calls, full_disk.refreshed) == (["fence"], ["service"])


async def test_full_disk_blocks_neither_a_sync_change_nor_stopping_replication(full_disk: NodeHarness) -> None:
    """A dead standby is dropped, and the final position is read, even without a journal entry."""
    now = full_disk.clock.now()
    full_disk.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    full_disk.runtime_state.fences = replace(full_disk.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5), paused=True)
    await service_runner.set_sync_names(full_disk.context, SetSyncNames(1, ()))
    await service_runner.stop_receiving(full_disk.context, StopReceiving(1))
    assert len(full_disk.service.calls) == 2


async def test_full_disk_blocks_a_command_that_must_be_journaled_first(full_disk: NodeHarness) -> None:
    with pytest.raises(StorageError, match="No space left"):
        await service_runner.start(full_disk.context, StartService(1))
    assert full_disk.service.calls == []


@pytest.mark.parametrize(("handler", "command"), [(service_runner.fence, FenceService(1, "x")), (service_runner.stop, StopService(1, "x"))])
async def test_watchdog_is_released_after_a_fence_or_a_stop(leader: NodeHarness, handler: CommandHandler, command: Command) -> None:
    await handler(leader.context, command)
    fences = leader.runtime_state.fences
    assert leader.watchdog.calls == ["release pg-main"]
    assert (fences.armed_epoch, fences.armed_deadline, fences.paused) == (None, None, False)


async def test_deadline_stays_armed_if_the_watchdog_refuses_the_release(leader: NodeHarness) -> None:
    leader.watchdog.error = "it may be writable"
    await service_runner.stop(leader.context, StopService(1, "x"))
    assert leader.runtime_state.fences.armed_epoch == 1
    leader.context.watchdog = None
    await service_runner.fence(leader.context, FenceService(1, "x"))


async def test_clean_stop_records_the_final_position(leader: NodeHarness) -> None:
    await service_runner.stop(leader.context, StopService(1, "x"))
    assert leader.runtime_state.service.position == Position(1, 120)
    leader.service.stopped_at = None
    assert "by force" in await service_runner.stop(leader.context, StopService(1, "x"))


async def test_stopping_a_primary_before_bootstrap_first_records_that_it_accepted_writes(leader: NodeHarness) -> None:
    await service_runner.stop(leader.context, StopService(1, "x"))
    assert not leader.runtime_state.took_writes
    leader.service.errors["stop"] = ActionError("it goes on")
    with pytest.raises(ActionError, match="it goes on"):
        await service_runner.stop(leader.context, StopService(0, "the group is not formed yet"))
    assert leader.state_dir.load(SPEC.name).took_writes
    assert leader.runtime_state.took_writes


# ---------------------------------------------------------------------------------------------------- replication


async def test_final_position_is_valid_until_the_standby_streams_again(leader: NodeHarness) -> None:
    await service_runner.stop_receiving(leader.context, StopReceiving(3))
    assert leader.runtime_state.stopped_for_epoch == leader.runtime_state.service.stopped_for_epoch == 3
    await service_runner.follow(leader.context, FollowLeader(3, "pg2"))
    assert leader.runtime_state.service.stopped_for_epoch is None
    await service_runner.stop_receiving(leader.context, StopReceiving(3))
    await service_runner.rejoin(leader.context, RejoinService(3, "pg2", RejoinMode.REWIND))
    assert leader.runtime_state.service.stopped_for_epoch is None


async def test_no_final_position_if_stopping_replication_fails(leader: NodeHarness) -> None:
    leader.service.errors["stop_receiving"] = ActionError("it goes on")
    with pytest.raises(ActionError):
        await service_runner.stop_receiving(leader.context, StopReceiving(3))
    assert leader.runtime_state.stopped_for_epoch is None


async def test_missing_wal_is_remembered_until_a_rejoin_or_until_streaming_resumes(leader: NodeHarness) -> None:
    leader.service.errors["follow pg2"] = ReinitRequired("pg2 no longer has the WAL after 0/5000")
    with pytest.raises(ReinitRequired):
        await service_runner.follow(leader.context, FollowLeader(1, "pg2"))
    runtime_state = leader.runtime_state
    runtime_state.apply_service_poll(ServiceView(ServiceState.STANDBY), leader.clock.now())
    assert runtime_state.service.needs_removed_wal
    await service_runner.rejoin(leader.context, RejoinService(1, "pg2", RejoinMode.COPY))
    assert not runtime_state.is_stranded
    runtime_state.is_stranded = True
    runtime_state.apply_service_poll(ServiceView(ServiceState.STANDBY, receiving=True), leader.clock.now())
    assert not runtime_state.service.needs_removed_wal


async def test_failed_follow_still_invalidates_the_final_position(leader: NodeHarness) -> None:
    leader.runtime_state.stopped_for_epoch = 3
    leader.service.errors["follow pg2"] = ActionError("no")
    with pytest.raises(ActionError):
        await service_runner.follow(leader.context, FollowLeader(3, "pg2"))
    assert leader.runtime_state.stopped_for_epoch is None


# ---------------------------------------------------------------------------------------------------- promotion


async def test_promotion_is_written_to_disk_before_it_happens(leader: NodeHarness) -> None:
    stored: list[tuple[OwnPromotion, ...]] = []
    leader.service.at_step = lambda: stored.append(leader.state_dir.load(SPEC.name).own_promotions)
    assert await service_runner.promote(leader.context, PROMOTE) == "promoted in epoch 1 to timeline 2"
    assert stored == [(OwnPromotion(1, 5),)], "higher than every known timeline"
    assert leader.service.calls == ["promote ('pg2',) 1"]
    assert leader.runtime_state.service.state is ServiceState.PRIMARY


async def test_actual_timeline_is_stored_after_the_promotion(leader: NodeHarness) -> None:
    await service_runner.promote(leader.context, replace(PROMOTE, known_promotions=()))
    assert leader.state_dir.load(SPEC.name).own_promotions == (OwnPromotion(1, 2),)
    assert leader.runtime_state.own_timelines == ((1, 2),)


async def test_without_the_lease_nothing_is_promoted(leader: NodeHarness) -> None:
    leader.clock.shift_s += 1.5
    with pytest.raises(ActionTooLate, match="expired"):
        await service_runner.promote(leader.context, PROMOTE)
    assert leader.service.calls == []
    assert leader.state_dir.load(SPEC.name).own_promotions == ()
    assert '"outcome":"failed"' in journal_text(leader)


async def test_lease_expiry_during_the_promotion_raises_and_keeps_the_stored_timeline(leader: NodeHarness) -> None:
    def time_passes() -> None:
        leader.clock.shift_s += 1.5

    leader.service.at_step = time_passes
    with pytest.raises(ActionTooLate):
        await service_runner.promote(leader.context, PROMOTE)
    assert leader.state_dir.load(SPEC.name).own_promotions == (OwnPromotion(1, 5),), "it may have happened"


async def test_sync_names_are_not_changed_without_the_lease(leader: NodeHarness) -> None:
    leader.runtime_state.held_lease = None
    with pytest.raises(ActionTooLate):
        await service_runner.set_sync_names(leader.context, SetSyncNames(1, ()))
    assert leader.service.calls == []

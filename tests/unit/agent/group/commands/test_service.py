from __future__ import annotations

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
from agent.group.disk import journal as journal_module
from agent.group.disk.state_folder import OwnPromotion
from agent.group.tools import ExecutorContext
from agent.toolkit.files import StorageError
from tests.unit.agent.stage import SPEC, Stage, first_record

Run = Callable[[ExecutorContext, Command], Awaitable[str]]
PROMOTE = PromoteService(1, ("pg2",), (Promotion(0, "pg2", 4, 3, 90),))


@pytest.fixture
def leading(stage: Stage) -> Stage:
    now = stage.clock.now()
    stage.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    stage.runtime_state.fences = replace(stage.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5), suspended=True)
    return stage


def journal_text(stage: Stage) -> str:
    return (stage.folder.path / "journal.jsonl").read_text()


@pytest.fixture
def full_disk(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> Stage:
    """Make every write to the journal fail, as on a full disk."""

    def refuse(_fd: int, _content: bytes) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(journal_module, "write_all", refuse)
    return stage


@pytest.mark.parametrize(
    ("run", "command", "call", "said"),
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
async def test_a_command_is_done_journaled_and_looked_at(leading: Stage, run: Run, command: Command, call: str, said: str) -> None:
    assert await run(leading.tools, command) == said
    assert leading.service.calls == [call]
    assert leading.refreshed == ["service"]
    assert leading.tools.journal.unfinished() == ()
    lines = journal_text(leading)
    assert f'"command":"{command.stored_as}"' in lines
    assert '"outcome":"done"' in lines
    assert f'"step":"{call.split(maxsplit=1)[0]}' in lines


@pytest.mark.parametrize(
    ("run", "command", "name"),
    [
        (service_runner.start, StartService(1), "start"),
        (service_runner.stop, StopService(1, "x"), "stop"),
        (service_runner.seal, SealService(1), "seal"),
    ],
)
async def test_a_failure_is_journaled_and_looked_at(leading: Stage, run: Run, command: Command, name: str) -> None:
    leading.service.errors[name] = ActionError("pg_ctl says no")
    with pytest.raises(ActionError, match="pg_ctl says no"):
        await run(leading.tools, command)
    assert leading.refreshed == ["service"]
    assert leading.tools.journal.unfinished() == ()
    assert '"outcome":"failed","sentence":"pg_ctl says no"' in journal_text(leading)


# ---------------------------------------------------------------------------------------------------- fence and stop


async def test_a_fence_kills_before_anything_is_written(leading: Stage) -> None:
    seen: list[str] = []
    real = leading.service.fence

    async def fence(guard: Guard) -> None:
        seen.append(journal_text(leading))
        await real(guard)

    leading.service.fence = fence  # type: ignore[method-assign]
    assert "no process remains (reason: it hangs)" in await service_runner.fence(leading.tools, FenceService(1, "it hangs"))
    assert seen == [""]
    assert '"command":"FenceService"' in journal_text(leading)
    assert leading.refreshed == ["service"]


async def test_a_fence_that_failed_is_none(leading: Stage) -> None:
    leading.service.errors["fence"] = ActionError("2 processes are left")
    with pytest.raises(ActionError, match="2 processes are left"):
        await service_runner.fence(leading.tools, FenceService(1, "x"))
    assert "release pg-main" not in leading.watchdog.calls
    assert leading.runtime_state.fences.armed_epoch == 1


@pytest.mark.parametrize("fails", [False, True])
async def test_a_fence_closes_the_port_after_the_kill_whether_it_killed_or_not(leading: Stage, fails: bool) -> None:
    kernel = leading.with_kernel()
    seen = list[list[str]]()
    real = leading.service.fence

    async def fence(guard: Guard) -> None:
        seen.append(list(kernel.calls))
        await real(guard)

    leading.service.fence = fence  # type: ignore[method-assign]
    if fails:
        leading.service.errors["fence"] = ActionError("2 processes are left")
    with contextlib.suppress(ActionError):
        await service_runner.fence(leading.tools, FenceService(1, "x"))
    assert (seen, kernel.calls, kernel.epoch) == ([[]], ["close"], None)


async def test_a_full_disk_does_not_undo_a_fence(full_disk: Stage) -> None:
    """Postgres may have crashed because of the same full disk. Only a successful fence lets another member take over."""
    said = await service_runner.fence(full_disk.tools, FenceService(1, "it crashed"))
    assert said.startswith("fenced")
    assert "it crashed" in said
    assert (full_disk.service.calls, full_disk.refreshed) == (["fence"], ["service"])


async def test_a_full_disk_keeps_no_commit_waiting_and_no_choice(full_disk: Stage) -> None:
    """A dead standby is dropped, and the final position is read, even without a journal entry."""
    now = full_disk.clock.now()
    full_disk.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    full_disk.runtime_state.fences = replace(full_disk.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5), suspended=True)
    await service_runner.set_sync_names(full_disk.tools, SetSyncNames(1, ()))
    await service_runner.stop_receiving(full_disk.tools, StopReceiving(1))
    assert len(full_disk.service.calls) == 2


async def test_a_full_disk_stops_what_must_be_journaled_first(full_disk: Stage) -> None:
    with pytest.raises(StorageError, match="No space left"):
        await service_runner.start(full_disk.tools, StartService(1))
    assert full_disk.service.calls == []


@pytest.mark.parametrize(("run", "command"), [(service_runner.fence, FenceService(1, "x")), (service_runner.stop, StopService(1, "x"))])
async def test_what_is_proven_down_needs_no_deadline(leading: Stage, run: Run, command: Command) -> None:
    await run(leading.tools, command)
    fences = leading.runtime_state.fences
    assert leading.watchdog.calls == ["release pg-main"]
    assert (fences.armed_epoch, fences.armed_deadline, fences.suspended) == (None, None, False)


async def test_a_watchdog_that_does_not_let_go_keeps_its_deadline(leading: Stage) -> None:
    leading.watchdog.error = "it may be writable"
    await service_runner.stop(leading.tools, StopService(1, "x"))
    assert leading.runtime_state.fences.armed_epoch == 1
    leading.tools.watchdog = None
    await service_runner.fence(leading.tools, FenceService(1, "x"))


async def test_a_clean_stop_tells_where_it_ended(leading: Stage) -> None:
    await service_runner.stop(leading.tools, StopService(1, "x"))
    assert leading.runtime_state.service.position == Position(1, 120)
    leading.service.stopped_at = None
    assert "by force" in await service_runner.stop(leading.tools, StopService(1, "x"))


async def test_who_took_writes_before_the_first_lease_remembers_it_before_it_is_stopped(leading: Stage) -> None:
    await service_runner.stop(leading.tools, StopService(1, "x"))
    assert not leading.runtime_state.took_writes
    leading.service.errors["stop"] = ActionError("it goes on")
    with pytest.raises(ActionError, match="it goes on"):
        await service_runner.stop(leading.tools, StopService(0, "the group is not formed yet"))
    assert leading.folder.load(SPEC.name).took_writes
    assert leading.runtime_state.took_writes


# ---------------------------------------------------------------------------------------------------- replication


async def test_a_final_position_counts_for_its_epoch_until_it_receives_again(leading: Stage) -> None:
    await service_runner.stop_receiving(leading.tools, StopReceiving(3))
    assert leading.runtime_state.stopped_for_epoch == leading.runtime_state.service.stopped_for_epoch == 3
    await service_runner.follow(leading.tools, FollowLeader(3, "pg2"))
    assert leading.runtime_state.service.stopped_for_epoch is None
    await service_runner.stop_receiving(leading.tools, StopReceiving(3))
    await service_runner.rejoin(leading.tools, RejoinService(3, "pg2", RejoinMode.REWIND))
    assert leading.runtime_state.service.stopped_for_epoch is None


async def test_a_receiver_that_did_not_stop_gives_no_final_position(leading: Stage) -> None:
    leading.service.errors["stop_receiving"] = ActionError("it goes on")
    with pytest.raises(ActionError):
        await service_runner.stop_receiving(leading.tools, StopReceiving(3))
    assert leading.runtime_state.stopped_for_epoch is None


async def test_a_member_that_was_told_that_its_wal_is_gone_knows_it_until_it_receives_again(leading: Stage) -> None:
    leading.service.errors["follow pg2"] = ReinitRequired("pg2 no longer has the WAL after 0/5000")
    with pytest.raises(ReinitRequired):
        await service_runner.follow(leading.tools, FollowLeader(1, "pg2"))
    runtime_state = leading.runtime_state
    runtime_state.apply_service_poll(ServiceView(ServiceState.STANDBY), leading.clock.now())
    assert runtime_state.service.needs_removed_wal
    await service_runner.rejoin(leading.tools, RejoinService(1, "pg2", RejoinMode.COPY))
    assert not runtime_state.is_stranded
    runtime_state.is_stranded = True
    runtime_state.apply_service_poll(ServiceView(ServiceState.STANDBY, receiving=True), leading.clock.now())
    assert not runtime_state.service.needs_removed_wal


async def test_a_follow_that_fails_gives_the_final_position_up_all_the_same(leading: Stage) -> None:
    leading.runtime_state.stopped_for_epoch = 3
    leading.service.errors["follow pg2"] = ActionError("no")
    with pytest.raises(ActionError):
        await service_runner.follow(leading.tools, FollowLeader(3, "pg2"))
    assert leading.runtime_state.stopped_for_epoch is None


# ---------------------------------------------------------------------------------------------------- promotion


async def test_a_promotion_is_on_the_disk_before_it_is_done(leading: Stage) -> None:
    noted: list[tuple[OwnPromotion, ...]] = []
    leading.service.at_step = lambda: noted.append(leading.folder.load(SPEC.name).own_promotions)
    assert await service_runner.promote(leading.tools, PROMOTE) == "promoted in epoch 1 to timeline 2"
    assert noted == [(OwnPromotion(1, 5),)], "higher than every known timeline"
    assert leading.service.calls == ["promote ('pg2',) 1"]
    assert leading.runtime_state.service.state is ServiceState.PRIMARY


async def test_what_the_timeline_became_is_kept(leading: Stage) -> None:
    await service_runner.promote(leading.tools, replace(PROMOTE, known_promotions=()))
    assert leading.folder.load(SPEC.name).own_promotions == (OwnPromotion(1, 2),)
    assert leading.runtime_state.own_timelines == ((1, 2),)


async def test_without_the_lease_nothing_is_promoted(leading: Stage) -> None:
    leading.clock.shift_s += 1.5
    with pytest.raises(ActionTooLate, match="expired"):
        await service_runner.promote(leading.tools, PROMOTE)
    assert leading.service.calls == []
    assert leading.folder.load(SPEC.name).own_promotions == ()
    assert '"outcome":"failed"' in journal_text(leading)


async def test_a_lease_that_ends_during_the_promotion_is_told(leading: Stage) -> None:
    def time_passes() -> None:
        leading.clock.shift_s += 1.5

    leading.service.at_step = time_passes
    with pytest.raises(ActionTooLate):
        await service_runner.promote(leading.tools, PROMOTE)
    assert leading.folder.load(SPEC.name).own_promotions == (OwnPromotion(1, 5),), "it may have happened"


async def test_commits_wait_for_nobody_new_without_the_lease(leading: Stage) -> None:
    leading.runtime_state.held_lease = None
    with pytest.raises(ActionTooLate):
        await service_runner.set_sync_names(leading.tools, SetSyncNames(1, ()))
    assert leading.service.calls == []

"""Tests which override command the verdict suggests, using the decision core's real advice."""

from dataclasses import replace

import pytest

from agent.decision.operator.order import Divergence, OpenOrder, Order, OrderKind, OrderRequest
from agent.decision.view import RebuildProgress, ServiceState, View
from agent.reporting.orders import progress_text
from agent.reporting.status import Level
from agent.reporting.usable_roles import usable_roles
from tests.snapshots.outputs import (
    as_standby,
    emptied_coordinator,
    healthy,
    lost_primary,
    paused,
    status_of,
    unreachable,
    with_current_agents,
    with_member,
)
from tests.unit.agent.reporting.samples import NOW

DIVERGED = with_member(with_current_agents(healthy()), "pg3", diverged=Divergence("it has more"), receiving=False)
ORPHANED = unreachable(as_standby(with_current_agents(paused())), "pg1")
RECOVER = "quorate recover pg-main --to pg2 --assume-down pg1"


@pytest.mark.parametrize(
    ("view", "level", "command"),
    [
        (with_current_agents(healthy()), Level.GOOD, ""),
        (lost_primary(sync_set=("pg2",)), Level.BAD, ""),
        (lost_primary(sync_set=()), Level.BAD, "quorate failover pg-main --to pg2"),
        (ORPHANED, Level.UNKNOWN, RECOVER),
        (with_member(ORPHANED, "pg2", upstream="pg1", receiving=True), Level.UNKNOWN, ""),
        (emptied_coordinator(), Level.FAIR, "quorate recover pg-main --to pg1"),
        (DIVERGED, Level.FAIR, "quorate reinit pg-main pg3 --rewind"),
    ],
    ids=["healthy", "election", "no candidate", "orphaned pause", "refused", "emptied coordinator", "diverged"],
)
def test_verdict_suggests_the_matching_override_command(view: View, level: Level, command: str) -> None:
    verdict = status_of(view).verdict
    assert verdict is not None
    assert (verdict.level, verdict.step.command) == (level, command)


def test_override_that_is_not_allowed_yet_is_shown_with_the_wait() -> None:
    verdict = status_of(with_member(ORPHANED, "pg1", heartbeat_at=NOW.after(-20.0))).verdict
    assert verdict is not None
    assert (verdict.step.command, verdict.step.note.endswith(" s"), verdict.step.loss) == (RECOVER, True, None)


def test_repairing_a_leader_that_does_not_start_comes_before_the_override() -> None:
    view = as_standby(with_current_agents(healthy()))
    assert view.lease.record is not None
    view = replace(view, lease=replace(view.lease, record=replace(view.lease.record, sync_set=())))
    verdict = status_of(with_member(view, "pg1", state=ServiceState.DOWN, problem="it does not start", last_error="FATAL")).verdict
    assert verdict is not None
    assert (verdict.step.command, verdict.alternative.command) == ("journalctl -u quorate-agent", "quorate recover pg-main --to pg2")


def test_pending_forced_failover_is_shown_and_no_further_command_is_suggested() -> None:
    order = Order(OrderRequest(OrderKind.FAILOVER, "pg3"), 3, identity="o1", who="anna")
    status = status_of(replace(lost_primary(sync_set=()), orders=(OpenOrder(order, 9, NOW),)))
    assert status.verdict is not None
    assert ([(entry.command, entry.who) for entry in status.orders], status.verdict.step.command) == (
        [("quorate failover pg-main --to pg3", "anna")],
        "",
    )


def test_members_keep_their_roles_while_the_coordinator_is_empty() -> None:
    view = emptied_coordinator()
    status = status_of(view)
    assert (status.leader, status.epoch, [member.name for member in status.members if not member.healthy]) == ("pg1", 3, [])
    assert usable_roles(view, NOW).replica


def test_diverged_member_does_not_serve_as_a_read_replica() -> None:
    view = as_standby(with_current_agents(healthy()))
    assert (usable_roles(view, NOW).replica, usable_roles(with_member(view, "pg2", diverged=Divergence("")), NOW).replica) == (True, False)


@pytest.mark.parametrize(
    ("done", "total", "text"), [(0, 0, "copying"), (512, 0, "copying, 512 B"), (600, 500, "copying, 600 B of 500 B (100%)")]
)
def test_rebuild_progress_is_formatted_without_a_usable_total(done: int, total: int, text: str) -> None:
    assert progress_text(RebuildProgress("copying", done, total)) == text


def test_power_off_is_not_advised_while_a_standby_still_streams_from_the_old_primary() -> None:
    verdict = status_of(with_member(ORPHANED, "pg2", upstream="pg1", receiving=True)).verdict
    assert verdict is not None
    assert ("streaming from pg1" in verdict.step.words, "powered off" in verdict.step.words, verdict.step.command) == (True, False, "")

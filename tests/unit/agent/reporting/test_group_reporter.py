from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from actions.base import ActionError, ActionTimeout, ActionTooLate
from actions.endpoint import EndpointEvent, EndpointEventKind
from agent.coordination.history import HistoryEntry, HistoryReason, HistoryStep, append, append_predecessor_steps, read_history
from agent.decision.command import (
    BootstrapGroup,
    CastVote,
    Command,
    CommandResult,
    FenceRemotely,
    FenceService,
    FinishIntent,
    FinishOrder,
    IntentOutcome,
    PromoteService,
    RecoverGroup,
    RejoinMode,
    RejoinService,
    RenewLease,
    SealService,
    StartService,
    StopService,
    TakeLease,
    VacateLease,
    WriteReceipt,
)
from agent.decision.event_kind import EventKind
from agent.decision.group import Sites
from agent.decision.high_water_mark import HighWaterMark, TimedMark
from agent.decision.lease import CAUSE_KILLED, Acknowledged, CountedVote, Debt, LeaseRecord, LeaseState, encode_record
from agent.decision.memory import Memory
from agent.decision.operator.order import DataLoss, OpenOrder, Order, OrderKind, OrderRequest
from agent.decision.replication.durability import SyncWait
from agent.decision.situation import Situation
from agent.decision.transaction import Entry
from agent.decision.view import Intent, IntentKind, ServiceState, View, VipView, VoteView
from agent.engines.rules import decide
from agent.reporting.events import Event, EventLog
from agent.reporting.exposition import render
from agent.reporting.group_reporter import GroupReporter, report_endpoint_event
from agent.reporting.history_check import contradictions
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import CoordinationError
from tests.polling import eventually_async
from tests.unit.agent.node_harness import NodeHarness, node_harness
from tests.unit.agent.reporting.samples import WALL_S, ManualClock, at, document, leading_view, lease, record, renewed

OLD_LEASE = record()
"""The lease record of epoch 3, which pg1 holds."""


class NullLogger:
    def warning(self, event: str, **fields: object) -> None:
        """Discard the line."""

    def info(self, event: str, **fields: object) -> None:
        """Discard the line."""


class Harness:
    """A GroupReporter on pg2, which takes over from pg1, with access to the events, metrics and history that it produces."""

    def __init__(self, stage: NodeHarness) -> None:
        self.stage = stage
        self.clock = ManualClock()
        self.audit = EventLog(self.clock, NullLogger())
        self.metrics = Metrics()
        self.metrics.set_subjects([], ["pg-main"])
        self.reporter = GroupReporter(self.audit, self.metrics, self.clock, stage.coordinator)
        self.is_writable = True
        self.orders: tuple[OpenOrder, ...] = ()
        self.sites: Sites | None = None
        self.votes: dict[str, VoteView] = {}

    def iterate(self, lease_record: LeaseRecord | None = OLD_LEASE, *commands: Command, situation: Situation = Situation.VACANT) -> None:
        """Run one iteration of pg2's loop with this lease record."""
        view = self.view(lease_record)
        decision = replace(decide(Memory(), view, self.clock.now()), commands=commands, situation=situation)
        self.reporter.on_decision(view, decision, self.clock.now())

    def finish_promotion(self, command: PromoteService) -> None:
        """Finish the promotion successfully, and run the iteration that observes its result."""
        self.finish(command)
        self.iterate(replace(OLD_LEASE, holder="pg2", epoch=command.epoch), situation=Situation.LEADING)

    def view(self, lease_record: LeaseRecord | None) -> View:
        observed = leading_view()
        observed = replace(observed, node="pg2", held_lease=None, orders=self.orders, group=replace(observed.group, sites=self.sites))
        observed = replace(observed, votes={**observed.votes, **self.votes})
        if not self.is_writable:
            members = {name: replace(member, state=ServiceState.STANDBY) for name, member in observed.members.items()}
            observed = replace(observed, service=replace(observed.service, state=ServiceState.STANDBY), members=members)
        return replace(
            observed,
            lease=replace(observed.lease, exists=False, record=None, entry=None, observed_lease=None)
            if lease_record is None
            else lease(lease_record),
        )

    def finish(self, command: Command, *, sentence: str = "words", error: Exception | None = None, duration_s: float = 0.25) -> None:
        self.reporter.on_finished(CommandResult(command, error is None, sentence, duration_s, error))

    @property
    def events(self) -> list[tuple[EventKind, int | None, str]]:
        return [(e.kind, e.epoch, e.sentence) for e in self.audit.recent()]

    def last(self) -> Event:
        return self.audit.recent()[-1]

    def metric(self, line: str) -> float | None:
        """Return the value of a metrics line such as `name{label="x"}`, or None if it is absent."""
        text = render(self.metrics, document())
        values = [part.rpartition(b" ")[2] for part in text.splitlines() if part.rpartition(b" ")[0] == line.encode()]
        return float(values[0]) if values else None

    async def history(self) -> tuple[HistoryEntry, ...]:
        await eventually_async(lambda: not self.reporter._history_tasks, 5, "the history is written")
        return await read_history(self.stage.coordinator.real, "pg-main")


@pytest.fixture
async def harness() -> AsyncIterator[Harness]:
    async with node_harness() as stage:
        yield Harness(stage)


def take_lease(previous: LeaseRecord = OLD_LEASE, **changes: object) -> TakeLease:
    new_record = replace(previous, holder="pg2", epoch=previous.epoch + 1, sequence=1, cause="they vote", **changes)  # type: ignore[arg-type]
    return TakeLease(previous.epoch, new_record, Entry(encode_record(previous), 7, "s1"), ())


def promote(epoch: int = 4, names: tuple[str, ...] | None = None) -> PromoteService:
    return PromoteService(epoch, names, ())


# ---------------------------------------------------------------------------------------------------- events


async def test_state_change_is_an_event(harness: Harness) -> None:
    harness.iterate(situation=Situation.FOLLOWING)
    harness.iterate(situation=Situation.FOLLOWING)
    harness.iterate(situation=Situation.SILENT)
    first, second = harness.events
    assert first[:2] == second[:2] == (EventKind.SITUATION_CHANGED, 3)
    assert first[2].endswith("(state: following)")
    assert second[2].endswith("(state: following -> silent)")
    assert harness.last().group == "pg-main"
    assert harness.last().fields == {"boot_s": 100.0}


async def test_losing_and_regaining_the_coordinator_are_each_reported_once(harness: Harness) -> None:
    """This holds even if the state does not change, as when a leader continues in failsafe mode."""
    observed = leading_view()
    observed = replace(observed, service=replace(observed.service, sync_names=("pg2",)))
    decision = decide(Memory(), observed, harness.clock.now())
    now = harness.clock.now()
    for age_s in (None, 0.1, 2.9, 3.1, 9.0, 0.2, 0.3):
        answered = None if age_s is None else now.after(-age_s)
        harness.reporter.on_decision(replace(observed, coordination=replace(observed.coordination, last_read_at=answered)), decision, now)
    assert [event for event in harness.events if event[0] is not EventKind.SITUATION_CHANGED] == [
        (EventKind.COORDINATION_LOST, 3, "the coordinator has been unreachable for 3.1 s"),
        (EventKind.COORDINATION_FOUND, 3, "the coordinator is reachable again"),
    ]


async def test_service_crash_has_its_own_event_kind(harness: Harness) -> None:
    harness.iterate(situation=Situation.CRASHED)
    assert harness.last().kind is EventKind.SERVICE_DIED


@pytest.mark.parametrize(
    ("command", "kind", "epoch"),
    [
        (VacateLease(3, OLD_LEASE), EventKind.LEASE_VACATED, 3),
        (FenceService(3, "x"), EventKind.SERVICE_FENCED, 3),
        (StopService(3, "x"), EventKind.SERVICE_STOPPED, 3),
        (StartService(3), EventKind.SERVICE_STARTED, 3),
        (RejoinService(3, "pg1", RejoinMode.COPY), EventKind.MEMBER_REJOINED, 3),
        (FinishIntent(3, "i", 1, IntentOutcome.DONE, ""), EventKind.INTENT_FINISHED, 3),
        (CastVote(3, down=True, expected_index=0, evidence=""), EventKind.VOTE_CAST, 3),
        (WriteReceipt(3, (Debt(2, "pg1", 5.0),), 0), EventKind.RECEIPT_WRITTEN, 3),
        (FenceRemotely(3, "pg1", 2), EventKind.SERVICE_FENCED_REMOTELY, 3),
        (take_lease(), EventKind.LEASE_TAKEN, 4),
        (BootstrapGroup(0, replace(OLD_LEASE, epoch=1), ()), EventKind.LEASE_TAKEN, 1),
        (promote(), EventKind.SERVICE_PROMOTED, 4),
    ],
)
async def test_finished_command_is_an_event(harness: Harness, command: Command, kind: EventKind, epoch: int) -> None:
    harness.iterate()
    harness.finish(command)
    assert harness.events[-1] == (kind, epoch, "words")


@pytest.mark.parametrize(
    ("stored", "is_event"),
    [
        (VoteView("pg2", 7, 3, down=True), True),
        (None, False),
        (VoteView("pg2", 7, 3, down=False), False),
        (VoteView("pg2", 7, 2, down=True), False),
    ],
)
async def test_only_a_vote_that_was_cast_is_reported_as_withdrawn(harness: Harness, stored: VoteView | None, *, is_event: bool) -> None:
    """An agent with a new state directory overwrites its vote as a precaution."""
    harness.votes = {} if stored is None else {"pg2": stored}
    withdrawal = CastVote(3, down=False, expected_index=0 if stored is None else stored.index, evidence="")
    harness.iterate(OLD_LEASE, withdrawal)
    harness.votes = {"pg2": VoteView("pg2", 8, 3, down=False)}  # the write may be read back before its response arrives
    harness.iterate()
    harness.finish(withdrawal)
    assert ((EventKind.VOTE_WITHDRAWN, 3, "words") in harness.events) is is_event


@pytest.mark.parametrize("command", [RenewLease(3, OLD_LEASE), SealService(3)])
async def test_routine_commands_produce_no_event(harness: Harness, command: Command) -> None:
    harness.iterate()
    harness.finish(command)
    assert len(harness.events) == 1


async def test_any_failed_command_is_an_event(harness: Harness) -> None:
    harness.finish(RenewLease(3, OLD_LEASE), sentence="it does not answer", error=CoordinationError("x"))
    assert harness.events == [(EventKind.COMMAND_FAILED, None, "RenewLease failed: it does not answer")]
    assert harness.last().group is None, "the group is unknown before the first iteration"


# ---------------------------------------------------------------------------------------------------- metrics


@pytest.mark.parametrize(
    ("error", "outcome"),
    [(None, "done"), (ActionError("x"), "failed"), (ActionTimeout("x"), "timed_out"), (ActionTooLate("x"), "too_late")],
)
async def test_command_outcomes_are_counted(harness: Harness, error: Exception | None, outcome: str) -> None:
    harness.iterate()
    harness.finish(StartService(3), error=error)
    assert harness.metric(f'quorate_action_duration_seconds_count{{action="start_service",outcome="{outcome}"}}') == 1


async def test_renewals_fences_and_failovers_are_counted(harness: Harness) -> None:
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    for command in (RenewLease(3, OLD_LEASE), FenceService(3, "x"), takeover):
        harness.finish(command)
    harness.finish(promote(), error=ActionError("no"))
    harness.finish_promotion(promote())
    assert harness.metric('quorate_lease_renewal_seconds_sum{group="pg-main"}') == 0.25
    assert harness.metric('quorate_fences_total{group="pg-main",layer="watchdog"}') == 1
    for outcome in ("failed", "done"):
        assert harness.metric(f'quorate_failovers_total{{group="pg-main",outcome="{outcome}",reason="expired"}}') == 1
    assert harness.metric('quorate_failover_duration_seconds_count{group="pg-main"}') == 1
    await harness.history()


async def test_nothing_is_recorded_before_the_first_iteration(harness: Harness) -> None:
    harness.finish(FenceService(3, "x"))
    harness.finish(take_lease())
    harness.finish(promote())
    assert await harness.history() == ()


# ---------------------------------------------------------------------------------------------------- history


async def test_new_leader_writes_the_history_entry_once_it_accepts_writes(harness: Harness) -> None:
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    assert await harness.history() == ()
    harness.clock.instant = at(102)
    harness.iterate(takeover.record)
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert (entry.epoch, entry.leader, entry.previous_leader, entry.reason) == (4, "pg2", "pg1", HistoryReason.EXPIRED)
    assert entry.ended_wall_s == WALL_S
    assert entry.duration_s == pytest.approx(2.3) == WALL_S - entry.started_wall_s
    assert (entry.sentence, entry.timeline, entry.lost_bytes) == ("they vote", 2, None)
    changed = [event for event in harness.audit.recent() if event.kind is EventKind.LEADER_CHANGED]
    assert [(event.epoch, event.sentence) for event in changed] == [
        (4, "pg2 replaced pg1 as the leader after up to 2.3 s of downtime, and the last acknowledged writes may be lost (they vote)")
    ]


async def test_previous_leader_is_kept_if_the_new_lease_is_read_before_the_takeover_ends(harness: Harness) -> None:
    """The new lease record is often read before the takeover's executor has saved its state and returned."""
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.clock.instant = at(101)
    harness.iterate(takeover.record)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert (entry.previous_leader, entry.reason) == ("pg1", HistoryReason.EXPIRED)
    assert entry.duration_s == pytest.approx(1.3)


VACATED = replace(OLD_LEASE, state=LeaseState.VACATED)


@pytest.mark.parametrize(
    ("previous", "reason"),
    [
        (OLD_LEASE, HistoryReason.EXPIRED),
        (VACATED, HistoryReason.CRASHED),
        (replace(VACATED, heir="pg2"), HistoryReason.SWITCHOVER),
        (replace(VACATED, debts=(Debt(2, "pg3", 5.0),)), HistoryReason.EXPIRED),
        (replace(OLD_LEASE, holder="pg2"), HistoryReason.RESUMED),
    ],
)
async def test_history_reason_follows_from_the_previous_lease(harness: Harness, previous: LeaseRecord, reason: HistoryReason) -> None:
    takeover = take_lease(previous)
    harness.iterate(previous, takeover)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert (entry.reason, entry.previous_leader) == (reason, previous.holder)


@pytest.mark.parametrize("previous", [OLD_LEASE, VACATED])
async def test_forced_takeover_is_recorded_as_forced(harness: Harness, previous: LeaseRecord) -> None:
    takeover = take_lease(previous, forced_epochs=(previous.epoch,))
    harness.iterate(previous, takeover)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert entry.reason is HistoryReason.FORCED


async def test_first_epoch_is_recorded_as_bootstrap(harness: Harness) -> None:
    bootstrap = BootstrapGroup(0, replace(OLD_LEASE, holder="pg2", epoch=1, cause="the group was formed"), (CountedVote("pg2", 1),))
    view = harness.view(None)
    view = replace(view, service=replace(view.service, state=ServiceState.STANDBY))
    harness.reporter.on_decision(view, replace(decide(Memory(), view, harness.clock.now()), commands=(bootstrap,)), harness.clock.now())
    harness.finish(bootstrap)
    harness.finish_promotion(promote(epoch=1))
    (entry,) = await harness.history()
    assert (entry.epoch, entry.previous_leader, entry.reason, entry.duration_s) == (1, None, HistoryReason.FORMED, 0)


async def test_recreated_lease_key_adds_no_history_entry(harness: Harness) -> None:
    bootstrap = BootstrapGroup(4, replace(OLD_LEASE, holder="pg2", epoch=4), ())
    harness.iterate(None, bootstrap)
    harness.finish(bootstrap)
    harness.finish_promotion(promote())
    assert await harness.history() == ()


async def test_second_promotion_in_the_same_epoch_adds_no_history_entry(harness: Harness) -> None:
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    harness.finish_promotion(promote())
    assert len(await harness.history()) == 1


@pytest.mark.parametrize(("stall_s", "entry_count", "is_adopted"), [(20.0, 1, False), (20.0, 1, True), (0.5, 0, False)])
async def test_write_stall_is_recorded_when_it_ends_unless_it_was_brief(harness, stall_s, entry_count, is_adopted):
    """The leader does not change, so no epoch entry would record the outage. An adopted primary has never been promoted."""
    view = leading_view()
    if is_adopted:
        bootstrap = BootstrapGroup(0, view.lease.record, (CountedVote(view.node, 1),))
        harness.reporter.on_decision(view, replace(decide(Memory(), view, at(99)), commands=(bootstrap,)), at(99))
        harness.finish(bootstrap)
    for after_s, refusal in ((0.0, ""), (0.2, "the disk of /data is full"), (0.2 + stall_s, "")):
        harness.clock.instant = at(100).after(after_s)
        now = harness.clock.now()
        observed = replace(renewed(view, now), service=replace(view.service, write_refusal=refusal, polled_at=now))
        harness.reporter.watch.observe(observed, None, now, WALL_S)  # as a status request does
        harness.reporter.on_decision(observed, decide(Memory(), observed, now), now)
    entries = await harness.history()
    assert [(e.epoch, e.reason, e.sentence) for e in entries] == [(3, HistoryReason.BACK, "the disk of /data is full")] * entry_count
    assert all(entry.duration_s == pytest.approx(stall_s) for entry in entries)


async def test_write_stall_that_is_recorded_late_keeps_its_time(harness):
    """It cannot be recorded while the coordinator has no lease."""
    view = leading_view()
    for after_s, refusal in ((0.0, ""), (0.2, "the disk of /data is full"), (2.2, ""), (3.7, "")):
        harness.clock.instant = at(100).after(after_s)
        now = harness.clock.now()
        observed = replace(renewed(view, now), service=replace(view.service, write_refusal=refusal, polled_at=now))
        harness.reporter.watch.observe(observed, None, now, WALL_S)
        if after_s != 2.2:
            harness.reporter.on_decision(observed, decide(Memory(), observed, now), now)
    (entry,) = await harness.history()
    assert (entry.duration_s, harness.clock.wall_s() - entry.ended_wall_s) == pytest.approx((2.0, 1.5))


@pytest.mark.parametrize("awaited", [("pg2", "?quorate nobody"), ("?quorate nobody",)])
async def test_the_history_names_only_members_as_the_cause_of_waiting_commits(harness: Harness, awaited: tuple[str, ...]) -> None:
    """The wait ends with a change of the synchronous standby, during which the server briefly waits for a placeholder."""
    view = leading_view()
    waits = [SyncWait((name,), at(100), at(103)) for name in awaited]
    for number, wait in enumerate((None, *waits, None)):
        harness.clock.instant = at(100 + 2 * number)
        now = harness.clock.now()
        observed = replace(renewed(view, now), service=replace(view.service, polled_at=now))
        harness.reporter.on_decision(observed, replace(decide(Memory(), observed, now), sync_wait=wait), now)
    (entry,) = await harness.history()
    assert ("nobody" in entry.sentence, "pg2" in entry.sentence, "standby" in entry.sentence) == (False, "pg2" in awaited, True)


@pytest.mark.parametrize(("sync_set", "beyond", "lost"), [((), 0, 0), ((), 677, 677), ((), None, None), (None, 677, 677), (None, 0, None)])
async def test_data_loss_is_measured_against_the_acknowledged_position(
    harness: Harness, sync_set: tuple[str, ...] | None, beyond: int | None, lost: int | None
) -> None:
    """`beyond` is how far the acknowledged position is ahead of the new primary, or None if none was recorded."""
    position = leading_view().service.position
    acknowledged = None if beyond is None else Acknowledged("pg1", position.timeline, position.lsn + beyond)
    takeover = take_lease(replace(OLD_LEASE, acknowledged=acknowledged), sync_set=sync_set)
    harness.is_writable = False
    harness.iterate(replace(OLD_LEASE, acknowledged=acknowledged), takeover)
    harness.finish(takeover)
    harness.is_writable = True
    harness.finish(promote(names=sync_set))
    harness.iterate(takeover.record, situation=Situation.LEADING)
    (entry,) = await harness.history()
    assert entry.lost_bytes == lost
    (changed,) = (event for event in harness.audit.recent() if event.kind is EventKind.LEADER_CHANGED)
    assert (changed.fields.get("lost_bytes"), "677 B" in changed.sentence) == (lost or None, bool(lost))


@pytest.mark.parametrize(("cause", "reason"), [("its service crashed", "crashed"), (f"{CAUSE_KILLED} because it was busy", "fenced")])
async def test_killed_service_is_distinguished_from_a_crashed_one(harness: Harness, cause: str, reason: str) -> None:
    previous = replace(OLD_LEASE, state=LeaseState.VACATED, cause=cause)
    takeover = take_lease(previous, state=LeaseState.HELD)
    harness.iterate(previous, takeover)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    assert [entry.reason for entry in await harness.history()] == [reason]


async def test_history_is_written_when_a_failed_promotion_succeeds_on_retry(harness: Harness) -> None:
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    harness.finish(promote(), error=ActionError("pg_ctl says no"))
    assert await harness.history() == ()
    harness.finish_promotion(promote())
    assert len(await harness.history()) == 1


async def test_the_history_is_written_after_a_short_outage_of_the_coordinator(harness: Harness) -> None:
    """A host that shuts down also stops its Consul server, just after the switchover."""
    harness.stage.coordinator.outage_error = CoordinationError("no cluster leader")
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    await eventually_async(lambda: harness.stage.coordinator.failed_calls, 5, "the first write fails")
    harness.stage.coordinator.outage_error = None
    assert [entry.epoch for entry in await harness.history()] == [4]


async def test_failure_to_write_the_history_is_an_event(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.reporting.group_reporter.HISTORY_RETRY_TIMEOUT_S", 0.0)
    harness.stage.coordinator.outage_error = CoordinationError("nobody is there")
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    harness.finish_promotion(promote())
    await eventually_async(lambda: not harness.reporter._history_tasks, 5)
    assert (EventKind.COMMAND_FAILED, 4, "could not write the history of epoch 4: nobody is there") in harness.events


async def test_history_waits_until_the_service_is_seen_to_accept_writes(harness: Harness) -> None:
    takeover = take_lease()
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    harness.finish(promote())
    harness.clock.instant = at(105)
    assert await harness.history() == ()
    harness.iterate(takeover.record)
    (entry,) = await harness.history()
    assert entry.timeline == 2
    assert entry.duration_s == pytest.approx(5.3), "downtime ends when service is observed, not at the promotion"


@pytest.mark.parametrize(
    ("service", "member"),
    [
        ({"write_refusal": "NOREPLICAS"}, {}),
        ({"sync_names": ("pg1",), "replicas": ()}, {}),
        ({}, {"vips": (VipView("vip", present=False),)}),
    ],
    ids=["refusal", "synchronous standby", "VIP"],
)
async def test_downtime_lasts_until_the_new_primary_serves_clients(harness: Harness, service: dict, member: dict) -> None:
    takeover = take_lease()
    harness.is_writable = False
    harness.iterate(OLD_LEASE, takeover)
    harness.finish(takeover)
    harness.finish(promote())
    harness.is_writable = True
    view = harness.view(takeover.record)
    for second, service_changes, member_changes in ((100, service, member), (103, service, member), (112, {}, {})):
        now = harness.clock.instant = at(second)
        members = {"pg2": replace(view.members["pg2"], heartbeat_at=now, **member_changes)}
        current = replace(view, members=members, service=replace(view.service, **{"polled_at": now, "sync_names": (), **service_changes}))
        harness.reporter.on_decision(current, replace(decide(Memory(), current, now), commands=()), now)
        downtime_s = second - 99.7 - (0.25 if second == 112 and "sync_names" in service else 0)  # it connected between two polls
        assert [entry.duration_s for entry in await harness.history()] == [pytest.approx(downtime_s)]
    assert harness.metric('quorate_failover_duration_seconds_sum{group="pg-main"}') == pytest.approx(downtime_s)
    assert [kind for kind, _, _ in harness.events].count(EventKind.LEADER_CHANGED) == 1


async def test_every_vip_state_change_is_an_event(harness: Harness) -> None:
    def iterate(vip: VipView) -> None:
        view = replace(harness.view(OLD_LEASE), vips=(vip,))
        harness.reporter.on_decision(view, decide(Memory(), view, harness.clock.now()), harness.clock.now())

    for _ in range(2):
        iterate(VipView("vip 192.0.2.100", present=True))
    iterate(VipView("vip 192.0.2.100", present=False, conflicting_mac="x", sentence="it answers elsewhere"))
    messages = [sentence for kind, _, sentence in harness.events if kind is EventKind.ROUTE_CHANGED]
    assert messages == ["vip 192.0.2.100: unknown -> present", "vip 192.0.2.100: present -> conflict: it answers elsewhere"]


def test_each_endpoint_event_has_its_own_event_kind() -> None:
    audit = EventLog(ManualClock(), NullLogger())
    for kind in EndpointEventKind:
        report_endpoint_event(audit, "pg-main", EndpointEvent(kind, "dns db", 7, "dns db: words"))
    events = audit.recent()
    assert [event.kind.value for event in events] == [
        *(f"signpost.{member.value}" for member in EndpointEventKind if member is not EndpointEventKind.CIRCUIT),
        "circuit.changed",
    ]
    assert {(event.group, event.epoch, event.sentence, event.fields["signpost"]) for event in events} == {
        ("pg-main", 7, "dns db: words", "dns db")
    }


async def test_pause_is_recorded_with_its_operator_and_reason(harness: Harness) -> None:
    """The request disappears from the coordinator before the response that finished it arrives."""
    finish_request = FinishIntent(3, "i1", 1, IntentOutcome.DONE, "paused")
    view = replace(
        harness.view(OLD_LEASE), intents=(Intent("i1", 1, IntentKind.PAUSE, None, 3, "anna", "storage work", harness.clock.now()),)
    )
    harness.reporter.on_decision(
        view, replace(decide(Memory(), view, harness.clock.now()), commands=(finish_request,)), harness.clock.now()
    )
    harness.iterate()
    harness.finish(finish_request)
    (entry,) = await harness.history()
    assert (entry.reason, entry.epoch, entry.leader, entry.sentence) == (HistoryReason.PAUSED, 3, "pg2", "anna: storage work")


async def test_downtime_counts_from_the_last_observed_write(harness: Harness) -> None:
    harness.iterate(situation=Situation.FOLLOWING)  # pg1 is seen to accept writes
    started_at = harness.clock.now()
    harness.clock.instant = started_at.after(362.0)
    harness.iterate(OLD_LEASE, take_lease())
    harness.finish(take_lease())
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert entry.duration_s == pytest.approx(362.0, abs=1.0)


async def test_takeover_steps_are_recorded_in_the_history(harness: Harness) -> None:
    harness.iterate(situation=Situation.FOLLOWING)
    started_at = harness.clock.now()
    harness.clock.instant = started_at.after(4.0)
    harness.is_writable = False
    harness.iterate(VACATED, take_lease(VACATED))
    harness.clock.instant = started_at.after(4.1)
    harness.finish(take_lease(VACATED))
    harness.clock.instant = started_at.after(4.3)
    harness.is_writable = True
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert {step.name for step in entry.steps} == {"detected", "vacated", "elected", "promoted"}
    assert entry.steps[-1].name == "promoted"
    assert entry.steps[-1].at_s == pytest.approx(entry.duration_s, abs=0.001)


async def test_former_leader_records_its_steps_once_another_node_leads(harness: Harness) -> None:
    """In this test, pg2 led epoch 3."""
    pg2_record = replace(OLD_LEASE, holder="pg2")
    harness.is_writable = False
    harness.iterate(pg2_record, situation=Situation.CRASHED)
    harness.finish(FenceService(3, "its first process is gone"))
    harness.finish(VacateLease(3, pg2_record))
    harness.iterate(replace(pg2_record, state=LeaseState.VACATED))
    before = await harness.stage.coordinator.real.read("_history/", 5)
    harness.iterate(replace(OLD_LEASE, epoch=4, holder="pg1"))
    await harness.history()
    after = await harness.stage.coordinator.real.read("_history/", 5)
    assert (len(before.entries), [key.rpartition("/")[2] for key in after.entries]) == (0, ["0000000004-before"])


async def test_switchover_is_recorded_with_its_operator_and_reason(harness: Harness) -> None:
    takeover = take_lease(replace(VACATED, heir="pg2"))
    previous = replace(VACATED, heir="pg2")
    request = Intent("i1", 1, IntentKind.SWITCHOVER, None, 3, "anna", "kernel update", harness.clock.now())
    view = replace(harness.view(previous), intents=(request,))
    harness.reporter.on_decision(view, replace(decide(Memory(), view, harness.clock.now()), commands=(takeover,)), harness.clock.now())
    harness.finish(takeover)
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert entry.sentence == "they vote, requested by anna: kernel update"


RECOVERED = replace(OLD_LEASE, holder="pg2", epoch=4)


@pytest.mark.parametrize(
    ("kind", "command", "loss", "expected"),
    [
        (OrderKind.FAILOVER, replace(take_lease(), order="o1"), DataLoss("some", 512), (4, "pg2", "pg1", HistoryReason.FAILOVER, 512)),
        (OrderKind.FAILOVER, replace(take_lease(), order="o1"), DataLoss("unknown"), (4, "pg2", "pg1", HistoryReason.FAILOVER, None)),
        (OrderKind.RECOVER, RecoverGroup(4, RECOVERED, None, "o1", keeps_lease=False), None, (4, "pg2", "pg1", HistoryReason.RECOVERED, 0)),
        (
            OrderKind.RECOVER,
            RecoverGroup(3, OLD_LEASE, None, "o1", keeps_lease=True),
            None,
            (3, "pg2", "pg2", HistoryReason.LEASE_REWRITTEN, 0),
        ),
        (OrderKind.REINIT, FinishOrder(3, "o1", IntentOutcome.DONE, ""), DataLoss("some", 64), (3, "pg1", "pg1", HistoryReason.REINIT, 64)),
        (OrderKind.REINIT, FinishOrder(3, "o1", IntentOutcome.REFUSED, ""), None, None),
    ],
)
async def test_order_is_recorded_with_its_operator_reason_and_data_loss(
    harness: Harness, kind: OrderKind, command: Command, loss: DataLoss | None, expected: tuple[object, ...] | None
) -> None:
    order = Order(OrderRequest(kind, "pg2"), 3, loss, identity="o1", who="anna", why="fire")
    harness.iterate()
    harness.orders = (OpenOrder(order, 9, harness.clock.now()),)
    harness.iterate(None if kind is OrderKind.RECOVER else OLD_LEASE, command)
    harness.orders = ()
    harness.finish(command)
    harness.finish_promotion(promote())
    entries = await harness.history()
    assert [(e.epoch, e.leader, e.previous_leader, e.reason, e.lost_bytes) for e in entries] == [expected] * (expected is not None)
    assert all(entry.sentence.endswith(order.summary) for entry in entries)
    notified = [sentence for event, _, sentence in harness.events if event is EventKind.LEADER_CHANGED]
    assert [order.summary in sentence for sentence in notified] == [True] * (expected is not None and expected[0] == 4)


@pytest.mark.parametrize(
    ("site_of_pg1", "assume_down", "reason"),
    [("east", (), HistoryReason.SWITCHOVER), ("east", ("pg1",), HistoryReason.RECOVERED), ("west", (), HistoryReason.RECOVERED)],
)
async def test_a_planned_move_to_the_other_site_counts_as_a_switchover(
    harness: Harness, site_of_pg1: str, assume_down: tuple[str, ...], reason: HistoryReason
) -> None:
    """Otherwise two drills within an hour would trigger the alert QuorateFailsOverTooOften."""
    harness.sites = Sites({"pg1": site_of_pg1, "pg2": "west", "edge1": "east"}, active="west")
    command = RecoverGroup(4, RECOVERED, None, "o1", keeps_lease=False)
    harness.iterate()
    harness.orders = (OpenOrder(Order(OrderRequest(OrderKind.RECOVER, "pg2", assume_down), 4, identity="o1"), 9, harness.clock.now()),)
    harness.iterate(None, command)
    harness.orders = ()
    harness.finish(command)
    harness.finish_promotion(promote())
    (entry,) = await harness.history()
    assert (entry.reason, contradictions((replace(entry, epoch=1), entry))) == (reason, ())


async def test_primary_that_does_not_wait_for_its_sync_set_is_reported_once(harness: Harness) -> None:
    observed = leading_view()
    assert (observed.lease.record.sync_set, observed.service.sync_names) == (("pg2",), ())
    decision = decide(Memory(), observed, harness.clock.now())
    for _ in range(2):
        harness.reporter.on_decision(observed, decision, harness.clock.now())
    assert [event[0] for event in harness.events].count(EventKind.SYNC_SET_BYPASSED) == 1


@pytest.mark.parametrize(
    ("sequence", "was_released", "reasons"), [(2, False, ["expired"]), (2, True, ["crashed"]), (1000, False, [])], ids=str
)
async def test_restarted_agent_reports_the_takeover_that_it_had_begun(harness: Harness, sequence, was_released, reasons) -> None:
    store = harness.stage.coordinator
    await append(store, "pg-main", HistoryEntry(3, "pg1", None, HistoryReason.FORMED, 0.0, 1.0, 1.0, 1, 0, ""))
    if was_released:
        await append_predecessor_steps(store, "pg-main", 4, (HistoryStep("fenced", -0.1),))
    taken = replace(take_lease(lost_bytes=512).record, sequence=sequence)
    for _restart in range(2):
        last_seen = TimedMark(HighWaterMark(4, sequence), harness.clock.wall_s() - 3)
        harness.reporter = GroupReporter(harness.audit, harness.metrics, harness.clock, store, last_seen)
        for harness.is_writable in (False, True):
            harness.iterate(taken)
            await harness.history()
    changes = [entry for entry in await harness.history() if entry.epoch == 4 and entry.reason is not HistoryReason.BACK]
    assert [(entry.reason, entry.previous_leader, entry.lost_bytes, entry.duration_s) for entry in changes] == [
        (reason, "pg1", 512, 2.5) for reason in reasons
    ]
    assert [event.fields["lost_bytes"] for event in harness.audit.recent() if event.kind is EventKind.LEADER_CHANGED] == [512] * len(
        reasons
    )

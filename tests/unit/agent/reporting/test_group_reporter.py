from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from actions.base import ActionError, ActionTimeout, ActionTooLate
from actions.endpoint import EndpointEvent, EndpointEventKind
from agent.coordination.history import HistoryEntry, HistoryReason, read_history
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
from agent.decision.durability import SyncWait
from agent.decision.event_kind import EventKind
from agent.decision.group import Sites
from agent.decision.lease import CAUSE_KILLED, Acknowledged, CountedVote, Debt, LeaseRecord, LeaseState, encode_record
from agent.decision.memory import Memory
from agent.decision.order import DataLoss, OpenOrder, Order, OrderKind, OrderRequest
from agent.decision.situation import Situation
from agent.decision.transaction import Entry
from agent.decision.view import Intent, IntentKind, ServiceState, View, VipView, VoteView
from agent.engines.rules import decide
from agent.reporting.events import Event, EventLog
from agent.reporting.group_reporter import GroupReporter, report_endpoint_event
from agent.reporting.history_check import contradictions
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import CoordinationError
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import WALL_S, StillClock, at, document, leading_view, lease, record
from tests.unit.agent.stage import Stage, staged

OVER = record()
"""The lease record of epoch 3, which pg1 holds."""


class Quiet:
    def warning(self, event: str, **fields: object) -> None:
        """Discard the line."""

    def info(self, event: str, **fields: object) -> None:
        """Discard the line."""


class Told:
    """A GroupReporter on pg2, which takes over from pg1, with access to the events, metrics and history that it produces."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.clock = StillClock()
        self.audit = EventLog(self.clock, Quiet())
        self.metrics = Metrics()
        self.metrics.set_subjects([], ["pg-main"])
        self.chronicle = GroupReporter(self.audit, self.metrics, self.clock, stage.wires)
        self.is_writable = True
        self.orders: tuple[OpenOrder, ...] = ()
        self.sites: Sites | None = None
        self.votes: dict[str, VoteView] = {}

    def turn(self, held: LeaseRecord | None = OVER, *commands: Command, situation: Situation = Situation.VACANT) -> None:
        """Run one iteration of pg2's loop with this lease record."""
        view = self.view(held)
        decision = replace(decide(Memory(), view, self.clock.now()), commands=commands, situation=situation)
        self.chronicle.on_decision(view, decision, self.clock.now())

    def leads(self, command: PromoteService) -> None:
        """Finish the promotion successfully, and run the iteration that observes its result."""
        self.end(command)
        self.turn(replace(OVER, holder="pg2", epoch=command.epoch), situation=Situation.LEADING)

    def view(self, held: LeaseRecord | None) -> View:
        seen = leading_view()
        seen = replace(seen, node="pg2", held_lease=None, orders=self.orders, group=replace(seen.group, sites=self.sites))
        seen = replace(seen, votes={**seen.votes, **self.votes})
        if not self.is_writable:
            members = {name: replace(member, state=ServiceState.STANDBY) for name, member in seen.members.items()}
            seen = replace(seen, service=replace(seen.service, state=ServiceState.STANDBY), members=members)
        return replace(
            seen, lease=replace(seen.lease, exists=False, record=None, entry=None, observed_lease=None) if held is None else lease(held)
        )

    def end(self, command: Command, *, sentence: str = "words", error: Exception | None = None, duration_s: float = 0.25) -> None:
        self.chronicle.on_finished(CommandResult(command, error is None, sentence, duration_s, error))

    @property
    def events(self) -> list[tuple[EventKind, int | None, str]]:
        return [(e.kind, e.epoch, e.sentence) for e in self.audit.recent()]

    def last(self) -> Event:
        return self.audit.recent()[-1]

    def metric(self, line: str) -> float | None:
        """Return the value of a metrics line such as `name{label="x"}`, or None if it is absent."""
        text, _ = self.metrics.exposition(document())
        found = [part.rpartition(b" ")[2] for part in text.splitlines() if part.rpartition(b" ")[0] == line.encode()]
        return float(found[0]) if found else None

    async def history(self) -> tuple[HistoryEntry, ...]:
        await eventually_async(lambda: not self.chronicle._history_tasks, 5, "the history is written")
        return await read_history(self.stage.wires.real, "pg-main")


@pytest.fixture
async def told() -> AsyncIterator[Told]:
    async with staged() as stage:
        yield Told(stage)


def takes(over: LeaseRecord = OVER, **changes: object) -> TakeLease:
    mine = replace(over, holder="pg2", epoch=over.epoch + 1, sequence=1, cause="they vote", **changes)  # type: ignore[arg-type]
    return TakeLease(over.epoch, mine, Entry(encode_record(over), 7, "s1"), ())


def promotes(epoch: int = 4, names: tuple[str, ...] | None = None) -> PromoteService:
    return PromoteService(epoch, names, ())


# ---------------------------------------------------------------------------------------------------- events


async def test_a_new_situation_is_an_event(told: Told) -> None:
    told.turn(situation=Situation.FOLLOWING)
    told.turn(situation=Situation.FOLLOWING)
    told.turn(situation=Situation.SILENT)
    first, second = told.events
    assert first[:2] == second[:2] == (EventKind.SITUATION_CHANGED, 3)
    assert first[2].endswith("(state: following)")
    assert second[2].endswith("(state: following -> silent)")
    assert told.last().group == "pg-main"
    assert told.last().fields == {"boot_s": 100.0}


async def test_a_coordinator_that_falls_silent_and_answers_again_is_told_once_each(told: Told) -> None:
    """This holds even if the state does not change, as when a leader continues in failsafe mode."""
    seen = leading_view()
    decision = decide(Memory(), seen, told.clock.now())
    now = told.clock.now()
    for age_s in (None, 0.1, 2.9, 3.1, 9.0, 0.2, 0.3):
        answered = None if age_s is None else now.after(-age_s)
        told.chronicle.on_decision(replace(seen, coordination=replace(seen.coordination, last_read_at=answered)), decision, now)
    assert [event for event in told.events if event[0] is not EventKind.SITUATION_CHANGED] == [
        (EventKind.COORDINATION_LOST, 3, "the coordinator has been unreachable for 3.1 s"),
        (EventKind.COORDINATION_FOUND, 3, "the coordinator is reachable again"),
    ]


async def test_the_death_of_the_service_has_a_name_of_its_own(told: Told) -> None:
    told.turn(situation=Situation.CRASHED)
    assert told.last().kind is EventKind.SERVICE_DIED


@pytest.mark.parametrize(
    ("command", "kind", "epoch"),
    [
        (VacateLease(3, OVER), EventKind.LEASE_VACATED, 3),
        (FenceService(3, "x"), EventKind.SERVICE_FENCED, 3),
        (StopService(3, "x"), EventKind.SERVICE_STOPPED, 3),
        (StartService(3), EventKind.SERVICE_STARTED, 3),
        (RejoinService(3, "pg1", RejoinMode.COPY), EventKind.MEMBER_REJOINED, 3),
        (FinishIntent(3, "i", 1, IntentOutcome.DONE, ""), EventKind.INTENT_FINISHED, 3),
        (CastVote(3, down=True, expected_index=0, evidence=""), EventKind.VOTE_CAST, 3),
        (WriteReceipt(3, (Debt(2, "pg1", 5.0),), 0), EventKind.RECEIPT_WRITTEN, 3),
        (FenceRemotely(3, "pg1", 2), EventKind.SERVICE_FENCED_REMOTELY, 3),
        (takes(), EventKind.LEASE_TAKEN, 4),
        (BootstrapGroup(0, replace(OVER, epoch=1), ()), EventKind.LEASE_TAKEN, 1),
        (promotes(), EventKind.SERVICE_PROMOTED, 4),
    ],
)
async def test_what_was_done_is_an_event(told: Told, command: Command, kind: EventKind, epoch: int) -> None:
    told.turn()
    told.end(command)
    assert told.events[-1] == (kind, epoch, "words")


@pytest.mark.parametrize(
    ("stored", "is_event"),
    [
        (VoteView("pg2", 7, 3, down=True), True),
        (None, False),
        (VoteView("pg2", 7, 3, down=False), False),
        (VoteView("pg2", 7, 2, down=True), False),
    ],
)
async def test_only_a_vote_that_was_cast_is_reported_as_withdrawn(told: Told, stored: VoteView | None, *, is_event: bool) -> None:
    """An agent with a new state directory overwrites its vote as a precaution."""
    told.votes = {} if stored is None else {"pg2": stored}
    withdrawal = CastVote(3, down=False, expected_index=0 if stored is None else stored.index, evidence="")
    told.turn(OVER, withdrawal)
    told.votes = {"pg2": VoteView("pg2", 8, 3, down=False)}  # the write may be read back before its response arrives
    told.turn()
    told.end(withdrawal)
    assert ((EventKind.VOTE_WITHDRAWN, 3, "words") in told.events) is is_event


@pytest.mark.parametrize("command", [RenewLease(3, OVER), SealService(3)])
async def test_routine_is_none(told: Told, command: Command) -> None:
    told.turn()
    told.end(command)
    assert len(told.events) == 1


async def test_a_failure_of_anything_is_an_event(told: Told) -> None:
    told.end(RenewLease(3, OVER), sentence="it does not answer", error=CoordinationError("x"))
    assert told.events == [(EventKind.COMMAND_FAILED, None, "RenewLease failed: it does not answer")]
    assert told.last().group is None, "the group is unknown before the first iteration"


# ---------------------------------------------------------------------------------------------------- metrics


@pytest.mark.parametrize(
    ("error", "outcome"),
    [(None, "done"), (ActionError("x"), "failed"), (ActionTimeout("x"), "timed_out"), (ActionTooLate("x"), "too_late")],
)
async def test_how_commands_ended_is_counted(told: Told, error: Exception | None, outcome: str) -> None:
    told.turn()
    told.end(StartService(3), error=error)
    assert told.metric(f'quorate_action_duration_seconds_count{{action="start_service",outcome="{outcome}"}}') == 1


async def test_renewals_fences_and_failovers_are_counted(told: Told) -> None:
    order = takes()
    told.turn(OVER, order)
    for command in (RenewLease(3, OVER), FenceService(3, "x"), order):
        told.end(command)
    told.end(promotes(), error=ActionError("no"))
    told.leads(promotes())
    assert told.metric('quorate_lease_renewal_seconds_sum{group="pg-main"}') == 0.25
    assert told.metric('quorate_fences_total{group="pg-main",layer="watchdog"}') == 1
    for outcome in ("failed", "done"):
        assert told.metric(f'quorate_failovers_total{{group="pg-main",outcome="{outcome}",reason="expired"}}') == 1
    assert told.metric('quorate_failover_duration_seconds_count{group="pg-main"}') == 1
    await told.history()


async def test_before_the_first_turn_nothing_is_counted_for_a_group(told: Told) -> None:
    told.end(FenceService(3, "x"))
    told.end(takes())
    told.end(promotes())
    assert await told.history() == ()


# ---------------------------------------------------------------------------------------------------- history


async def test_an_epoch_is_written_by_who_leads_when_it_takes_writes(told: Told) -> None:
    order = takes()
    told.turn(OVER, order)
    told.end(order)
    assert await told.history() == ()
    told.clock.instant = at(102)
    told.turn(order.record)
    told.leads(promotes())
    (entry,) = await told.history()
    assert (entry.epoch, entry.leader, entry.previous_leader, entry.reason) == (4, "pg2", "pg1", HistoryReason.EXPIRED)
    assert entry.ended_wall_s == WALL_S
    assert entry.duration_s == pytest.approx(2.3) == WALL_S - entry.started_wall_s
    assert (entry.sentence, entry.timeline, entry.lost_bytes) == ("they vote", 2, None)
    changed = [event for event in told.audit.recent() if event.kind is EventKind.LEADER_CHANGED]
    assert [(event.epoch, event.sentence) for event in changed] == [
        (4, "pg2 replaced pg1 as the leader after 2.3 s of downtime (they vote)")
    ]


async def test_a_turn_between_the_takeover_and_its_end_does_not_hide_who_led_before(told: Told) -> None:
    """The new lease record is often read before the takeover's executor has saved its state and returned."""
    order = takes()
    told.turn(OVER, order)
    told.clock.instant = at(101)
    told.turn(order.record)
    told.end(order)
    told.leads(promotes())
    (entry,) = await told.history()
    assert (entry.previous_leader, entry.reason) == ("pg1", HistoryReason.EXPIRED)
    assert entry.duration_s == pytest.approx(1.3)


VACATED = replace(OVER, state=LeaseState.VACATED)


@pytest.mark.parametrize(
    ("over", "reason"),
    [
        (OVER, HistoryReason.EXPIRED),
        (VACATED, HistoryReason.CRASHED),
        (replace(VACATED, heir="pg2"), HistoryReason.SWITCHOVER),
        (replace(VACATED, debts=(Debt(2, "pg3", 5.0),)), HistoryReason.EXPIRED),
        (replace(OVER, holder="pg2"), HistoryReason.RESUMED),
    ],
)
async def test_why_an_epoch_began(told: Told, over: LeaseRecord, reason: HistoryReason) -> None:
    order = takes(over)
    told.turn(over, order)
    told.end(order)
    told.leads(promotes())
    (entry,) = await told.history()
    assert (entry.reason, entry.previous_leader) == (reason, over.holder)


@pytest.mark.parametrize("over", [OVER, VACATED])
async def test_an_epoch_that_was_ended_by_force_or_at_a_call_is_told_so(told: Told, over: LeaseRecord) -> None:
    order = takes(over, forced_epochs=(over.epoch,))
    told.turn(over, order)
    told.end(order)
    told.leads(promotes())
    (entry,) = await told.history()
    assert entry.reason is HistoryReason.FORCED


async def test_the_first_epoch_was_formed(told: Told) -> None:
    order = BootstrapGroup(0, replace(OVER, holder="pg2", epoch=1, cause="the group was formed"), (CountedVote("pg2", 1),))
    told.turn(None, order)
    told.end(order)
    told.leads(promotes(epoch=1))
    (entry,) = await told.history()
    assert (entry.epoch, entry.previous_leader, entry.reason, entry.duration_s) == (1, None, HistoryReason.FORMED, 0)


async def test_a_key_that_was_made_anew_is_no_new_epoch(told: Told) -> None:
    order = BootstrapGroup(4, replace(OVER, holder="pg2", epoch=4), ())
    told.turn(None, order)
    told.end(order)
    told.leads(promotes())
    assert await told.history() == ()


async def test_a_promotion_in_the_same_epoch_is_no_new_one(told: Told) -> None:
    order = takes()
    told.turn(OVER, order)
    told.end(order)
    told.leads(promotes())
    told.leads(promotes())
    assert len(await told.history()) == 1


@pytest.mark.parametrize(("lasts_s", "noted"), [(20.0, 1), (0.5, 0)])
async def test_a_leader_that_takes_writes_again_tells_how_long_it_did_not(told: Told, lasts_s: float, noted: int) -> None:
    """The leader does not change, so no epoch entry would record the outage."""
    view = leading_view()
    for after_s, refuses in ((0.0, ""), (0.2, "the disk of /data is full"), (0.2 + lasts_s, "")):
        told.clock.instant = at(100).after(after_s)
        now = told.clock.now()
        seen = replace(view, service=replace(view.service, write_refusal=refuses, polled_at=now))
        told.chronicle.watch.observe(seen, None, now, WALL_S)  # as a status request does
        told.chronicle.on_decision(seen, decide(Memory(), seen, now), now)
    entries = await told.history()
    assert [(e.epoch, e.reason, e.sentence) for e in entries] == [(3, HistoryReason.BACK, "the disk of /data is full")] * noted
    assert all(entry.duration_s == pytest.approx(lasts_s + 0.2) for entry in entries)


@pytest.mark.parametrize("awaited", [("pg2", "?quorate nobody"), ("?quorate nobody",)])
async def test_the_history_names_only_members_as_the_cause_of_waiting_commits(told: Told, awaited: tuple[str, ...]) -> None:
    """The wait ends with a change of the synchronous standby, during which the server briefly waits for a placeholder."""
    view = leading_view()
    waits = [SyncWait((name,), at(100), at(103)) for name in awaited]
    for number, wait in enumerate((None, *waits, None)):
        told.clock.instant = at(100 + 2 * number)
        now = told.clock.now()
        seen = replace(view, service=replace(view.service, polled_at=now))
        told.chronicle.on_decision(seen, replace(decide(Memory(), seen, now), sync_wait=wait), now)
    (entry,) = await told.history()
    assert ("nobody" in entry.sentence, "pg2" in entry.sentence, "standby" in entry.sentence) == (False, "pg2" in awaited, True)


@pytest.mark.parametrize(("sync_set", "beyond", "lost"), [((), 0, 0), ((), 677, 677), ((), None, None), (None, 677, 677), (None, 0, None)])
async def test_the_loss_is_measured(told: Told, sync_set: tuple[str, ...] | None, beyond: int | None, lost: int | None) -> None:
    """`beyond` is how far the acknowledged position is ahead of the new primary, or None if an older agent recorded none."""
    here = leading_view().service.position
    acknowledged = None if beyond is None else Acknowledged("pg1", here.timeline, here.lsn + beyond)
    order = takes(replace(OVER, acknowledged=acknowledged), sync_set=sync_set)
    told.is_writable = False
    told.turn(replace(OVER, acknowledged=acknowledged), order)
    told.end(order)
    told.is_writable = True
    told.end(promotes(names=sync_set))
    told.turn(order.record, situation=Situation.LEADING)
    (entry,) = await told.history()
    assert entry.lost_bytes == lost


@pytest.mark.parametrize(("cause", "reason"), [("its service crashed", "crashed"), (f"{CAUSE_KILLED} because it was busy", "fenced")])
async def test_a_killed_service_is_told_from_a_crashed_one(told: Told, cause: str, reason: str) -> None:
    over = replace(OVER, state=LeaseState.VACATED, cause=cause)
    order = takes(over, state=LeaseState.HELD)
    told.turn(over, order)
    told.end(order)
    told.leads(promotes())
    assert [entry.reason for entry in await told.history()] == [reason]


async def test_a_promotion_that_fails_may_succeed_the_next_time(told: Told) -> None:
    order = takes()
    told.turn(OVER, order)
    told.end(order)
    told.end(promotes(), error=ActionError("pg_ctl says no"))
    assert await told.history() == ()
    told.leads(promotes())
    assert len(await told.history()) == 1


async def test_the_history_is_written_after_a_short_outage_of_the_coordinator(told: Told) -> None:
    """A host that shuts down also stops its Consul server, just after the switchover."""
    told.stage.wires.away = CoordinationError("no cluster leader")
    order = takes()
    told.turn(OVER, order)
    told.end(order)
    told.leads(promotes())
    await eventually_async(lambda: told.stage.wires.failed_calls, 5, "the first write fails")
    told.stage.wires.away = None
    assert [entry.epoch for entry in await told.history()] == [4]


async def test_a_history_that_cannot_be_written_is_told(told: Told, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.reporting.group_reporter.HISTORY_RETRY_S", 0.0)
    told.stage.wires.away = CoordinationError("nobody is there")
    order = takes()
    told.turn(OVER, order)
    told.end(order)
    told.leads(promotes())
    await eventually_async(lambda: not told.chronicle._history_tasks, 5)
    assert (EventKind.COMMAND_FAILED, 4, "could not write the history of epoch 4: nobody is there") in told.events


async def test_the_history_waits_until_the_service_is_seen_to_take_writes(told: Told) -> None:
    order = takes()
    told.turn(OVER, order)
    told.end(order)
    told.end(promotes())
    told.clock.instant = at(105)
    assert await told.history() == ()
    told.turn(order.record)
    (entry,) = await told.history()
    assert entry.timeline == 2
    assert entry.duration_s == pytest.approx(0.3), "downtime ends at the promotion, not when it is observed"


async def test_what_follows_the_leader_is_told_whoever_changed_it(told: Told) -> None:
    def turn(route: VipView) -> None:
        view = replace(told.view(OVER), vips=(route,))
        told.chronicle.on_decision(view, decide(Memory(), view, told.clock.now()), told.clock.now())

    for _ in range(2):
        turn(VipView("vip 192.0.2.100", present=True))
    turn(VipView("vip 192.0.2.100", present=False, conflicting_mac="x", sentence="it answers elsewhere"))
    said = [sentence for kind, _, sentence in told.events if kind is EventKind.ROUTE_CHANGED]
    assert said == ["vip 192.0.2.100: unknown -> present", "vip 192.0.2.100: present -> conflict: it answers elsewhere"]


def test_what_becomes_of_a_signpost_is_an_event_of_its_own() -> None:
    audit = EventLog(StillClock(), Quiet())
    for happening in EndpointEventKind:
        report_endpoint_event(audit, "pg-main", EndpointEvent(happening, "dns db", 7, "dns db: words"))
    events = audit.recent()
    assert [event.kind.value for event in events] == [
        *(f"signpost.{each.value}" for each in EndpointEventKind if each is not EndpointEventKind.CIRCUIT),
        "circuit.changed",
    ]
    assert {(event.group, event.epoch, event.sentence, event.fields["signpost"]) for event in events} == {
        ("pg-main", 7, "dns db: words", "dns db")
    }


async def test_a_pause_is_history_with_who_and_why(told: Told) -> None:
    """The request disappears from the coordinator before the response that finished it arrives."""
    ends = FinishIntent(3, "i1", 1, IntentOutcome.DONE, "paused")
    view = replace(told.view(OVER), intents=(Intent("i1", 1, IntentKind.PAUSE, None, 3, "anna", "storage work", told.clock.now()),))
    told.chronicle.on_decision(view, replace(decide(Memory(), view, told.clock.now()), commands=(ends,)), told.clock.now())
    told.turn()
    told.end(ends)
    (entry,) = await told.history()
    assert (entry.reason, entry.epoch, entry.leader, entry.sentence) == (HistoryReason.PAUSED, 3, "pg2", "anna: storage work")


async def test_the_time_without_writes_counts_from_the_last_one(told: Told) -> None:
    told.turn(situation=Situation.FOLLOWING)  # pg1 is seen to accept writes
    began = told.clock.now()
    told.clock.instant = began.after(362.0)
    told.turn(OVER, takes())
    told.end(takes())
    told.leads(promotes())
    (entry,) = await told.history()
    assert entry.duration_s == pytest.approx(362.0, abs=1.0)


async def test_the_steps_of_a_takeover_are_told(told: Told) -> None:
    told.turn(situation=Situation.FOLLOWING)
    began = told.clock.now()
    told.clock.instant = began.after(4.0)
    told.is_writable = False
    told.turn(VACATED, takes(VACATED))
    told.clock.instant = began.after(4.1)
    told.end(takes(VACATED))
    told.clock.instant = began.after(4.3)
    told.is_writable = True
    told.leads(promotes())
    (entry,) = await told.history()
    assert {step.name for step in entry.steps} == {"detected", "vacated", "elected", "promoted"}
    assert entry.steps[-1].name == "promoted"
    assert entry.steps[-1].at_s == pytest.approx(entry.duration_s, abs=0.001)


async def test_who_gave_up_tells_its_half_once_somebody_else_leads(told: Told) -> None:
    """In this test, pg2 led epoch 3."""
    own = replace(OVER, holder="pg2")
    told.is_writable = False
    told.turn(own, situation=Situation.CRASHED)
    told.end(FenceService(3, "its first process is gone"))
    told.end(VacateLease(3, own))
    told.turn(replace(own, state=LeaseState.VACATED))
    before = await told.stage.wires.real.read("_history/", 5)
    told.turn(replace(OVER, epoch=4, holder="pg1"))
    await told.history()
    after = await told.stage.wires.real.read("_history/", 5)
    assert (len(before.entries), [key.rpartition("/")[2] for key in after.entries]) == (0, ["0000000004-before"])


async def test_a_switchover_is_history_with_who_and_why(told: Told) -> None:
    order = takes(replace(VACATED, heir="pg2"))
    over = replace(VACATED, heir="pg2")
    wish = Intent("i1", 1, IntentKind.SWITCHOVER, None, 3, "anna", "kernel update", told.clock.now())
    view = replace(told.view(over), intents=(wish,))
    told.chronicle.on_decision(view, replace(decide(Memory(), view, told.clock.now()), commands=(order,)), told.clock.now())
    told.end(order)
    told.leads(promotes())
    (entry,) = await told.history()
    assert entry.sentence == "they vote, requested by anna: kernel update"


RECOVERED = replace(OVER, holder="pg2", epoch=4)


@pytest.mark.parametrize(
    ("kind", "command", "loss", "expected"),
    [
        (OrderKind.FAILOVER, replace(takes(), order="o1"), DataLoss("some", 512), (4, "pg2", "pg1", HistoryReason.FAILOVER, 512)),
        (OrderKind.FAILOVER, replace(takes(), order="o1"), DataLoss("unknown"), (4, "pg2", "pg1", HistoryReason.FAILOVER, None)),
        (OrderKind.RECOVER, RecoverGroup(4, RECOVERED, None, "o1", keeps_lease=False), None, (4, "pg2", "pg1", HistoryReason.RECOVERED, 0)),
        (OrderKind.RECOVER, RecoverGroup(3, OVER, None, "o1", keeps_lease=True), None, (3, "pg2", "pg2", HistoryReason.LEASE_REWRITTEN, 0)),
        (OrderKind.REINIT, FinishOrder(3, "o1", IntentOutcome.DONE, ""), DataLoss("some", 64), (3, "pg1", "pg1", HistoryReason.REINIT, 64)),
        (OrderKind.REINIT, FinishOrder(3, "o1", IntentOutcome.REFUSED, ""), None, None),
    ],
)
async def test_an_order_is_recorded_with_who_why_and_the_loss(
    told: Told, kind: OrderKind, command: Command, loss: DataLoss | None, expected: tuple[object, ...] | None
) -> None:
    order = Order(OrderRequest(kind, "pg2"), 3, loss, identity="o1", who="anna", why="fire")
    told.turn()
    told.orders = (OpenOrder(order, 9, told.clock.now()),)
    told.turn(None if kind is OrderKind.RECOVER else OVER, command)
    told.orders = ()
    told.end(command)
    told.leads(promotes())
    entries = await told.history()
    assert [(e.epoch, e.leader, e.previous_leader, e.reason, e.lost_bytes) for e in entries] == [expected] * (expected is not None)
    assert all(entry.sentence.endswith(order.summary) for entry in entries)
    notified = [sentence for event, _, sentence in told.events if event is EventKind.LEADER_CHANGED]
    assert [order.summary in sentence for sentence in notified] == [True] * (expected is not None and expected[0] == 4)


@pytest.mark.parametrize(
    ("site_of_pg1", "assume_down", "reason"),
    [("east", (), HistoryReason.SWITCHOVER), ("east", ("pg1",), HistoryReason.RECOVERED), ("west", (), HistoryReason.RECOVERED)],
)
async def test_a_planned_move_to_the_other_site_counts_as_a_switchover(
    told: Told, site_of_pg1: str, assume_down: tuple[str, ...], reason: HistoryReason
) -> None:
    """Otherwise two drills within an hour would trigger the alert QuorateFailsOverTooOften."""
    told.sites = Sites({"pg1": site_of_pg1, "pg2": "west", "edge1": "east"}, active="west")
    command = RecoverGroup(4, RECOVERED, None, "o1", keeps_lease=False)
    told.turn()
    told.orders = (OpenOrder(Order(OrderRequest(OrderKind.RECOVER, "pg2", assume_down), 4, identity="o1"), 9, told.clock.now()),)
    told.turn(None, command)
    told.orders = ()
    told.end(command)
    told.leads(promotes())
    (entry,) = await told.history()
    assert (entry.reason, contradictions((replace(entry, epoch=1), entry))) == (reason, ())

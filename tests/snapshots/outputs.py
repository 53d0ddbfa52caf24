"""Renders what an operator sees during typical incidents. Each output is compared with the text file of the same name.

After an intended change, run `python -m tests.snapshots` and review the diff.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from rich.console import Console, RenderableType

from agent.cli.commands.gate_command import gate_lines
from agent.cli.commands.status_commands import explain_lines
from agent.cli.views.status_view import history, render
from agent.coordination.history import HistoryEntry, HistoryReason
from agent.daemon.status_service import complete_status
from agent.decision.command import TakeLease
from agent.decision.command_builders import take_free_lease
from agent.decision.decide import Decision
from agent.decision.group import Candidacy, Sites
from agent.decision.lease import CAUSE_KILLED, LeaseState
from agent.decision.memory import Memory
from agent.decision.operator.order import Divergence, NodeEpochState
from agent.decision.operator.order_advice import advice
from agent.decision.replication.durability import SyncWait
from agent.decision.safeguards import CAUSE_CRASHED
from agent.decision.view import (
    FenceView,
    LeaseView,
    Observation,
    RebuildProgress,
    Replica,
    ServiceState,
    ServiceView,
    StandbySite,
    View,
    VoteView,
)
from agent.engines.rules import decide
from agent.notifications.conditions import alert_conditions
from agent.notifications.notices import Stage, build_message, text_of, title_of
from agent.reporting.explanation import build_explanation
from agent.reporting.group_status import build_group_status, reason_statuses, sync_wait_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.state_report import state_report
from agent.reporting.status import GroupStatus, StatusDocument
from tests.unit.agent.reporting import samples
from tests.unit.agent.reporting.samples import NOW, WALL_S

DIRECTORY = Path(__file__).parent
COLUMNS = 130
MEMORY = Memory(last_primary_epoch=3)


def healthy() -> View:
    """Return the sample group with a second, asynchronous standby, as its primary sees it."""
    view = samples.leading_view()
    record = replace(samples.record(), voters=("edge1", "pg1", "pg2", "pg3"), votes_needed=3)
    assert view.held_lease is not None
    streaming = Replica("pg2", streaming=True, flushed_lsn=0x3000148, is_sync=True, last_alive_at=view.service.polled_at)
    return replace(
        view,
        group=replace(view.group, members={**view.group.members, "pg3": Candidacy()}),
        lease=samples.lease(record),
        held_lease=replace(view.held_lease, record=record, confirmed_sent_at=NOW.after(-0.5)),
        service=replace(view.service, sync_names=("pg2",), replicas=(streaming,)),
        members={**view.members, "pg3": samples.member("pg3", ServiceState.STANDBY, 0x20B0000, upstream="pg1")},
    )


def paused() -> View:
    view = healthy()
    assert view.held_lease is not None
    record = replace(view.held_lease.record, paused=True)
    fences = replace(view.fences, paused=True)
    service = replace(view.service, sealed=False)
    return replace(view, lease=samples.lease(record), held_lease=replace(view.held_lease, record=record), fences=fences, service=service)


def crashed(view: View) -> View:
    local_member = replace(view.members["pg1"], state=ServiceState.DOWN, last_error="FATAL: could not write to file: Input/output error")
    service = ServiceView(ServiceState.DOWN, polled_at=NOW, since=NOW.after(-2.0), position=view.service.position, sealed=True)
    return replace(view, service=service, members={**view.members, "pg1": local_member})


def unreachable(view: View, name: str) -> View:
    return replace(view, members={**view.members, name: replace(view.members[name], heartbeat_at=NOW.after(-75.0))})


def stalled() -> View:
    view = unreachable(healthy(), "pg2")
    silent = replace(view.service.replicas[0], flushed_lsn=0x3000100, has_unflushed_wal=True, last_alive_at=NOW.after(-1.6))
    return replace(view, service=replace(view.service, replicas=(silent,)))


def as_standby(view: View) -> View:
    """Return the same group as pg2 sees it."""
    local_member = view.members["pg2"]
    service = ServiceView(ServiceState.STANDBY, polled_at=NOW, position=local_member.position, upstream="pg1", receiving=True, sealed=True)
    return replace(view, node="pg2", held_lease=None, service=service, fences=FenceView(view.fences.available, watchdog_alive=True))


def without_coordinator() -> View:
    view = as_standby(healthy())
    for name in ("pg1", "pg3", "edge1"):
        view = unreachable(view, name)
    return replace(view, coordination=replace(view.coordination, last_read_at=NOW.after(-75.0)))


def with_member(view: View, name: str, **changes: Any) -> View:
    return replace(view, members={**view.members, name: replace(view.members[name], **changes)})


def with_current_agents(view: View) -> View:
    """Return the view with long-running agents that support operator overrides. In a paused group, the standbys do not stream."""
    assert view.lease.record is not None
    is_paused = view.lease.record.paused
    for name, member in view.members.items():
        epoch_state = NodeEpochState(3, 2, view.lease.record.voters, was_primary=name == "pg1", leads=name == "pg1" and not is_paused)
        view = with_member(view, name, epoch_state=epoch_state, receiving=member.receiving and not is_paused, last_write_wall_s=WALL_S - 80)
    assert view.lease.observed_lease is not None
    observed_lease = replace(view.lease.observed_lease, since=NOW.after(-75.0)) if is_paused else view.lease.observed_lease
    return replace(
        view,
        coordination=replace(view.coordination, connected_since=NOW.after(-90.0)),
        lease=replace(view.lease, observed_lease=observed_lease),
    )


def lost_primary(sync_set: tuple[str, ...]) -> View:
    """Return a view in which the lease has expired and every other voter sees the primary down."""
    view = unreachable(as_standby(with_current_agents(healthy())), "pg1")
    assert view.lease.record is not None
    assert view.lease.observed_lease is not None
    lease = replace(
        view.lease,
        record=replace(view.lease.record, sync_set=sync_set),
        observed_lease=replace(view.lease.observed_lease, since=NOW.after(-75.0)),
    )
    for name in ("pg2", "pg3"):
        view = with_member(view, name, receiving=False, upstream=None, stopped_for_epoch=3)
    votes = {name: VoteView(name, 8, 3, down=True) for name in ("pg2", "pg3", "edge1")}
    observation = Observation("pg1", 3, writable=False, since=NOW.after(-75.0), probed_at=NOW, sentence="PostgreSQL refuses connections")
    return replace(view, lease=lease, votes=votes, observation=observation)


def emptied_coordinator() -> View:
    """Return a view in which the coordinator has lost its data and the primary continues in failsafe mode."""
    view = as_standby(with_current_agents(healthy()))
    return replace(view, lease=LeaseView(exists=False), highest_epoch=3, coordination=replace(view.coordination, went_back=True))


def diverged() -> View:
    view = with_member(
        with_current_agents(healthy()), "pg3", diverged=Divergence("it has 3.1 MiB of writes that pg1 lacks", None, 3_250_000)
    )
    return with_member(
        with_member(view, "pg3", upstream=None, receiving=False), "pg2", rebuild=RebuildProgress("copying", 1 << 30, 4 << 30)
    )


def in_two_sites() -> View:
    """Return a group in two sites as seen by pg3, the only node of the standby site."""
    view = with_current_agents(healthy())
    assert view.lease.record is not None
    group = replace(view.group, sites=Sites({"pg1": "east", "pg2": "east", "edge1": "east", "pg3": "west"})).with_active_site("east")
    lease = samples.lease(replace(view.lease.record, voters=group.voters, votes_needed=2))
    west = StandbySite("west", view.coordination, LeaseView(exists=False), view.members, NOW)
    view = replace(as_standby(view), node="pg3", group=group, lease=lease, standby_site=west, highest_epoch=3)
    return replace(view, service=replace(view.service, position=view.members["pg3"].position))


def without_active_site(silent_s: float = 75.0, silent: tuple[str, ...] = ("pg1", "pg2", "edge1")) -> View:
    """Return a view in which the active site's coordinator is down and the `silent` nodes send no heartbeats to the standby site."""
    view = with_member(in_two_sites(), "pg3", receiving=not silent)
    last_contact = NOW.after(-silent_s)
    assert view.standby_site is not None
    assert view.lease.observed_lease is not None
    stale = {name: replace(member, heartbeat_at=last_contact) for name, member in view.members.items() if name != "pg3"}
    return replace(
        view,
        coordination=replace(view.coordination, last_read_at=last_contact),
        lease=replace(view.lease, observed_lease=replace(view.lease.observed_lease, since=last_contact)),
        members={**view.members, **stale},
        standby_site=replace(view.standby_site, members={**view.members, **{name: stale[name] for name in silent}}),
    )


def status_of(view: View) -> GroupStatus:
    return document_of(view).groups[0]


def document_of(view: View) -> StatusDocument:
    return _document(view, decide(MEMORY, view, NOW))


def incidents() -> dict[str, View]:
    return {
        "healthy": healthy(),
        "paused": paused(),
        "primary_crashed": crashed(healthy()),
        "primary_down_while_paused": crashed(paused()),
        "no_quorum": unreachable(healthy(), "pg3"),
        "sync_standby_unreachable": stalled(),
        "coordinator_unreachable": without_coordinator(),
        "no_candidate": lost_primary(sync_set=()),
        "coordinator_emptied": emptied_coordinator(),
        "diverged_and_rebuilding": diverged(),
        "two_sites": in_two_sites(),
        "active_site_lost": without_active_site(),
        "active_coordinator_lost": without_active_site(silent=()),
    }


def _document(view: View, decision: Decision) -> StatusDocument:
    """Return the status document of an agent that saw the group healthy until two seconds ago."""
    forecast = decision.forecast
    watch = GroupWatch()
    earlier = healthy()
    group = build_group_status(view, decision.situation.value, state_report(view, decision), "", forecast.blocking, NOW)
    blockers = tuple(reason.blocker.value for reason in forecast.reasons)
    group = replace(
        group, blockers=blockers, reasons=reason_statuses(forecast.reasons), sync_wait=sync_wait_status(decision.sync_wait, NOW)
    )
    watch.observe(replace(earlier, service=replace(earlier.service, polled_at=NOW.after(-2.0))), None, NOW.after(-2.0), WALL_S - 2)
    watch.observe(view, decision.sync_wait, NOW, WALL_S)
    base = samples.document()
    is_up = view.standby_site is not None or not decision.context.is_coordinator_unreachable
    coordination = replace(base.coordination, description="Consul at 192.0.2.10:8500", up=is_up)
    groups = (complete_status(watch, group, view, forecast.candidates, NOW, advice(decision.context, WALL_S)),)
    return replace(base, node=view.node, coordination=coordination, groups=groups, gates=(), ha=None)


def _failover_cause(release_cause: str) -> str:
    view = as_standby(healthy())
    assert view.lease.record is not None
    view = replace(view, lease=samples.lease(replace(view.lease.record, state=LeaseState.VACATED, cause=release_cause)))
    (command,) = take_free_lease(decide(Memory(), view, NOW).context)
    assert isinstance(command, TakeLease)
    return command.record.cause


def _history() -> dict[str, tuple[HistoryEntry, ...]]:
    rows = (
        (1, "pg1", None, HistoryReason.FORMED, 0.31, 0, "the group was bootstrapped"),
        (1, "pg1", "pg1", HistoryReason.BACK, 1.6, 0, SyncWait(("pg3",), NOW, NOW.after(3.0)).sentence),
        (2, "pg2", "pg1", HistoryReason.CRASHED, 0.64, 0, _failover_cause(CAUSE_CRASHED)),
        (3, "pg1", "pg2", HistoryReason.SWITCHOVER, 0.9, 0, "switchover from pg2, requested by anna@ops1: kernel update"),
        (4, "pg3", "pg1", HistoryReason.FENCED, 6.2, 1 << 20, _failover_cause(f"{CAUSE_KILLED} because the lease expired")),
        (4, "pg3", "pg3", HistoryReason.PAUSED, 0.0, None, "anna@ops1: storage work until 15:00"),
    )
    entries = []
    for number, (epoch, leader, previous, reason, duration_s, lost, sentence) in enumerate(rows):
        ended = WALL_S - 720 * (len(rows) - number)
        timeline = None if leader == previous else epoch + 1
        entries.append(HistoryEntry(epoch, leader, previous, reason, ended - duration_s, ended, duration_s, timeline, lost, sentence))
    return {"pg-main": tuple(entries)}


def _printed(renderable: RenderableType, columns: int = COLUMNS) -> list[str]:
    screen = Console(width=columns, markup=False, color_system=None, emoji=False)
    with screen.capture() as captured:
        screen.print(renderable)
    return captured.get().splitlines()


def _incident(view: View) -> Iterator[str]:
    decision = decide(MEMORY, view, NOW)
    document = _document(view, decision)
    errors = tuple((member.name, member.last_error) for member in document.groups[0].members if member.last_error)
    yield from ("$ quorate status", *_printed(render(document, columns=COLUMNS, histories=_history())), "")
    yield from ("$ quorate explain pg-main", *explain_lines(replace(build_explanation("pg-main", view.node, decision), last_errors=errors)))
    yield from ("", "# in the log", state_report(view, decision))


def _details() -> Iterator[str]:
    document = replace(_document(healthy(), decide(MEMORY, healthy(), NOW)), gates=(samples.gate_closed(),), ha=samples.ha())
    yield from ("$ quorate status --details", *_printed(render(document, columns=COLUMNS, details=True)), "")
    yield from ("$ quorate gate ha", *gate_lines(samples.gate_closed(), WALL_S))


def _notification() -> Iterator[str]:
    view = crashed(paused())
    outage = alert_conditions(_document(view, decide(MEMORY, view, NOW)), {})[0]
    for stage in (Stage.BEGAN, Stage.LASTS, Stage.OVER):
        message = build_message("m1", "pg2", WALL_S, "https://192.0.2.12:8008/", (outage.notice(stage, WALL_S, 300.0),))
        yield from (f"Subject: {title_of(message)}", text_of(message, WALL_S), "")


def outputs() -> dict[str, str]:
    """Return the text of each snapshot, by file name."""
    lines = {name: _incident(view) for name, view in incidents().items()}
    lines["details"] = _details()
    lines["notification"] = _notification()
    lines["history"] = iter(("$ quorate history", *_printed(history(_history(), 160), 160)))
    return {f"{name}.txt": "\n".join(line.rstrip() for line in snapshot_lines).rstrip() + "\n" for name, snapshot_lines in lines.items()}

"""Runs one scenario: starts the lab, executes the steps at their times, computes the figures and checks the expectations."""

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from tests.lab.faults import injection
from tests.lab.lab import Lab, ProgressCallback, entries_since
from tests.lab.measurement import measures
from tests.lab.measurement.measures import Samples
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.processes import TimelineEntry
from tests.lab.measurement.status_recorder import StatusRecorder, reported_outage_s
from tests.lab.network import LabFailed
from tests.lab.other_groups import RunningGroup
from tests.lab.reported_downtime import Downtimes, check_downtimes, check_messages, read_downtimes
from tests.lab.reported_promises import changes_of_verdict, check_promises, recording_status
from tests.lab.scenario import GROUP, TAIL_S, Expect, Scenario
from tests.lab.steps import FENCING_FAULTS, Event, Step

BLIND_S_MAX = 1.0
BLIND_SHARE = 0.05
"""A sampler that is blind for longer than both BLIND_S_MAX and this share of the run may have missed something."""
READ_BACK_TIMEOUT_S = 30.0
REPORT_TIMEOUT_S = 10.0
MESSAGE_TIMEOUT_S = 25.0
POLL_INTERVAL_S = 0.25
EVENT_TIMEOUT_S = 30.0
"""The run fails if the event that a step waits for takes longer than this."""
ALERT_TIMEOUT_S = 60.0
"""On an idle machine an alert takes half of this, for the scrape, the evaluation and the rule's own 15 s."""
SETTLE_TIMEOUT_S = 20.0
"""How long after `until` an expected result may still arrive. On a busy machine there may be another election, or a rewind."""


@dataclass
class GroupOutcome:
    """The figures of a group beside `main`, as in Outcome. A service stores no rows, so it loses none."""

    outages_s: dict[str, float]
    lost_by_phase: dict[str, int] | None
    writable_overlap_s: float
    overlap_after_heal_s: float | None = None


@dataclass
class Outcome:
    """The result of a run. Times are in seconds, and `at_s` in the timeline counts from the scenario's start.

    A figure is None if it could not be measured.
    """

    scenario: str
    ok: bool = False
    failed: list[str] = field(default_factory=list)
    outage_s: float = 0.0
    outages_s: dict[str, float] = field(default_factory=dict)
    """The longest outage of each phase."""
    recoveries_s: dict[str, float] = field(default_factory=dict)
    """See `Lab.recoveries_s`."""
    acknowledged: int = 0
    acknowledged_lost: int | None = None
    lost_by_phase: dict[str, int] | None = None
    writable_overlap_s: float = 0.0
    overlap_after_heal_s: float | None = None
    writable_locally_s: float = 0.0
    vip_overlap_s: float | None = None
    vip_lag_s: float | None = None
    dns_lag_s: float | None = None
    fenced_after_s: float | None = None
    new_primary_after_s: float | None = None
    crashes: int = 0
    blind_s: float = 0.0
    watched_s: float = 0.0
    leader_changes: int = 0
    all_streaming: bool = False
    drill_rtos_s: dict[str, float | None] = field(default_factory=dict)
    coordinator_outage_s: float = 0.0
    coordinator_elections: int = 0
    failsafe_periods: int = 0
    notified_after_s: float | None = None
    pages: int = 0
    other_groups: dict[str, GroupOutcome] = field(default_factory=dict)
    told_outage_s: float | None = None
    """The outage as the agents reported it while it lasted."""
    downtimes: Downtimes = field(default_factory=dict)
    message_faults: list[str] = field(default_factory=list)
    alerts: list[str] = field(default_factory=list)
    alerted_after_s: float | None = None
    """The time from the last acknowledged write to the first critical alert."""
    timeline: list[dict[str, Any]] = field(default_factory=list)

    def as_json(self) -> dict[str, Any]:
        return asdict(self)


def run(
    scenario: Scenario,
    name: str,
    on_progress: ProgressCallback,
    keep: threading.Event | None = None,
    logs: Path | None = None,
    *,
    untimed: bool = False,
    coordinator: str | None = None,
) -> Outcome:
    """Run the scenario and return its outcome. Raise LabFailed if the lab itself fails.

    With `keep`, the lab stays up afterwards until that event is set. With `logs`, all logs are copied to that directory.
    """
    if untimed:
        scenario = scenario.untimed
    with Lab(scenario, on_progress, coordinator=coordinator, in_memory=untimed and scenario.busy is None, untimed=untimed) as lab:
        exits = contextlib.ExitStack()
        try:
            lab.start()
            start_ns = now_ns()
            counts = _count_instabilities(lab)
            outcome = Outcome(name)
            recorder = exits.enter_context(recording_status(lab))
            first_step_ns, timeouts = _execute_steps(lab, outcome, start_ns)
            increases = (after - before for before, after in zip(counts, _count_instabilities(lab), strict=True))
            outcome.coordinator_elections, outcome.failsafe_periods = increases
            _fill_outcome(lab, outcome, start_ns, first_step_ns or start_ns, timeouts, recorder)
        finally:
            exits.close()
            if logs is not None:
                lab.save_logs(logs)
        if not outcome.ok:
            on_progress(lab.log_tails())
        if keep is not None:
            _keep_running(lab, outcome, keep)
        return outcome


def _count_instabilities(lab: Lab) -> tuple[int, int]:
    """Return the number of the coordinator's elections and of failsafe periods so far."""
    hosts = lab.hosts.values()
    return sum(host.coordinator.elections() for host in hosts), sum(host.failsafe_periods() for host in hosts)


def _keep_running(lab: Lab, outcome: Outcome, until: threading.Event) -> None:
    """Keep the lab running until the event is set or Ctrl-C is pressed. The outcome is then printed as usual."""
    lab.on_progress("ok" if outcome.ok else f"FAILED: {'; '.join(outcome.failed)}")
    lab.on_progress(f"kept: {lab.directory}; enter a host with: nsenter -t PID -n -m -p -i -u")
    for host in lab.network.hosts.values():
        lab.on_progress(f"  {host.name}: {host.namespaces.pid if host.is_up else 'down'}")
    with contextlib.suppress(KeyboardInterrupt):
        until.wait()


def _execute_steps(lab: Lab, outcome: Outcome, start_ns: int) -> tuple[int | None, list[str]]:
    """Execute each step when it is due, and wait for the scenario's end.

    Return the time of the first step, and a message for each wait that timed out.
    """
    first_step_ns: int | None = None
    timeouts: list[str] = []
    command_threads: list[threading.Thread] = []
    leader = lab.leader()
    since_ns = start_ns
    for step in lab.scenario.ordered_steps:
        _sleep_until(lab, max(start_ns + int(step.at * 1e9), since_ns + int(step.wait * 1e9)))
        if step.after is not None and not _wait_for_event(lab, step.after, leader, since_ns):
            timeouts.append(f"{step.name}: not done, there was no `{step.after.value}` within {_event_timeout_s(lab, step.after):g} s")
            break
        if step.ends_reports:
            _compare_reports(lab, outcome, start_ns, now_ns())
        leader = lab.leader()
        first_step_ns = first_step_ns or now_ns()
        if step.phase is not None:
            lab.phases.append((step.phase, now_ns()))
        if step.command is not None:  # a command may take a while, and the next step does not wait for it
            command_threads.append(threading.Thread(target=_execute_step, args=(lab, step), daemon=True))
            command_threads[-1].start()
        else:
            _execute_step(lab, step)
        since_ns = now_ns()
        if lab.script_failures:  # the later steps depend on it
            return first_step_ns, timeouts
    until = lab.scenario.until
    if not isinstance(until, Event):
        _sleep_until(lab, since_ns + int(TAIL_S * 1e9) if until is None else start_ns + int(until * 1e9))
    elif not timeouts and not _wait_for_event(lab, until, leader, since_ns):
        timeouts.append(f"until: there was no `{until.value}` within {_event_timeout_s(lab, until):g} s")
    for thread in command_threads:
        thread.join(injection.COMMAND_TIMEOUT_S)
    return first_step_ns, timeouts


def _wait_for_event(lab: Lab, event: Event, leader: str, since_ns: int) -> bool:
    """Wait for the event, and return False on timeout. Record how long the current phase has taken to recover."""
    has_happened = _wait_until(lab, _event_condition(lab, event, leader, since_ns), _event_timeout_s(lab, event))
    if has_happened and event is Event.WHOLE and lab.phases:
        phase, began_ns = lab.phases[-1]
        lab.recoveries_s.setdefault(phase, round((now_ns() - began_ns) / 1e9, 1))
    return has_happened


def _event_condition(lab: Lab, event: Event, leader: str, since_ns: int) -> Callable[[], bool]:
    """Return a function that tells whether the event has happened.

    `leader` is the leader from before the last step, and `since_ns` is when that step completed.
    """
    if event is Event.ALERT:
        return lab.has_alerted
    return (lambda: lab.has_recovered(since_ns)) if event is Event.WHOLE else (lambda: lab.is_taken_over(leader))


def _event_timeout_s(lab: Lab, event: Event) -> float:
    return lab.effective_timeout_s(ALERT_TIMEOUT_S if event is Event.ALERT else EVENT_TIMEOUT_S)


def _wait_until(lab: Lab, condition: Callable[[], bool], timeout_s: float) -> bool:
    """Wait until the condition is true. Return False on timeout."""
    deadline_ns = now_ns() + int(timeout_s * 1e9)
    while not condition():
        if now_ns() > deadline_ns:
            return False
        lab.client.check_running()
        time.sleep(POLL_INTERVAL_S)
    return True


def _execute_step(lab: Lab, step: Step) -> None:
    lab.progress(f"step: {step.name}")
    began_ns = now_ns()
    if step.fault in FENCING_FAULTS:
        lab.leader_at_fault = (lab.leader(), began_ns)
    sentence = injection.execute(lab, step)
    lab.timeline.append(TimelineEntry(began_ns, f"step: {sentence}"))
    lab.step_periods_s.append((began_ns / 1e9, now_ns() / 1e9))


def _sleep_until(lab: Lab, end_ns: int) -> None:
    while (remaining_s := (end_ns - now_ns()) / 1e9) > 0:
        lab.client.check_running()
        time.sleep(min(remaining_s, POLL_INTERVAL_S))


def _fill_outcome(lab: Lab, outcome: Outcome, start_ns: int, first_step_ns: int, timeouts: list[str], recorder: StatusRecorder) -> None:
    """Fill `outcome` with the run's measurements and its violated expectations.

    The final wait for the group to settle is excluded from all durations, except from an outage that has not ended.
    """
    end_ns = now_ns()
    outcome.all_streaming = _wait_until_settled(lab, first_step_ns, end_ns)
    lab.note("the end: the client stops")
    stopped_ns = now_ns()
    for client in lab.clients:
        client.stop()
    ledger = lab.client.ledger()
    samples = lab.client.samples()
    closed_ns = measures.outage_end_ns(ledger, end_ns, now_ns())
    outcome.outage_s = round(measures.outage_s(ledger, first_step_ns, closed_ns), 3)
    outcome.outages_s = measures.outages_s(ledger, lab.phases, closed_ns)
    outcome.recoveries_s = lab.recoveries_s
    for phase in outcome.outages_s:
        if (report := lab.directory / f"{phase}.drill.json").exists():
            outcome.drill_rtos_s[phase] = json.loads(report.read_text() or "{}").get("results", {}).get("rto_s")
    outcome.watched_s = round((now_ns() - start_ns) / 1e9, 3)
    outcome.acknowledged = len(ledger)
    if (lost := _find_lost(lab, ledger)) is not None:
        outcome.acknowledged_lost = len(lost)
        outcome.lost_by_phase = measures.lost_by_phase(ledger, frozenset(row.row_id for row in ledger) - {*lost}, lab.phases)
    outcome.overlap_after_heal_s = _overlap_after_heal_s(lab, samples)
    outcome.other_groups = {group.name: _read_other_group(lab, group, end_ns) for group in lab.other_groups}
    outcome.pages = sum(notification.is_page for notification in lab.notifications())
    outcome.notified_after_s = measures.alerted_after_s(
        ledger, (notification.at_ns for notification in lab.notifications() if notification.is_outage)
    )
    outcome.writable_overlap_s = round(measures.overlap_s(samples), 3)
    outcome.writable_locally_s = round(measures.writable_locally_s(samples, _samples_in(lab, "local/samples"), first_step_ns, end_ns), 3)
    if lab.scenario.expect.vip_overlap_s_max is not None:
        outcome.vip_overlap_s = round(measures.overlap_s(_samples_in(lab, "vip.samples")), 3)
    if lab.scenario.through == "vip":
        outcome.vip_lag_s = measures.vip_lag_s(lab.observer.holders, ledger, first_step_ns)
    outcome.dns_lag_s = lab.endpoints.lag_s(samples, first_step_ns)
    if lab.leader_at_fault is not None:
        outcome.fenced_after_s = measures.fenced_after_s(samples, *lab.leader_at_fault, end_ns)
        outcome.new_primary_after_s = measures.new_primary_after_s(samples, *lab.leader_at_fault)
    outcome.crashes = lab.crashes()
    outcome.blind_s = round(measures.blind_s(samples), 3)
    outcome.leader_changes = _leader_changes(lab, first_step_ns)
    outcome.coordinator_outage_s = round(measures.longest_false_s(lab.observer.coordinator_takes_writes, first_step_ns, closed_ns), 3)
    recorder.stop()
    outcome.told_outage_s = round(reported_outage_s(recorder.samples, first_step_ns, end_ns), 3)
    if lab.alert_recorder is not None:
        lab.alert_recorder.stop()
        outcome.alerts = sorted(lab.alert_recorder.fired)
        outcome.alerted_after_s = measures.alerted_after_s(ledger, lab.alert_recorder.fired.values())
    _compare_reports(lab, outcome, start_ns, stopped_ns)
    outcome.message_faults += check_promises(lab, recorder.statements, stopped_ns)
    lab.timeline += changes_of_verdict(recorder.statements)
    outcome.timeline = build_timeline(lab, samples, start_ns)
    outcome.failed = [*timeouts, *lab.script_failures, *check_expectations(lab.scenario, outcome)]
    outcome.ok = not outcome.failed


def _compare_reports(lab: Lab, outcome: Outcome, start_ns: int, end_ns: int) -> None:
    """Compare the agents' reports with the client, unless a step has already done that."""
    if not outcome.downtimes:
        _fill_downtimes(lab, outcome, start_ns, end_ns)
        _fill_message_faults(lab, outcome, start_ns, end_ns)


def _fill_downtimes(lab: Lab, outcome: Outcome, start_ns: int, end_ns: int) -> None:
    """Read the reported downtimes. If they differ from the client's, read again, because the last entry may not be written yet."""
    deadline_ns = now_ns() + int(REPORT_TIMEOUT_S * 1e9)
    while True:
        outcome.downtimes = read_downtimes(lab, start_ns, end_ns)
        if not any(check_downtimes(lab.scenario.downtime_differs, outcome.downtimes)) or now_ns() > deadline_ns:
            return
        time.sleep(POLL_INTERVAL_S)


def _fill_message_faults(lab: Lab, outcome: Outcome, start_ns: int, end_ns: int) -> None:
    """Check the notifications. That of a resolution comes only after the channel's delay."""

    def are_correct() -> bool:
        outcome.message_faults = list(check_messages(lab, start_ns, end_ns, outcome.acknowledged_lost))
        return not outcome.message_faults

    deadline_ns = now_ns() + int(MESSAGE_TIMEOUT_S * 1e9)
    while not are_correct() and now_ns() < deadline_ns:
        time.sleep(POLL_INTERVAL_S)


def _read_other_group(lab: Lab, group: RunningGroup, end_ns: int) -> GroupOutcome:
    ledger = group.client.ledger()
    samples = group.samples()
    rows = frozenset(row.row_id for row in ledger) if group.spec.engine == "service" else group.rows(READ_BACK_TIMEOUT_S)
    return GroupOutcome(
        measures.outages_s(ledger, lab.phases, end_ns),
        None if rows is None else measures.lost_by_phase(ledger, rows, lab.phases),
        round(measures.overlap_s(samples), 3),
        _overlap_after_heal_s(lab, samples),
    )


def _overlap_after_heal_s(lab: Lab, samples: Samples) -> float | None:
    return None if lab.healed_ns is None else round(measures.overlap_after_s(samples, lab.healed_ns), 3)


def _wait_until_settled(lab: Lab, first_step_ns: int, since_ns: int) -> bool:
    """Wait for the expected results that take time. Return whether all other members then stream from one primary."""
    expect = lab.scenario.expect

    def is_settled() -> bool:
        if _leader_changes(lab, first_step_ns) < (expect.leader_changes or 0):
            return False
        if expect.all_streaming:
            return lab.has_recovered(since_ns)
        return expect.acknowledged_lost_max is None or lab.has_write_since(since_ns)

    timeout_s = 0.0 if lab.script_failures else lab.effective_timeout_s(SETTLE_TIMEOUT_S)
    return (_wait_until(lab, is_settled, timeout_s) and bool(expect.all_streaming)) or lab.all_streaming()


def _leader_changes(lab: Lab, first_step_ns: int) -> int:
    return measures.leader_changes(measures.holders_since(lab.observer.holders, first_step_ns))


def _find_lost(lab: Lab, ledger: list[measures.AcknowledgedRow]) -> list[int] | None:
    """Return the lost rows. If an expectation needs them and there is no single primary right now, wait for one."""
    deadline_ns = (
        now_ns() + int(lab.effective_timeout_s(SETTLE_TIMEOUT_S) * 1e9) if lab.scenario.expect.acknowledged_lost_max is not None else 0
    )
    while (lost_ids := read_lost_rows(lab, ledger, READ_BACK_TIMEOUT_S)) is None and now_ns() < deadline_ns:
        time.sleep(POLL_INTERVAL_S)
    return lost_ids


def read_lost_rows(lab: Lab, ledger: list[measures.AcknowledgedRow], timeout_s: float) -> list[int] | None:
    """Return the IDs of the acknowledged rows that the primary lacks, or None if no single primary responds."""
    primary = lab.primary()
    rows = lab.engine.read_row_ids(primary, timeout_s) if primary is not None else None
    return None if rows is None else measures.lost_rows(ledger, rows)


def _samples_in(lab: Lab, name: str) -> Samples:
    return measures.read_sample_files(host.directory / name for host in lab.members())


def build_timeline(lab: Lab, samples: Samples, start_ns: int) -> list[dict[str, Any]]:
    """Return all recorded events from `start_ns` on, sorted by time."""
    entries = [*lab.timeline, *lab.observer.timeline, *lab.client.notes(), *lab.endpoints.timeline()]
    entries += [TimelineEntry(event.at_ns, f"notification from {event.node}: {event.text}") for event in lab.notifications()]
    others = {f"{member} ({group.name})": spans for group in lab.other_groups for member, spans in group.samples().spans.items()}
    for member, spans in {**samples.spans, **others}.items():
        for span in spans:
            entries.append(TimelineEntry(span.first_answered_ns, f"{member} takes writes"))
            entries.append(TimelineEntry(span.last_answered_ns, f"{member} took its last write"))
    return [{"at_s": round((event.at_ns - start_ns) / 1e9, 3), "what": event.text} for event in entries_since(entries, start_ns)]


def check_expectations(scenario: Scenario, outcome: Outcome) -> list[str]:
    """Return a message for each expectation that the outcome violates."""
    expect = scenario.expect
    over_coordinator_s = round(outcome.outage_s - outcome.coordinator_outage_s, 3)
    others = outcome.other_groups.items()
    upper_limits = (
        ("outage_s", outcome.outage_s, expect.outage_s_max),
        ("outage_s over the coordinator's own", over_coordinator_s, expect.outage_over_coordinator_s_max),
        ("acknowledged_lost", outcome.acknowledged_lost, expect.acknowledged_lost_max),
        ("writable_overlap_s", outcome.writable_overlap_s, expect.writable_overlap_s_max),
        *((f"writable_overlap_s of {name}", other.writable_overlap_s, expect.writable_overlap_s_max) for name, other in others),
        ("writable_locally_s", outcome.writable_locally_s, expect.writable_locally_s_max),
        ("vip_overlap_s", outcome.vip_overlap_s, expect.vip_overlap_s_max),
        ("leader_changes", outcome.leader_changes, expect.leader_changes_max),
        ("blind_s", outcome.blind_s, max(BLIND_S_MAX, BLIND_SHARE * outcome.watched_s)),
    )
    failed = []
    for figure, value, limit in upper_limits:
        if limit is not None and value is None:
            failed.append(f"{figure}: cannot be told, there is no one primary at the end; at most {limit:g} expected")
        elif limit is not None and value is not None and value > limit:
            failed.append(f"{figure}: {value:g}, at most {limit:g} expected")
    failed += _check_required_events(expect, outcome)
    failed += check_downtimes(scenario.downtime_differs, outcome.downtimes)
    failed += outcome.message_faults
    for phase, limits in expect.phases.items():
        recovery_s = outcome.recoveries_s.get(phase)
        if limits.recovery_s_max is not None and (recovery_s is None or recovery_s > limits.recovery_s_max):
            failed.append(f"recovery_s of {phase}: {recovery_s}, at most {limits.recovery_s_max:g} expected")
    for name, group in ((GROUP, outcome), *others):
        failed += (f"{name}: {sentence}" for sentence in _check_group(expect, group))
    if expect.drill_off_s_max is not None:
        failed += _check_drills(expect.drill_off_s_max, outcome)
    if outcome.acknowledged == 0:
        failed.append("acknowledged: 0, the writer never succeeded")
    return failed


def _check_group(expect: Expect, group: Outcome | GroupOutcome) -> Iterator[str]:
    """Check the expectations that apply to every group. A figure that could not be measured fails its limit."""
    figures = [("overlap_after_heal_s", group.overlap_after_heal_s, expect.overlap_after_heal_s_max)]
    for phase, limits in expect.phases.items():
        figures.append((f"outage_s of {phase}", group.outages_s.get(phase), limits.outage_s_max))
        figures.append((f"acknowledged_lost of {phase}", (group.lost_by_phase or {}).get(phase), limits.acknowledged_lost_max))
    for figure, value, limit in figures:
        if limit is not None and (value is None or value > limit):
            yield f"{figure}: {value}, at most {limit:g} expected"
    if group.writable_overlap_s < (expect.writable_overlap_s_min or 0):
        yield f"writable_overlap_s: {group.writable_overlap_s:g}, at least {expect.writable_overlap_s_min:g} expected"


def _check_drills(tolerance_s: float, outcome: Outcome) -> Iterator[str]:
    for phase, outage_s in outcome.outages_s.items():
        rto_s = outcome.drill_rtos_s.get(phase)
        if rto_s is None or abs(rto_s - outage_s) > tolerance_s:
            yield f"drill_rtos_s of {phase}: {rto_s}, and the client was without writes for {outage_s:g} s"


def _check_required_events(expect: Expect, outcome: Outcome) -> Iterator[str]:
    """Yield a message for each expected event that was missing or late, and for each count that differs from its expectation."""
    for figure in ("fenced_after_s", "new_primary_after_s", "vip_lag_s", "dns_lag_s", "notified_after_s"):
        value = getattr(outcome, figure)
        limit = getattr(expect, f"{figure}_max")
        if limit is not None and (value is None or value > limit):
            yield f"{figure}: {value}, at most {limit:g} expected"
    for figure, minimum in (("outage_s", expect.outage_s_min), ("crashes", expect.crashes_min)):
        if minimum is not None and getattr(outcome, figure) < minimum:
            yield f"{figure}: {getattr(outcome, figure):g}, at least {minimum:g} expected"
    told_s = outcome.told_outage_s
    if expect.told_off_s_max is not None and (told_s is None or abs(told_s - outcome.outage_s) > expect.told_off_s_max):
        yield f"told_outage_s: {told_s}, and the client was without writes for {outcome.outage_s:g} s"
    if expect.critical_alerts is not None and set(expect.critical_alerts) != set(outcome.alerts):
        yield f"alerts: {outcome.alerts}, {list(expect.critical_alerts)} expected"
    for figure in ("leader_changes", "all_streaming", "coordinator_elections", "failsafe_periods", "pages"):
        value = getattr(outcome, figure)
        expected = getattr(expect, figure)
        if expected is not None and value != expected:
            yield f"{figure}: {value}, {expected} expected"


__all__ = ["LabFailed", "Outcome", "check_expectations", "run"]

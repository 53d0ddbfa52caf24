"""Compares the client's outages with those that the agents have recorded and notified."""

import json
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from agent.toolkit.units import parse_duration_s
from tests.lab.group_file import API_PORT
from tests.lab.lab import Lab
from tests.lab.measurement import messages
from tests.lab.measurement.downtime import Comparison, Period, client_gaps, compare, with_smart_shutdowns
from tests.lab.measurement.measures import AcknowledgedRow
from tests.lab.measurement.planned_work import disturbances
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.scenario import GROUP, DowntimeDiffers

REQUEST_TIMEOUT_S = 10.0
SHORTEST_STALL_IN_HISTORY_S = 1.0

Downtimes = dict[str, list[Comparison] | None]
"""The outages for `history` and for `uptime`, or None if no agent answers."""


def read_downtimes(lab: Lab, start_ns: int, end_ns: int) -> Downtimes:
    """Compare the outages while the client was writing. One that has not ended is only in `uptime`."""
    ledger = _ledger_until(lab, end_ns)
    late = lab.client.samples().late
    plan = lab.client.plan
    retry_s = plan.timeout_s + len(plan.targets) * plan.every_s
    sources = (
        ("history", _history(lab), ledger, SHORTEST_STALL_IN_HISTORY_S),
        ("uptime", _uptime(lab), [*ledger, AcknowledgedRow(0, end_ns, end_ns)], 0.0),
    )
    offset_s = time.time() - now_ns() / 1e9
    signals_s = [at_ns / 1e9 for host in lab.members() for at_ns in host.smart_shutdowns_ns]
    downtimes: Downtimes = {}
    for name, outages, rows, omitted_below_s in sources:
        periods = [(from_s - offset_s, min(until_s - offset_s, rows[-1].at_ns / 1e9)) for from_s, until_s in outages or ()]
        watched = [(from_s, until_s) for from_s, until_s in periods if until_s > max(from_s, start_ns / 1e9)]
        gaps = (gap for gap in client_gaps(rows, late, retry_s) if gap.end_s > start_ns / 1e9)
        found = compare(with_smart_shutdowns(gaps, signals_s), watched, lab.renew_s, omitted_below_s)
        downtimes[name] = None if outages is None else [replace(each, start_s=round(each.start_s - start_ns / 1e9, 3)) for each in found]
    return downtimes


def check_downtimes(reasons: DowntimeDiffers, downtimes: Downtimes) -> Iterator[str]:
    """Yield a message for each difference that the scenario does not explain."""
    for name, comparisons in downtimes.items():
        if comparisons is None and not reasons.shorter:
            yield f"downtime: no agent reports its {name}"
        for each in comparisons or ():
            if not each.agrees and not (reasons.longer if each.reported_s > each.client_s else reasons.shorter):
                yield f"downtime at {each.start_s:g} s: {name} reports {each.reported_s:g} s, and the client had {each.client_s:g} s"


def check_messages(lab: Lab, start_ns: int, end_ns: int, lost_rows: int | None) -> Iterator[str]:
    """Yield each fault of the notifications so far. An outage that the agents cannot measure is excused here too."""
    plan = lab.client.plan
    rows = [*_ledger_until(lab, end_ns), AcknowledgedRow(0, end_ns, end_ns)]
    found = client_gaps(rows, lab.client.samples().late, plan.timeout_s + len(plan.targets) * plan.every_s)
    gaps = with_smart_shutdowns(found, [at_ns / 1e9 for host in lab.members() for at_ns in host.smart_shutdowns_ns])
    every = [
        messages.Heard(notification.at_ns / 1e9, *notice.split(), sentence)
        for notification in lab.notifications()
        for notice, subject, sentence in zip(notification.notices, notification.subjects, notification.sentences, strict=False)
        if subject == GROUP
    ]
    heard = [notice for notice in every if notice.at_s > start_ns / 1e9]
    reasons = lab.scenario.downtime_differs
    if not reasons.shorter:
        yield from messages.unreported_outages(gaps, heard, [entry.at_ns / 1e9 for entry in lab.timeline], end_ns / 1e9)
    if not reasons.longer:
        delays = (delay for step in lab.scenario.steps if (delay := (step.set or {}).get("notifications.pager.after")))
        excused = messages.end_of_slow_bootstrap(every, rows[0].at_ns / 1e9)
        after_s = min((messages.AFTER_S, *map(parse_duration_s, delays)))
        yield from messages.false_outages(gaps, [notice for notice in heard if notice not in excused], after_s)
    yield from messages.unreported_loss(lost_rows, heard)
    if lab.scenario.is_planned_work:
        yield from disturbances(lab.notifications())


def _ledger_until(lab: Lab, end_ns: int) -> list[AcknowledgedRow]:
    return [row for row in lab.client.ledger() if row.at_ns < end_ns]


def _history(lab: Lab) -> list[Period] | None:
    entries = _ask(lab, f"history/{GROUP}")
    if entries is None:
        return None
    return [(entry["ended_wall_s"] - entry["duration_s"], entry["ended_wall_s"]) for entry in entries if entry["reason"] != "formed"]


def _uptime(lab: Lab) -> list[Period] | None:
    report = _ask(lab, f"uptime?period=1d&name={GROUP}&outages=1000")
    if report is None:
        return None
    return [(row["start_wall_s"], row["start_wall_s"] + row["down_s"] + row.get("maintenance_s", 0)) for row in report["outages"]]


def _ask(lab: Lab, path: str) -> Any:
    """Return the first answer of an agent, beginning with the leader's, or None."""
    token = (lab.directory / "secrets" / "operator").read_text(encoding="ascii").strip()
    leader = lab.leader()
    for host in sorted((host for host in lab.hosts.values() if host.is_up), key=lambda host: host.name != leader):
        status, text = lab.observer.request(f"http://{host.address}:{API_PORT}/api/v1/{path}", timeout_s=REQUEST_TIMEOUT_S, bearer=token)
        if status == 200:
            return json.loads(text)
    return None

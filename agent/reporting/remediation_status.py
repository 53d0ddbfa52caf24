"""Builds the status of remediation runs for the web UI and the command line. No I/O is done."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import replace

from agent.coordination.remediation_runs import IndexedRun, StoredPause, StoredRun
from agent.policies.remediation import Verdict
from agent.reporting.status import EarlierRun, RemediationsStatus, RemediationStatus

END_STATES: Mapping[Verdict, str] = {
    Verdict.HELPED: "helped",
    Verdict.OVER: "not needed",
    Verdict.GIVE_UP: "gave up",
    Verdict.DRY_RUN: "dry run",
}
REMOVED = "the remediation is no longer configured"


def remediations_status(
    runs: Mapping[tuple[str, str], IndexedRun], pause: StoredPause | None, configured: Container[str]
) -> RemediationsStatus:
    """Return the unfinished runs, and who has paused remediations, if anyone has."""
    paused = "" if pause is None else f"{pause.who}: {pause.why or 'no reason given'}"
    unfinished = {key: stored for key, stored in runs.items() if stored.run.end is None and key[0] in configured}
    return RemediationsStatus(paused, remediation_statuses(unfinished, configured))


def remediation_statuses(runs: Mapping[tuple[str, str], IndexedRun], configured: Container[str]) -> tuple[RemediationStatus, ...]:
    """Return the status of each run: the open ones first, and within each category the newest first."""
    statuses = (_status(*key, stored.run if key[0] in configured else _without_remediation(stored.run)) for key, stored in runs.items())
    return tuple(
        sorted(statuses, key=lambda status: (status.state in END_STATES.values(), -status.arrived_wall_s, status.remediation, status.node))
    )


def _without_remediation(run: StoredRun) -> StoredRun:
    """An agent that was restarted without the remediation has not ended its run."""
    return run if run.end is not None else replace(run, end=Verdict.OVER, sentence=REMOVED)


def _status(name: str, node: str, run: StoredRun) -> RemediationStatus:
    if run.end is not None:
        state = END_STATES.get(run.end, run.end.value)
    elif run.taken_by:
        state = f"acting on {run.taken_by}"
    else:
        state = "asks" if run.is_asking else "open"
    sentence = "; ".join(filter(None, (run.sentence, run.waiting_for))) if run.end is None else run.account
    earlier = tuple(EarlierRun(each.identity, each.arrived_wall_s, each.sentence) for each in run.earlier)
    progress = (run.arrived_wall_s, run.next_step, run.approved_by)
    return RemediationStatus(run.identity, name, node, run.alert, state, sentence, *progress, run.is_unconfirmed, len(run.errors), earlier)

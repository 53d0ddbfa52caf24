"""Builds the status of remediation runs for the web UI and the command line. No I/O is done."""

from __future__ import annotations

from collections.abc import Mapping

from agent.coordination.remediation_runs import IndexedRun, StoredPause, StoredRun
from agent.policies.remediation import Verdict
from agent.reporting.status import RemediationsStatus, RemediationStatus

END_STATES: Mapping[Verdict, str] = {
    Verdict.HELPED: "helped",
    Verdict.OVER: "not needed",
    Verdict.GIVE_UP: "gave up",
    Verdict.DRY_RUN: "dry run",
}


def remediations_status(runs: Mapping[tuple[str, str], IndexedRun], pause: StoredPause | None) -> RemediationsStatus:
    """Return the unfinished runs, and who has paused remediations, if anyone has."""
    paused = "" if pause is None else f"{pause.who}: {pause.why or 'no reason given'}"
    return RemediationsStatus(paused, remediation_statuses({key: stored for key, stored in runs.items() if stored.run.end is None}))


def remediation_statuses(runs: Mapping[tuple[str, str], IndexedRun]) -> tuple[RemediationStatus, ...]:
    """Return the status of each run: the open ones first, and within each category the newest first."""
    statuses = (_status(*key, stored.run) for key, stored in runs.items())
    return tuple(
        sorted(statuses, key=lambda status: (status.state in END_STATES.values(), -status.arrived_wall_s, status.remediation, status.node))
    )


def _status(name: str, node: str, run: StoredRun) -> RemediationStatus:
    if run.end is not None:
        state = END_STATES.get(run.end, run.end.value)
    elif run.taken_by:
        state = f"acting on {run.taken_by}"
    else:
        state = "asks" if run.is_asking else "open"
    sentence = "; ".join(filter(None, (run.sentence, run.waiting_for)))
    progress = (run.arrived_wall_s, run.next_step, run.approved_by)
    return RemediationStatus(run.identity, name, node, run.alert, state, sentence, *progress, is_unconfirmed=run.is_unconfirmed)

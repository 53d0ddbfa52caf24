"""Builds the status of remediation runs for the web UI and the command line. No I/O is done."""

from __future__ import annotations

from collections.abc import Mapping

from agent.coordination.remediation_runs import KeptRun, StoredPause, StoredRun
from agent.policies.remediation import Verdict
from agent.reporting.status import RemediationsStatus, RemediationStatus

ENDS: Mapping[Verdict, str] = {Verdict.HELPED: "helped", Verdict.OVER: "not needed", Verdict.GIVE_UP: "gave up", Verdict.TELL: "dry run"}


def remediations_status(runs: Mapping[tuple[str, str], KeptRun], pause: StoredPause | None) -> RemediationsStatus:
    """Return the unfinished runs, and who has paused remediations, if anyone has."""
    paused = "" if pause is None else f"{pause.who}: {pause.why or 'no reason given'}"
    return RemediationsStatus(paused, remediation_statuses({where: kept for where, kept in runs.items() if kept.run.end is None}))


def remediation_statuses(runs: Mapping[tuple[str, str], KeptRun]) -> tuple[RemediationStatus, ...]:
    """Return the status of each run: the open ones first, and within each category the newest first."""
    told = (_status(*where, kept.run) for where, kept in runs.items())
    return tuple(sorted(told, key=lambda each: (each.state in ENDS.values(), -each.arrived_wall_s, each.remediation, each.node)))


def _status(name: str, node: str, run: StoredRun) -> RemediationStatus:
    if run.end is not None:
        state = ENDS.get(run.end, run.end.value)
    elif run.taken_by:
        state = f"acting on {run.taken_by}"
    else:
        state = "asks" if run.is_asking else "open"
    return RemediationStatus(run.identity, name, node, run.alert, state, run.sentence, run.arrived_wall_s, run.next_step, run.approved_by)

"""Builds the status of remediation runs for the web UI and the command line. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.coordination.remediation_runs import KeptRun, StoredPause, StoredRun
from agent.policies.remediation import Verdict
from agent.reporting.status import RemediationsStatus, RemediationStatus

ENDS: Mapping[Verdict, str] = {Verdict.HELPED: "helped", Verdict.OVER: "not needed", Verdict.GIVE_UP: "gave up", Verdict.TELL: "dry run"}


def remediations_status(runs: Mapping[tuple[str, str], KeptRun], pause: StoredPause | None) -> RemediationsStatus:
    """What is under way, and whether somebody holds it up."""
    paused = "" if pause is None else f"{pause.who}: {pause.why or 'no reason given'}"
    return RemediationsStatus(paused, remediation_statuses({where: kept for where, kept in runs.items() if kept.run.end is None}))


def remediation_statuses(runs: Mapping[tuple[str, str], KeptRun]) -> tuple[RemediationStatus, ...]:
    """The open ones first, then the newest."""
    told = (_status(*where, kept.run) for where, kept in runs.items())
    return tuple(sorted(told, key=lambda each: (each.state in ENDS.values(), -each.arrived_wall_s, each.remediation, each.node)))


def _status(name: str, node: str, run: StoredRun) -> RemediationStatus:
    if run.end is not None:
        state = ENDS.get(run.end, run.end.value)
    else:
        state = f"acting on {run.taken_by}" if run.taken_by else "asks" if run.is_asking else "open"
    return RemediationStatus(run.identity, name, node, run.alert, state, run.sentence, run.arrived_wall_s, run.next_step, run.approved_by)

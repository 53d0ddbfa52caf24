"""The view of the remediation runs: those in progress, those that wait for approval, and those that have ended recently."""

from __future__ import annotations

from collections.abc import Sequence

from agent.reporting.remediation_status import END_STATES
from agent.reporting.seen import run_state
from agent.reporting.status import Level, RemediationsStatus, RemediationStatus, Step
from agent.web.views.parts import View, ago

RECENT_S = 86400.0
LEVELS = {"fixed": Level.GOOD, "not needed": Level.GOOD, "ended": Level.UNKNOWN, "gave up": Level.BAD}
"""By the label of a run. Any other is a warning."""


def remediations_view(runs: Sequence[RemediationStatus], wall_s: float) -> View:
    ended = [_run(run, wall_s) for run in runs if run.state in END_STATES.values() and wall_s - run.arrived_wall_s < RECENT_S]
    return {
        "open": [_run(run, wall_s) for run in runs if run.state not in END_STATES.values()],
        "ended": ended,
        "ended_title": f"{len(ended)} finished in the last 24 hours",
        "approvals": [_approval(run) for run in runs if run.state == "asks"],
    }


def pause_step(status: RemediationsStatus | None) -> Step | None:
    if status is None or not status.paused:
        return None
    return Step(f"Remediations were paused by {status.paused}. To resume", "quorate remediation resume")


def _run(run: RemediationStatus, wall_s: float) -> View:
    return {
        "name": f"{run.remediation} on {run.node}",
        "label": run.label,
        "level": LEVELS.get(run.label, Level.FAIR),
        "notes": [
            [f"{run.alert}, ", ago(run.arrived_wall_s, wall_s)],
            *([text] for text in (run.sentence, run.approved_by and f"approved by {run.approved_by}") if text),
            *(["earlier run, ", ago(earlier.arrived_wall_s, wall_s), f": {earlier.sentence}"] for earlier in run.earlier),
        ],
    }


def _approval(run: RemediationStatus) -> View:
    name = f"{run.remediation} on {run.node}"
    step = Step(f"Approval needed for {name} (alert {run.alert})", f"quorate remediation approve {run.identity}")
    return {"identity": run.identity, "name": name, "question": f"{run.alert}: {run.sentence}", "step": step, "seen": run_state(run)}

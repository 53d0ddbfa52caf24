"""Where a restore drill may run, and whether it has met its objectives, for any engine. It does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Annotated

from pydantic import Field

from agent.configuration.model import Group
from agent.configuration.section import Section
from agent.configuration.sections.drills import RestoreDrill
from agent.decision.view import ServiceState
from agent.jobs.contract import JobRefused
from agent.reporting.group_status import has_primary
from agent.reporting.job_status import JobsStatus
from agent.reporting.status import GateStatus, GroupStatus


class Parameters(Section):
    """The options of `quorate drill GROUP restore`."""

    repo: Annotated[int, Field(ge=1, le=256)] | None = None


def settings_of(group: Group) -> RestoreDrill:
    return RestoreDrill() if group.drills is None else group.drills.restore


def directory_text(settings: RestoreDrill) -> str | None:
    return None if settings.dir is None else str(settings.dir)


def last_tested(jobs: JobsStatus, group: str) -> int:
    """Return the number of the repository that the last restore drill tested, or 0 if there is none.

    Scheduled drills use it to test the repositories in rotation.
    """
    last = next((entry.last for entry in jobs.kinds if (entry.subject, entry.kind) == (group, "restore-drill")), None)
    tested = None if last is None else last.results.get("repo")
    return tested if isinstance(tested, int) else 0


def choose_node(
    group: str, status: GroupStatus | None, members: Collection[str], gates: Sequence[GateStatus], gate: str | None, is_scheduled: bool
) -> str:
    """Return the node for the drill: a standby, unless the group has only one member. Raise JobRefused if the drill cannot run."""
    if status is None or not has_primary(status):
        raise JobRefused(f"{group} has no primary. See: quorate status {group}")
    if is_scheduled and status.paused:
        raise JobRefused(f"{group} is paused")
    if gate is not None and not any(gate_status.name == gate and gate_status.is_open for gate_status in gates):
        raise JobRefused(f"gate {gate} is not open. See: quorate gate {gate}")
    if len(members) == 1:
        return next(iter(members))
    standby = choose_standby(status)
    if standby is None:
        raise JobRefused(f"{group} has no healthy standby, and the drill would slow down the primary. See: quorate status {group}")
    return standby


def choose_standby(status: GroupStatus) -> str | None:
    """Return a healthy streaming standby, preferably not a synchronous one, or None if there is none."""
    standbys = [member.name for member in status.members if member.state is ServiceState.STANDBY and member.receiving and member.healthy]
    return min(standbys, key=lambda name: (name in (status.sync_set or ()), name), default=None)


def verdict(rto_s: float, rto_objective_s: float, rpo_s: float, rpo_objective_s: float) -> tuple[str, tuple[str, ...]]:
    """Return a description of the missed objectives (empty if all were met), and the lines of the report."""
    rows = (("restore time", "RTO", rto_s, rto_objective_s), ("backup delay", "RPO", rpo_s, rpo_objective_s))
    missed = [
        f"the {abbreviation} of {value:.2f} s exceeds its objective of {objective:g} s"
        for _, abbreviation, value, objective in rows
        if value > objective
    ]
    lines = (
        f"{name:<16}{f'{value:.2f} s':>8}   objective {f'{objective:g} s':<7} "
        f"{'met' if value <= objective else 'MISSED':<7}({abbreviation})"
        for name, abbreviation, value, objective in rows
    )
    return " and ".join(missed), (*lines, "not included: the time to decide, and to set up new hosts")

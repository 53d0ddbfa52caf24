"""Whether a group that spans sites is prepared for the loss of one."""

from __future__ import annotations

from collections.abc import Iterator

from actions.base import ActionError
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
lazy from agent.engines.backup_sites import repository_sites


@precondition(
    Scope.MEMBER,
    Severity.INFO,
    consequence="the backups would be lost with that site",
    remedy="Add a repository elsewhere (docs/regions.md#backups)",
    applies=lambda context: context.group.sites and context.group.backups,
    runs_while=lambda context: context.is_leader,
    needs_agent=True,
    every_s=60.0,
    confirm_s=0.0,
)
def backup_location(context: Context) -> Iterator[Observation]:
    """A group with `sites` has a backup repository that is not on a node of the active site."""
    site = context.configuration.nodes[context.node].site
    try:
        sites = repository_sites(context.configuration, context.group_name, context.node)
    except (ActionError, OSError) as error:
        yield unknown("", f"{context.node} cannot read where the repositories are ({error})")
        return
    if {*sites.values()} == {site}:
        numbers = " and ".join(map(str, sites))
        yield failed("", f"backup {'repository' if len(sites) == 1 else 'repositories'} {numbers}: stored in the active site {site}")


@precondition(
    Scope.FILE,
    Severity.INFO,
    consequence="nothing regularly tests that another site could take over",
    remedy="Set `drills.rehearsal.schedule` (docs/drills.md#the-rehearsal)",
    in_doctor=Severity.INFO,
)
def rehearsal_scheduled(context: Context) -> Iterator[Observation]:
    """A group with `sites` has a scheduled [rehearsal](drills.md#the-rehearsal)."""
    for name, group in context.configuration.groups.items():
        if group.sites is not None and (group.drills is None or group.drills.rehearsal.schedule is None):
            yield failed(name, "no rehearsal is scheduled", group=name)

"""Helpers that the Redis jobs share."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from actions.base import ActionError
from actions.redis.restic import Restic
from actions.redis.stage import Stage
from agent.engines.redis.backups import restic_section
from agent.jobs.contract import JobContext, JobRefused
from agent.jobs.host import Host


def require_backups(host: Host, group: str, repository: int | None) -> int:
    """Return the number of repositories. Raise JobRefused if the group has no backups or `repository` does not exist."""
    try:
        count = len(restic_section(host.configuration, group).repositories)
    except ActionError as error:
        raise JobRefused(str(error)) from None
    if repository is not None and repository > count:
        raise JobRefused(f"unknown repository {repository}; configured: {', '.join(map(str, range(1, count + 1)))}")
    return count


async def job_stage(context: JobContext[Any], restic: Restic, parent: Path) -> Stage:
    """Return the job's staging area in `parent`. Its server is stopped and its directory deleted when the job ends."""
    stage = context.local.get("stage")
    if not isinstance(stage, Stage):
        stage = context.local["stage"] = Stage(restic, await context.scratch_dir(parent))
        context.resources.push_async_callback(stage.stop)
    return stage

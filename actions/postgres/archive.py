"""Query the WAL archive, and detect a restore_command that hangs, which must not delay a failover.

A hung restore_command (for example on an unresponsive file server) blocks the startup process, which then applies no settings and cannot be
promoted. If the command is killed by a signal, Postgres exits too. The server is therefore shut down cleanly, which still works, and
started without the archive.
"""

from __future__ import annotations

import re
from pathlib import Path

from actions.base import ActionError
from actions.instance_process import oldest_age_s, parent_of
from actions.postgres.commands import run_as_owner
from actions.postgres.instance import PostgresInstance
from actions.postgres.offline import read_setting
from actions.postgres.process import process_title, processes_of
from actions.postgres.session import PostgresSession
from agent.toolkit.threads import clean_up, in_thread


class ArchiveHangs(ActionError):
    """The startup process is waiting for a restore_command that does not finish."""


PROBE_PREFIX = "quorate-archive-probe"
NO_ARCHIVE = {"restore_command": ""}
FAILOVER_RESTORE_TIMEOUT_S = 1.0
"""How long a failover waits for one restore_command. A nearby archive responds within tenths of a second."""
START_RESTORE_TIMEOUT_S = 20.0
"""How long a start waits for one restore_command. A remote archive that is idle can take seconds to respond."""
MAX_TIMELINES = 64
"""The maximum number of history files that one search requests from the archive."""
_STARTUP_TITLE = re.compile(r"postgres: (?:.*: )?startup\b")


def startup_title(data_dir: Path) -> str:
    """Return the title of the startup process, which names the WAL segment that it is replaying, or "" if there is none."""
    return next((title for title in map(process_title, processes_of(data_dir)) if _STARTUP_TITLE.match(title)), "")


def restore_command_age_s(data_dir: Path) -> float:
    """Return how long the startup process has been waiting for its current restore_command, or 0 if none is running."""
    pids = processes_of(data_dir)
    startup_pids = {pid for pid in pids if _STARTUP_TITLE.match(process_title(pid))}
    return oldest_age_s(pid for pid in pids if parent_of(pid) in startup_pids) or 0.0


async def configured_restore_command(instance: PostgresInstance, session: PostgresSession) -> str:
    """Return the configured restore_command, even if the server was started without the archive. Raises ActionError."""
    setting, source = (await session.rows("SELECT setting, source FROM pg_settings WHERE name = 'restore_command'"))[0]
    return await read_setting(instance, "restore_command") if source == "command line" else str(setting)


async def latest_timeline(instance: PostgresInstance, command: str, timeline: int) -> int:
    """Return the timeline that Postgres would choose as `latest` for a server on `timeline`. Raises ActionTimeout and ActionError."""
    for latest in range(timeline, timeline + MAX_TIMELINES):
        if await archived_size(instance, command, f"{latest + 1:08X}.history") is None:
            break
    return latest


async def archived_size(instance: PostgresInstance, command: str, name: str) -> int | None:
    """Fetch a file with restore_command, discard it and return its size, or None if it is not archived. Raises ActionError."""
    probe_path = instance.data_dir / f"{PROBE_PREFIX}-{name}"
    values = {"f": name, "p": str(probe_path), "r": f"{0:024X}", "%": "%"}
    try:
        result = await run_as_owner(
            instance, ("/bin/sh", "-c", re.sub(r"%([fpr%])", lambda match: values[match[1]], command)), START_RESTORE_TIMEOUT_S
        )
        return await in_thread(lambda: probe_path.stat().st_size if result.code == 0 and probe_path.exists() else None)
    finally:
        await clean_up(probe_path.unlink)

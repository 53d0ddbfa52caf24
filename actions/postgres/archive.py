"""Query the WAL archive, and detect a restore_command that hangs, which must not delay a failover.

A hung restore_command (for example on an unresponsive file server) blocks the startup process, which then applies no settings and cannot be
promoted. If the command is killed by a signal, Postgres exits too. The server is therefore shut down cleanly, which still works, and
started without the archive.
"""

from __future__ import annotations

import re
from pathlib import Path

from actions.base import ActionError
from actions.instance_process import oldest_s, parent_of
from actions.postgres.commands import run_words
from actions.postgres.instance import PostgresInstance
from actions.postgres.offline import read_setting
from actions.postgres.process import processes_of, title_of
from actions.postgres.session import PostgresSession


class ArchiveHangs(ActionError):
    """The startup process is waiting for a restore_command that does not finish."""


PROBE = "quorate-archive-probe"
NO_ARCHIVE = {"restore_command": ""}
HELD_UP_S = 1.0
"""How long a failover waits for one restore_command. A nearby archive responds within tenths of a second."""
HANGS_S = 20.0
"""How long a start waits for one restore_command. A remote archive that is idle can take seconds to respond."""
MAX_TIMELINES = 64
"""The maximum number of history files that one search requests from the archive."""
_STARTUP = re.compile(r"postgres: (?:.*: )?startup\b")


def restoring_s(data_dir: Path) -> float:
    """Return how long the startup process has been waiting for its current restore_command, or 0 if none is running."""
    members = processes_of(data_dir)
    waiting = {pid for pid in members if _STARTUP.match(title_of(pid))}
    return oldest_s(pid for pid in members if parent_of(pid) in waiting) or 0.0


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
    place = instance.data_dir / f"{PROBE}-{name}"
    values = {"f": name, "p": str(place), "r": f"{0:024X}", "%": "%"}
    try:
        done = await run_words(instance, ("/bin/sh", "-c", re.sub(r"%([fpr%])", lambda match: values[match[1]], command)), HANGS_S)
        return place.stat().st_size if done.code == 0 and place.exists() else None
    finally:
        place.unlink(missing_ok=True)

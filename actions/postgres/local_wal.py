"""How far the WAL in pg_wal goes, according to pg_waldump. It works whether or not the server runs or accepts connections."""

from __future__ import annotations

from actions.postgres.commands import ProgramResult, run
from actions.postgres.files import newest_timeline, read_history
from actions.postgres.instance import PostgresInstance
from agent.toolkit.text import format_lsn
from agent.toolkit.threads import in_thread

WALDUMP_TIMEOUT_S = 10.0
WINDOW_BYTES = 16 << 20
"""How much WAL before a position is read to show that it is reached."""
END_OF_WAL = ("could not find a valid record", "could not find file", "error in WAL record")


async def run_waldump(instance: PostgresInstance, timeline: int, start_lsn: int, *options: str) -> ProgramResult:
    """Run pg_waldump on `timeline` from `start_lsn`. Raises ActionError."""
    location_options = ("-p", str(instance.data_dir / "pg_wal"), "-t", str(timeline), "-s", format_lsn(start_lsn))
    return await run(instance, "pg_waldump", *location_options, *options, timeout_s=WALDUMP_TIMEOUT_S)


async def reaches(instance: PostgresInstance, timeline: int, redo_lsn: int, lsn: int) -> bool:
    """Return whether there is valid WAL up to `lsn`. `redo_lsn` is where recovery begins. Raises ActionError."""
    history = await in_thread(read_history, instance.data_dir, timeline)
    start_lsn = max(redo_lsn, lsn - WINDOW_BYTES, *(switch_lsn for _, switch_lsn in history))
    return start_lsn >= lsn or (await run_waldump(instance, timeline, start_lsn, "-e", format_lsn(lsn), "--quiet")).code == 0


async def ends_at(instance: PostgresInstance, lsn: int) -> bool:
    """Return whether no complete record follows `lsn`. Raises ActionError."""
    timeline = await in_thread(newest_timeline, instance.data_dir)
    history = await in_thread(read_history, instance.data_dir, timeline)
    if history and lsn < history[-1][1]:
        return False
    result = await run_waldump(instance, timeline, lsn, "-n", "1")
    return result.code != 0 and any(message in result.output for message in END_OF_WAL)

"""Keeps WAL flowing to the other repositories while one of them is down or frozen.

Postgres retries a file until every repository has it. pgBackRest 2.59 sends no later file meanwhile, and every version waits for a frozen
repository. So while the archiver fails, the primary's agent sends the waiting files to each repository separately. It never marks a file
as archived: that remains the archiver's decision.

Two senders of one file would write to the same temporary file in a repository. The asynchronous archiver works only under pgBackRest's
archive lock, so a file is sent only while that lock is held here. A run of the archiver that holds it is killed, which loses nothing. The
lock is released after each file, because stanza-create and stanza-upgrade need it too.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import re
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import structlog

from actions.base import ActionError
from actions.ownership import create_file
from actions.postgres import files
from actions.postgres.archive_gaps import wake_archiver
from actions.postgres.pgbackrest import PROGRAM, Stanza
from actions.postgres.pgbackrest_config import Config
from actions.postgres.process import find_leftovers, signal_server_process
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded
from agent.watchdog.process import runs_as_owner

log = structlog.get_logger()

POLL_S = 0.5
RETRY_S = 15.0
"""The delay between two attempts on a failing repository."""
LOCK_TIMEOUT_S = 10.0
LOCK_POLL_S = 0.02
HANDOVER_S = 60.0
"""How long the archiver is left alone once it should be able to continue."""
DEFAULT_LOCK_PATH = "/tmp/pgbackrest"  # noqa: S108 - pgBackRest's default


def bypasses_lock(archive_command: str) -> bool:
    """Return whether the command overrides the configuration file, so that the archiver does not take the expected lock."""
    return re.search(r"--(no-archive-async|archive-async=n|lock-path)\b", archive_command) is not None


async def relay(stanza: Stanza, failed_file: str) -> None:
    """Send the primary's waiting WAL files to each repository separately, while the archiver is stuck on `failed_file`.

    Raises ActionError.
    """
    config = await stanza.read_config()
    data_dir = stanza.instance.data_dir
    options = config.options("archive-push")
    numbers = config.repository_numbers("archive-push")
    if len(numbers) < 2 or options.get("archive-async") != "y":
        return
    stored: dict[int, set[str]] = {number: set() for number in numbers}
    limit_bytes = parse_size(options.get("archive-push-queue-max", ""))
    async with asyncio.TaskGroup() as tasks:
        senders = [tasks.create_task(_keep_sending(stanza, config, number, stored[number])) for number in numbers]
        async for _ in Polling(None, POLL_S):
            is_stuck = await in_thread(_is_stuck, data_dir, failed_file, limit_bytes)
            if not is_stuck or all(failed_file in names for names in stored.values()):
                break
        for sender in senders:
            sender.cancel()
    await in_thread(_restart_archiving, data_dir, failed_file)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(HANDOVER_S):
            await Polling(None, POLL_S).until(lambda: in_thread(lambda: not _is_stuck(data_dir, failed_file)))


def parse_size(text: str) -> int | None:
    """Parse a size in pgBackRest's notation. Return None if it is invalid."""
    match = re.fullmatch(r"(\d+)(?:([kmgtp])i?)?b?", text.lower())
    return None if match is None else int(match[1]) << 10 * " kmgtp".index(match[2] or " ")


def _is_stuck(data_dir: Path, failed_file: str, limit_bytes: int | None = None) -> bool:
    """Return whether the archiver is still stuck on `failed_file`.

    It does not count as stuck once the waiting WAL exceeds `limit_bytes` (archive-push-queue-max). pgBackRest then discards WAL to keep the
    disk from filling up, and that must not be prevented.
    """
    waiting = files.waiting_for_archive(data_dir)
    with contextlib.suppress(OSError):
        if limit_bytes is not None and (data_dir / "pg_wal" / failed_file).stat().st_size * len(waiting) > limit_bytes:
            return False
    return failed_file in waiting


def _restart_archiving(data_dir: Path, failed_file: str) -> None:
    """Terminate the archive_command and wake the archiver, if it is still stuck on `failed_file`.

    The command would otherwise wait until archive-timeout for its asynchronous archive-push process, which has been killed.
    """
    if _is_stuck(data_dir, failed_file):
        for pid in find_leftovers(PROGRAM, "archive-push"):
            signal_server_process(pid, data_dir, signal.SIGTERM)
        wake_archiver(data_dir)


async def _keep_sending(stanza: Stanza, config: Config, number: int, stored: set[str]) -> None:
    """Send the waiting files to one repository in order, and add them to `stored`. An unresponsive repository never gets the lock."""
    last_error = ""
    is_listed = False
    while True:
        try:
            repository = await stanza.info(number)
            if repository.problem:
                raise ActionError(repository.problem)
            if not is_listed:
                with contextlib.suppress(ActionError):  # the listing only saves work
                    stored.update(await stanza.archived(repository))
                is_listed = True
            await _send_waiting(stanza, config, number, stored)
        except (ActionError, OSError) as error:
            if str(error) != last_error:
                last_error = str(error)
                log.warning("archive.relay_failed", group=stanza.instance.group, repository=number, reason=last_error)
        await asyncio.sleep(RETRY_S)


async def _send_waiting(stanza: Stanza, config: Config, number: int, stored: set[str]) -> None:
    """Keep sending the waiting files until one of them fails."""
    wal_dir = stanza.instance.data_dir / "pg_wal"
    while True:
        for name in sorted(await in_thread(files.waiting_for_archive, stanza.instance.data_dir) - stored):
            if await in_thread((wal_dir / name).is_file):
                await send(stanza, config, number, wal_dir / name)
                stored.add(name)
        await asyncio.sleep(POLL_S)


async def send(stanza: Stanza, config: Config, number: int, path: Path) -> None:
    """Archive a WAL file in one repository while Postgres's archiver is unable to.

    Raises ActionError and OSError. The sending process holds the archiver's locks itself, in case it outlives the agent. It also holds a
    lock for this repository, which keeps a restarted agent from sending to the repository until the process exits.
    """
    directory = Path(config.options("archive-push").get("lock-path", DEFAULT_LOCK_PATH))
    suffixes = (
        "",
        *(f"-{repository}" for repository in config.repository_numbers("archive-push")),
    )  # later versions have one for each repository
    locks = [directory / f"{stanza.name}-archive{suffix}.lock" for suffix in suffixes]
    wrapper = [arg for lock in locks for arg in ("flock", "-n", "-s", str(lock))]
    async with _archiver_excluded(stanza, config, locks):
        await stanza.push(path, number, (*wrapper, "flock", "-n", str(directory / f"quorate-{stanza.name}-{number}")))


@contextlib.asynccontextmanager
async def _archiver_excluded(stanza: Stanza, config: Config, locks: list[Path]) -> AsyncIterator[None]:
    """Take the archiver's locks and kill its asynchronous run. The locks are shared, so that no repository waits for another."""
    pg_path = Path(config.options("archive-push").get("pg1-path", stanza.instance.data_dir))
    async for _ in Polling(LOCK_TIMEOUT_S, LOCK_POLL_S):
        async with _try_locks(locks, stanza.instance.data_dir) as is_locked:
            if not await in_thread(_kill_async_archiver, pg_path) and is_locked:
                yield
                return
    raise ActionError(f"another pgBackRest command is using the stanza {stanza.name}")


@contextlib.asynccontextmanager
async def _try_locks(paths: list[Path], data_dir: Path) -> AsyncIterator[bool]:
    """Yield whether all locks were taken. The thread continues after a cancellation, so its locks are released only when it has ended."""
    stack = contextlib.ExitStack()
    locking = in_thread(_lock_all, stack, paths, data_dir)
    try:
        yield await shielded(locking)
    finally:
        if locking.done():
            stack.close()
        else:
            locking.add_done_callback(lambda _: stack.close())


def _lock_all(stack: contextlib.ExitStack, paths: list[Path], data_dir: Path) -> bool:
    return all(_lock(stack, path, data_dir) for path in paths)


def _lock(stack: contextlib.ExitStack, path: Path, data_dir: Path) -> bool:
    file = stack.enter_context(create_file(path, data_dir.stat(), exclusive=False))
    try:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        if not os.path.samestat(os.fstat(file.fileno()), path.stat()):  # pgBackRest deletes the file before it releases the lock
            return False
    except BlockingIOError, FileNotFoundError:
        return False
    file.truncate()  # it names its last holder, whose processes would regard the lock as theirs
    return True


def _kill_async_archiver(pg_path: Path) -> bool:
    """Kill this server's asynchronous archiver, and return whether it was running. It has its own process group with its workers."""
    pids = [pid for pid in find_leftovers(PROGRAM, pg_path / "pg_wal") if runs_as_owner(pid, pg_path)]
    for pid in set(pids).intersection(find_leftovers(PROGRAM, "archive-push:async") if pids else ()):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(os.getpgid(pid), signal.SIGKILL)
    return bool(pids)

"""Run one program to completion, with a deadline and bounded output, in its own session that is killed on timeout.

No shell is used. Processes that a program leaves running when it exits normally are intentional; they are not touched or waited for. All
actions that run programs share this module, and interpret the exit code themselves.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import signal
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import Protocol, TypedDict, Unpack

_KILL_S = 0.5


class Supervisor(Protocol):
    """Is notified before and after the start of every program that a job step runs."""

    async def before_start(self) -> None: ...

    async def after_start(self, pid: int) -> None: ...


SUPERVISOR: ContextVar[Supervisor | None] = ContextVar("supervisor", default=None)


class Credentials(TypedDict, total=False):
    """The user and groups to run as. Empty means those of this process."""

    user: int
    group: int
    extra_groups: list[int]


def credentials_of_user(os_user: str, *, with_groups: bool) -> Credentials:
    """Return the user and group IDs of `os_user`. Raises KeyError if the user does not exist.

    `with_groups` adds the user's supplementary groups.
    """
    account = pwd.getpwnam(os_user)
    groups = os.getgrouplist(os_user, account.pw_gid) if with_groups else []
    return {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": groups}


class Tail:
    """The last `limit_bytes` of a program's output (both streams). The caller may read it even after a cancellation.

    `on_output` is called whenever there is more output.
    """

    def __init__(self, limit_bytes: int, on_output: Callable[[], None] = lambda: None) -> None:
        self.limit_bytes = limit_bytes
        self.on_output = on_output
        self.content = bytearray()

    @property
    def text(self) -> str:
        return self.content.decode("utf-8", "replace").replace("\r", "\n")

    def read_from(self, fd: int) -> bool:
        """Append what the pipe holds now, without blocking. Return False if there was nothing to read."""
        try:
            chunk = os.read(fd, self.limit_bytes)
        except BlockingIOError:
            return False
        if not chunk:
            asyncio.get_running_loop().remove_reader(fd)
            return False
        self.on_output()
        self.content += chunk
        del self.content[: -self.limit_bytes]
        return True


async def run_to_end(
    command: tuple[str, ...],
    environment: Mapping[str, str],
    timeout_s: float,
    output: Tail,
    *,
    umask: int = -1,
    stdin: int = asyncio.subprocess.DEVNULL,
    **credentials: Unpack[Credentials],
) -> int:
    """Run a program and return its exit code, which is negative if a signal killed it.

    Raises OSError if it cannot be started, and TimeoutError if it was killed at the deadline.
    """
    if (supervisor := SUPERVISOR.get()) is not None:
        await supervisor.before_start()
    read_fd, write_fd = os.pipe()
    try:
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=stdin,
            stdout=write_fd,
            stderr=write_fd,
            start_new_session=True,
            cwd="/",
            env=dict(environment),
            umask=umask,
            **credentials,
        )
    except OSError:
        os.close(read_fd)
        raise
    finally:
        os.close(write_fd)
    os.set_blocking(read_fd, False)
    loop = asyncio.get_running_loop()
    loop.add_reader(read_fd, output.read_from, read_fd)
    try:
        async with asyncio.timeout(timeout_s):
            if supervisor is not None:
                await supervisor.after_start(process.pid)
            return await process.wait()
    finally:
        await _kill_group(process)
        loop.remove_reader(read_fd)
        while output.read_from(read_fd):  # drain without blocking: a process that it left running may hold the pipe open
            pass
        os.close(read_fd)


async def _kill_group(process: asyncio.subprocess.Process) -> None:
    """Send SIGKILL to the process group, unless the process has exited.

    The process is a child that has not been reaped, so its pid cannot have been reused.
    """
    if process.returncode is not None:
        return
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
    await asyncio.wait({asyncio.ensure_future(process.wait())}, timeout=_KILL_S)

"""Run a service as a long-running program, or with start and stop commands. No shell is used.

A started program has its own session, working directory and log, so it outlives the agent and is found by its working directory. It gets a
minimal environment without the agent's secrets.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
from pathlib import Path

from actions.base import ActionError, ActionTimeout
from actions.command import kept_environment, run_well
from actions.program import Rights, rights_of_user


def rights_of(os_user: str | None) -> Rights:
    """Return the arguments for running a program as `os_user`, or as this process if None. Raises ActionError for an unknown user."""
    if os_user is None:
        return {}
    try:
        rights = rights_of_user(os_user, with_groups=True)
    except KeyError:
        raise ActionError(f"system user {os_user} does not exist") from None
    return {} if rights["user"] == os.geteuid() else rights


def begin(program: tuple[str, ...], folder: Path, log_file: Path, rights: Rights) -> subprocess.Popen[bytes]:
    """Start a program and leave it running. The caller must reap it. Raises ActionError if it cannot be started."""
    try:
        with log_file.open("ab") as log:
            return subprocess.Popen(
                program,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                cwd=folder,
                env=kept_environment(),
                **rights,
            )
    except OSError as error:
        raise ActionError(f"cannot run {program[0]}: {error.strerror} ({error.filename})") from None


async def tell(command: tuple[str, ...], timeout_s: float, rights: Rights) -> None:
    """Run a start or stop command to completion. Raises ActionError with its last line of output if it fails."""
    await run_well(command[0], command, kept_environment(), timeout_s, **rights)


async def until_open(host: str, port: int, timeout_s: float) -> None:
    """Wait until the port accepts connections. Raises ActionTimeout."""
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                try:
                    _, writer = await asyncio.open_connection(host, port)
                except OSError:
                    await asyncio.sleep(0.02)
                else:
                    writer.close()
                    return
    except TimeoutError:
        raise ActionTimeout(f"port {port} did not accept connections within {timeout_s:g} s") from None

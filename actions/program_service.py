"""Run a service as a long-running program, or with start and stop commands. No shell is used.

A started program has its own session, working directory and log, so it outlives the agent and is found by its working directory. It gets a
minimal environment without the agent's secrets.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

from actions.base import ActionError, ActionTimeout
from actions.command import inherited_environment, run_checked
from agent.toolkit.connections import connect_to
from agent.toolkit.polling import Polling
from agent.toolkit.system.program import Credentials, credentials_of_user


def privileges_for(os_user: str | None) -> Credentials:
    """Return the arguments for running a program as `os_user`, or as this process if None. Raises ActionError for an unknown user."""
    if os_user is None:
        return {}
    try:
        privileges = credentials_of_user(os_user, with_groups=True)
    except KeyError:
        raise ActionError(f"system user {os_user} does not exist") from None
    return {} if privileges["user"] == os.geteuid() else privileges


def start_program(
    program: tuple[str, ...], directory: Path, log_file: Path, privileges: Credentials, is_wanted: Callable[[], bool] = lambda: True
) -> subprocess.Popen[bytes]:
    """Start a program and leave it running. The caller must reap it. Raises ActionError if it cannot be started.

    A stalled disk can delay the start until after a fence. The program is therefore killed at once unless it `is_wanted` still.
    """
    try:
        with log_file.open("ab") as log:
            child = subprocess.Popen(
                program,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                cwd=directory,
                env=inherited_environment(),
                **privileges,
            )
    except OSError as error:
        raise ActionError(f"cannot run {program[0]}: {error.strerror} ({error.filename})") from None
    if not is_wanted():
        os.killpg(child.pid, signal.SIGKILL)
        child.wait()
    return child


async def run_service_command(command: tuple[str, ...], timeout_s: float, privileges: Credentials) -> None:
    """Run a start or stop command to completion. Raises ActionError with its last line of output if it fails."""
    await run_checked(command[0], command, inherited_environment(), timeout_s, **privileges)


async def wait_for_port(host: str, port: int, timeout_s: float) -> None:
    """Wait until the port accepts connections. Raises ActionTimeout."""
    try:
        async with asyncio.timeout(timeout_s):
            _, writer = await Polling(None, 0.02).retry(lambda: connect_to(host, port), OSError)
            writer.close()
    except TimeoutError:
        raise ActionTimeout(f"port {port} did not accept connections within {timeout_s:g} s") from None

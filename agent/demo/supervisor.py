"""A small process supervisor for the demo and the tests. It runs each program in its own session and restarts it.

It stands in for systemd (`Restart=always`, `RestartSec=100ms`), and never signals a process that it did not start.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from signal import Signals

from actions.instance_process import last_lines
from agent.toolkit.waiting import cancel_and_wait

RESTART_PAUSE_S = 0.1
STOP_TIMEOUT_S = 5.0
KILL_TIMEOUT_S = 1.0


@dataclass(slots=True)
class Program:
    """One program to keep running. Its output goes to `log`."""

    name: str
    command: Sequence[str]
    log: Path
    environment: Mapping[str, str] = field(default_factory=dict)
    restarts: int = 0
    pid: int | None = None
    should_run: bool = True
    last_line: str = ""
    """The end of its log when it last exited."""


class Supervisor:
    """Keeps programs running until they are stopped. A program that exits is restarted after RESTART_PAUSE_S."""

    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self.programs: dict[str, Program] = {}

    def start(self, program: Program) -> None:
        """Start the program, and restart it whenever it exits."""
        self.programs[program.name] = program
        self._tasks[program.name] = asyncio.create_task(self._supervise(program), name=f"supervise {program.name}")

    async def _supervise(self, program: Program) -> None:
        while program.should_run:
            with program.log.open("ab") as log:
                process = await asyncio.create_subprocess_exec(
                    *program.command,
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env={**os.environ, **program.environment},
                    start_new_session=True,
                )
            program.pid = process.pid
            if not program.should_run:  # it was stopped while it was starting
                process.kill()
            await process.wait()
            program.pid = None
            program.last_line = "".join(last_lines(program.log)[-1:])
            program.restarts += 1
            if program.should_run:
                await asyncio.sleep(RESTART_PAUSE_S)

    def send_signal(self, name: str, signum: Signals) -> bool:
        """Send a signal to the program. Return False if it is not running."""
        pid = self.programs[name].pid
        if pid is None:
            return False
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signum)
        return True

    async def stop(self, name: str, signum: Signals = Signals.SIGTERM) -> None:
        """Stop a program permanently with the given signal, or with SIGKILL if it does not exit in time."""
        program = self.programs[name]
        program.should_run = False
        self.send_signal(name, Signals.SIGCONT)
        self.send_signal(name, signum)
        task = self._tasks.pop(name)
        _, pending = await asyncio.wait({task}, timeout=STOP_TIMEOUT_S)
        if pending:
            self.send_signal(name, Signals.SIGKILL)
            await asyncio.wait({task}, timeout=KILL_TIMEOUT_S)
        await cancel_and_wait(task)

    async def close(self) -> None:
        """Kill all programs with SIGKILL. They are frozen first, so that none of them reacts to another's exit."""
        for program in self.programs.values():
            program.should_run = False
        for name in self._tasks:
            self.send_signal(name, Signals.SIGSTOP)
        for name in self._tasks:
            self.send_signal(name, Signals.SIGKILL)
        for name in list(self._tasks):
            await self.stop(name, Signals.SIGKILL)

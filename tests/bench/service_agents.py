"""Runs agents whose groups lead a program that only sleeps, for the benchmarks that measure the agents themselves."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from agent.demo.supervisor import Program, Supervisor
from agent.watchdog.process import members_of


@dataclass
class ServiceAgents:
    """Each agent runs under the supervisor by the name of its node."""

    folder: Path
    supervisor: Supervisor

    def group(self, members: Sequence[str]) -> dict[str, object]:
        """The configuration of a group with the default lease. The packet filter of this machine is left alone."""
        directories = {name: self.folder / "services" / name for name in members}
        for directory in directories.values():
            directory.mkdir(parents=True)
        return {
            "engine": "service",
            "members": {name: {"directory": str(directory)} for name, directory in directories.items()},
            "service": {"runs": "leader", "program": ["/bin/sleep", "3600"]},
            "fence": ["watchdog"],
        }

    def start(self, node: str, configuration: Mapping[str, object]) -> None:
        """Start the agent, and its watchdog if there are groups."""
        state, file, quorate = self.folder / "state" / node, self.folder / f"{node}.yaml", [sys.executable, "-m", "agent"]
        state.mkdir(parents=True, mode=0o700)
        file.write_text(yaml.safe_dump({"state_dir": str(state.parent), **configuration}), encoding="utf-8")
        if "groups" in configuration:
            watchdog = [*quorate, "watchdog", "--state-dir", str(state)]
            self.supervisor.start(Program(f"watchdog {node}", watchdog, self.folder / f"{node}.watchdog.log"))
        self.supervisor.start(Program(node, [*quorate, "agent", "--config", str(file), "--node", node], self.folder / f"{node}.log"))

    def pid(self, name: str) -> int:
        """Of a program that has run without a restart."""
        program = self.supervisor.programs[name]
        assert not program.restarts, f"{name} has exited:\n{program.log.read_text(encoding='utf-8')[-2000:]}"
        assert program.pid is not None
        return program.pid


@contextlib.asynccontextmanager
async def service_agents() -> AsyncIterator[ServiceAgents]:
    """Ends all programs afterwards, including the services that the agents started."""
    with tempfile.TemporaryDirectory(prefix="q-bench-") as name:
        agents = ServiceAgents(Path(name), Supervisor())
        try:
            yield agents
        finally:
            await agents.supervisor.close()
            for directory in agents.folder.glob("services/*"):
                for pid in members_of(str(directory), os.geteuid()):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)

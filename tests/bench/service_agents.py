"""Runs agents whose groups have no service behind them, for the benchmarks that measure the agents themselves."""

import contextlib
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from agent.demo.supervisor import Program, Supervisor


def group_of(members: Sequence[str]) -> dict[str, object]:
    """Return the configuration of a group that elects a leader with the default lease, and manages no process or address."""
    return {"engine": "service", "members": {name: {} for name in members}, "service": {"runs": "everywhere"}}


@dataclass
class ServiceAgents:
    """The running agents. The supervisor knows each one by its node name."""

    directory: Path
    supervisor: Supervisor
    environment: Mapping[str, str]

    def start(self, node: str, configuration: Mapping[str, object]) -> None:
        """Start the agent, and its watchdog if there are groups."""
        state = self.directory / "state" / node
        file = self.directory / f"{node}.yaml"
        quorate = [sys.executable, "-m", "agent"]
        state.mkdir(parents=True, mode=0o700)
        file.write_text(yaml.safe_dump({"state_dir": str(state.parent), **configuration}))
        if "groups" in configuration:
            watchdog = [*quorate, "watchdog", "--state-dir", str(state)]
            self.supervisor.start(Program(f"watchdog {node}", watchdog, self.directory / f"{node}.watchdog.log", self.environment))
        agent = [*quorate, "agent", "--config", str(file), "--node", node]
        self.supervisor.start(Program(node, agent, self.directory / f"{node}.log", self.environment))

    def pid(self, name: str) -> int:
        """Return the pid of a program, and assert that it has never restarted."""
        program = self.supervisor.programs[name]
        assert not program.restarts, f"{name} has exited:\n{program.log.read_text()[-2000:]}"
        assert program.pid is not None
        return program.pid


@contextlib.asynccontextmanager
async def service_agents(environment: Mapping[str, str] | None = None) -> AsyncIterator[ServiceAgents]:
    """Yield an empty set of agents, and stop all programs afterwards."""
    with tempfile.TemporaryDirectory(prefix="q-bench-") as name:
        agents = ServiceAgents(Path(name), Supervisor(), environment or {})
        try:
            yield agents
        finally:
            await agents.supervisor.close()

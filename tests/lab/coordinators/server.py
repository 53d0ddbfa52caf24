"""The coordinator's server on one host of the lab."""

import json
import shutil
import signal
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.lab.coordinators.base import Coordinator
from tests.lab.network import Host, run_checked
from tests.polling import WAIT_LIMIT_S, eventually

UNIT = "coordinator"


@dataclass
class Server:
    """One server. `cluster` has the address of each server in its cluster, by name."""

    coordinator: Coordinator
    program: Path
    host: Host
    directory: Path
    log: Path
    cluster: Mapping[str, str]
    settings: Mapping[str, object]
    """The scenario's changes to its configuration file. The value `default` removes a key."""
    starts_quickly: bool
    """Whether it may differ from a production setup in order to start sooner."""
    dns_port: int | None = None
    has_users: bool = True
    is_down: bool = False
    is_replacement: bool = False
    """Whether it is a new cluster that must never join the old one."""

    @property
    def url(self) -> str:
        return self.coordinator.url(self.host.address)

    @property
    def data_dir(self) -> Path:
        return self.directory / "data"

    def start(self) -> None:
        """Start the server, with its existing data if there is any. It is not restarted if it exits."""
        if self.is_down:
            self.kill()  # it may still be shutting down
        self.is_down = False
        self.directory.mkdir(parents=True, exist_ok=True)
        file = self.directory / "server.json"
        configuration = {**self.coordinator.configuration(self), **self.settings}
        file.write_text(json.dumps({key: value for key, value in configuration.items() if value != "default"}))
        self.host.start_unit(UNIT, [str(self.program), *self.coordinator.arguments(file)], self.log, {"GOMAXPROCS": "2"}, restart=False)
        if self.has_users and self.host.name == min(self.cluster) and (command := self.coordinator.user_setup(self)):
            self.host.start_unit("coordinator-users", command, self.log.with_name("coordinator-users.log"), restart=False)

    def stop(self, signal_number: signal.Signals = signal.SIGTERM) -> None:
        """Send a signal that stops the server. The default is a clean shutdown."""
        self.is_down = True
        self.host.stop_unit(UNIT, signal_number)

    def kill(self) -> None:
        """Kill the server, and wait until it is gone."""
        self.stop(signal.SIGKILL)
        eventually(lambda: not any(map(self._is_server, self.host.processes())), what="the coordinator's server exits")

    def _is_server(self, pid: int) -> bool:
        with suppress(OSError):
            return Path(f"/proc/{pid}/comm").read_text().strip() == self.coordinator.name
        return False

    def wipe(self) -> None:
        """Kill the server if its host is up, and delete its data."""
        if self.host.is_up:
            self.kill()
        shutil.rmtree(self.data_dir)

    def replace(self) -> None:
        """Replace the server with an empty cluster of one, at the same URL."""
        self.wipe()
        self.cluster = {self.host.name: self.host.address}
        self.is_replacement = True
        self.start()

    def run(self, *command: str | Path) -> None:
        """Run a program on the server's host. Raise LabFailed if it fails."""
        run_checked(self.host.enter([str(word) for word in command]), timeout_s=WAIT_LIMIT_S)

    def elections(self) -> int:
        """Return how many elections this server has won so far."""
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        return text.count(self.coordinator.election_message)

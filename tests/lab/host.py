"""The processes of a lab host: the coordinator's server, the service, a watchdog and an agent, under a small supervisor (init.py).

As in production, the agent starts and stops the service. The lab only prepares its files and kills it; see engines/. A killed server of
the coordinator is not restarted until `coordinator_up` or `heal`.
"""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pydantic import JsonValue

from agent.group.crash_points import ENVIRONMENT_VARIABLE, FILE_PREFIX
from agent.group.disk.state_directory import GroupState
from agent.toolkit.codec import CodecError, loads
from agent.toolkit.files import is_locked
from tests.lab.coordinators.server import Server
from tests.lab.engines.base import LabEngine
from tests.lab.engines.postgres_template import OPERATOR_OPTIONS
from tests.lab.faults import disks, host_faults
from tests.lab.faults.throttled_disks import ThrottledDisks
from tests.lab.group_file import with_changes
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import ROOT, Host, LabFailed, tail
from tests.lab.scenario import GROUP, Busy
from tests.lab.steps import Disk
from tests.polling import eventually
from tests.servers.postgres import PASSWORDS, PostgresServer

PORT = 5432
SERVICE = "service"
BACKEND = "backend"
"""The unit to which a service forwards requests. The engine starts it on the same host."""
MAX_FILL_ATTEMPTS = 10
CONNECT_TIMEOUT_S = 3
SHELL_FUNCTIONS = tuple(Path(__file__).with_name(name) for name in ("operator.sh", "busy.sh", "clients.sh", "staging.sh"))


@dataclass
class LabHost:
    """One host with its services. `config_file` is its quorate.yaml."""

    host: Host
    directory: Path
    coordinator: Server
    config_file: Path
    engine: LabEngine
    is_witness: bool = False
    server: PostgresServer | None = None
    """Set only on members with the engine `postgres`."""
    frozen_units: set[str] = field(default_factory=set)
    dead_units: set[str] = field(default_factory=set)
    crashes: int = 0
    smart_shutdowns_ns: list[int] = field(default_factory=list)
    """When its Postgres got SIGTERM as the primary."""
    """How often its agent died at a configured crash point."""
    clock: host_faults.FakeWallClock | None = None
    """The wall clock that its agent sees, or None for the machine's real clock."""
    other_groups: list[LabHost] = field(default_factory=list)
    """This host as a member of each group beside `main`."""
    vip: str | None = None
    """The address that `start_vip_sampler` samples."""
    has_used_database: bool = False
    busy: Busy | None = None
    throttled_disks: ThrottledDisks | None = None
    """Set only in the busy profile."""

    def __post_init__(self) -> None:
        self.faults = host_faults.HostFaults(self.host)
        self._is_crash_armed = False
        self._original_config: str | None = None

    @property
    def name(self) -> str:
        return self.host.name

    @property
    def address(self) -> str:
        return self.host.address

    @property
    def state_dir(self) -> Path:
        return disk_path(self.directory, Disk.STATE)

    @property
    def is_up(self) -> bool:
        return self.host.is_up

    @property
    def is_running(self) -> bool:
        """Whether the host is up and not frozen as a whole."""
        return self.host.is_up and not self.faults.is_frozen

    @property
    def is_trusted(self) -> bool:
        """Whether the agent's saved state exists and is not marked as lost.

        A new agent must assume that it has lost its state, so it refuses failsafe requests until takeover_wait has passed.
        """
        try:
            return not loads(GroupState, (self.state_dir / self.name / "groups" / f"{GROUP}.json").read_bytes()).lost
        except OSError, CodecError:
            return False

    @property
    def crash_point(self) -> Path:
        """The file that names the step at which the agent will crash."""
        return self.directory / "crash_point"

    def prepare(self, settings: Mapping[str, str | int]) -> None:
        """Create the service's files, unless the host is a witness."""
        if not self.is_witness:
            self.engine.prepare(self, settings)

    # ------------------------------------------------------------------ units

    def start_quorate(self) -> None:
        """Start the watchdog and the agent and, on a member, the engine's companion processes."""
        self.state_dir.mkdir(exist_ok=True, mode=0o700)
        (self.state_dir / self.name).mkdir(exist_ok=True, mode=0o700)
        for unit in ("watchdog", "agent"):
            self.dead_units.discard(unit)
            self.start_unit(unit)
        for member in () if self.is_witness else (self, *self.other_groups):
            member.engine.start_companions(member, self._environment)

    def stop_quorate(self) -> None:
        """Stop the agent and the watchdog as systemd would, one after the other. They are not restarted."""
        self.dead_units.update(("agent", "watchdog"))
        self.host.stop_unit("agent", signal.SIGTERM)
        eventually(lambda: not is_locked(self.state_dir / self.name / "agent.lock"), what="the agent stops")
        self.host.stop_unit("watchdog", signal.SIGTERM)

    def start_unit(self, unit: str) -> None:
        """Start the watchdog, the agent or the backend, and restart it whenever it exits."""
        if unit == BACKEND:
            self.engine.start_companions(self, self._environment)
            return
        unit_args = {
            "watchdog": ("--state-dir", str(self.state_dir / self.name)),
            "agent": ("--config", str(self.config_file), "--node", self.name),
        }
        command = [sys.executable, "-m", "agent", unit, *unit_args[unit]]
        self.host.start_unit(unit, command, self.directory / f"{unit}.log", self._environment)

    @property
    def _environment(self) -> dict[str, str]:
        """The environment variables for the host's units. They leave starting the watchdog to the supervisor, as under systemd.

        A quorate version in the directory `installed` takes precedence over the checkout.
        """
        python_path = f"{self.directory / 'installed'}:{ROOT}"
        variables = {
            "PYTHONPATH": python_path,
            "QUORATE_NODE": self.name,
            "QUORATE_WATCHDOG": "unit",
            ENVIRONMENT_VARIABLE: f"{FILE_PREFIX}{self.crash_point}",
        }
        return variables | (self.clock.environment if self.clock is not None else {})

    def start_vip_sampler(self, address: str) -> None:
        """Start recording when this host has the address."""
        self.vip = address
        command = [sys.executable, "-m", "tests.lab.measurement.vip_sampler", self.name, address, str(self.directory / "vip.samples")]
        self.host.start_unit(f"vip {address}", command, self.directory / "vip.log", self._environment)

    # ------------------------------------------------------------------ faults

    def kill_service(self) -> None:
        """Send SIGKILL to every process of the service, the main process first."""
        self._signal_service(signal.SIGKILL)

    def terminate_service(self) -> None:
        """Send SIGTERM to the service's main process, as an operator or systemd would."""
        if self.server is not None and self.engine.leaders([self]):
            self.smart_shutdowns_ns.append(now_ns())
        for pid in self.engine.processes(self)[:1]:
            os.kill(pid, signal.SIGTERM)

    def _signal_service(self, signal_number: signal.Signals) -> None:
        for _ in range(3):  # repeat to catch processes that were forked meanwhile
            for pid in self.engine.processes(self):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal_number)

    def kill_unit(self, unit: str, *, stay_dead: bool) -> None:
        """Send SIGKILL to the agent, the watchdog or the backend. The supervisor restarts it unless `stay_dead` is set."""
        if stay_dead:
            self.dead_units.add(unit)
            self.host.stop_unit(unit)
        else:
            self.host.signal(unit, signal.SIGKILL)

    def freeze(self, *units: str) -> None:
        """Send SIGSTOP to the units in immediate succession."""
        for unit in units:
            self.frozen_units.add(unit)
            self.host.signal(unit, signal.SIGSTOP)

    def freeze_service(self) -> None:
        """Send SIGSTOP to every process of the service, the main process first."""
        self._signal_service(signal.SIGSTOP)
        self.frozen_units.add(SERVICE)

    def thaw(self) -> None:
        """Resume everything that is frozen."""
        self.faults.thaw()
        if self.is_up:
            for unit in sorted(self.frozen_units - {SERVICE}):
                self.host.signal(unit, signal.SIGCONT)
            if SERVICE in self.frozen_units:
                self._signal_service(signal.SIGCONT)
        self.frozen_units.clear()

    def arm_crash(self, point: str) -> None:
        """Make the agent crash once, at the given step."""
        self.disarm_crash()
        self.crash_point.write_text(point, encoding="ascii")
        self._is_crash_armed = True

    def disarm_crash(self) -> None:
        """Remove the crash point, and count the crash if it has happened."""
        if self._is_crash_armed:
            self.crashes += 0 if self.crash_point.exists() else 1
            self._is_crash_armed = False
        self.crash_point.unlink(missing_ok=True)

    def fill_disk(self, disk: Disk) -> int:
        """Fill the disk until the host sees no free block, and return the number of bytes written."""
        path = disk_path(self.directory, disk)
        written_bytes = 0
        free_blocks = ""
        for _ in range(MAX_FILL_ATTEMPTS):  # the service may free space meanwhile
            written_bytes += disks.fill(path)
            free_blocks = self.host.run(["stat", "-f", "-c", "%a", str(path)]).stdout.strip()
            if free_blocks == "0":
                return written_bytes
        raise LabFailed(f"{self.name}: {path} is not full: {free_blocks} blocks are left")

    def stall_disks(self, stalled: Iterable[Disk]) -> None:
        assert self.throttled_disks is not None
        self.throttled_disks.stall(disk_path(self.directory, disk) for disk in stalled)

    def resume_disks(self) -> None:
        if self.throttled_disks is not None:
            self.throttled_disks.resume()

    def change_config(self, changes: Mapping[str, JsonValue]) -> None:
        """Change keys in the host's quorate.yaml, and make the agent reload it."""
        text = self.config_file.read_text()
        self._original_config = self._original_config or text
        self.config_file.write_text(with_changes(text, changes))
        self.host.signal("agent", signal.SIGHUP)

    def restore_config(self) -> None:
        """Undo `change_config`."""
        if self._original_config is not None:
            self.config_file.write_text(self._original_config)
            self.host.signal("agent", signal.SIGHUP)
            self._original_config = None

    def crash(self) -> None:
        """Kill everything on the host at once, as in a power cut."""
        self.frozen_units.clear()
        self.dead_units.clear()
        self.disarm_crash()
        self.resume_disks()  # a process that waits for a disk cannot be killed
        self.host.crash()
        self.faults.on_crash()

    def boot(self) -> None:
        """Boot the host with a new boot ID, and start all its units."""
        self.boot_without_quorate()
        self.start_quorate()
        for member in self.other_groups:
            if member.vip is not None:
                member.start_vip_sampler(member.vip)

    def boot_without_quorate(self) -> None:
        self.host.boot()
        self.faults.on_boot()
        if self.throttled_disks is not None:
            self.throttled_disks.add_host(self.host.namespaces.pid)
        self.coordinator.start()

    def heal(self) -> None:
        """Undo all faults on this host that can be undone."""
        self.disarm_crash()
        self.resume_disks()
        for disk in Disk:
            disks.remove_filler(disk_path(self.directory, disk))
        if self.clock is not None:
            self.clock.step(0.0)
        if not self.is_up:
            self.boot()
            self.restore_config()
            return
        self.thaw()
        self.faults.stop_hogs()
        self.restore_config()
        if self.coordinator.is_down:
            self.coordinator.start()
        for unit in sorted(self.dead_units, reverse=True):  # the watchdog first
            self.start_unit(unit)
        self.dead_units.clear()

    # ------------------------------------------------------------------ queries

    def psql(self, sql: str, timeout_s: float = 10.0) -> str | None:
        """Run SQL over the local socket. Return the output, or None if the query fails or times out."""
        assert self.server is not None
        return self._psql(self.host, self.server.socket_dsn(), sql, timeout_s)

    def psql_from(self, client: Host, sql: str, timeout_s: float = 10.0) -> str | None:
        """Like `psql`, but as the lab's client, on a new connection from that host."""
        return self._psql(client, self.conninfo(), sql, timeout_s)

    def _psql(self, client: Host, conninfo: str, sql: str, timeout_s: float) -> str | None:
        assert self.server is not None
        if not self.is_running:
            return None
        command = [str(self.server.bin_dir / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", sql, conninfo]
        try:
            result = client.run(["env", f"PGCONNECT_TIMEOUT={CONNECT_TIMEOUT_S}", f"PGOPTIONS={OPERATOR_OPTIONS}", *command], timeout_s)
        except subprocess.TimeoutExpired:  # the server is frozen
            return None
        return result.stdout.strip() if result.returncode == 0 else None

    def conninfo(self, address: str | None = None, options: str = "") -> str:
        """Return a connection string for the client. It has no password and no encryption, which would only cost time."""
        base = f"host={address or self.address} port={PORT} user=plain dbname=postgres sslmode=disable gssencmode=disable"
        return f"{base} options='{options}'" if options else base

    def failsafe_periods(self) -> int:
        """Return how often the agent has entered failsafe mode so far, in any group."""
        return self._read_log("agent.log").count("-> failsafe")

    def _read_log(self, name: str) -> str:
        file = self.directory / name
        return file.read_text(errors="replace") if file.exists() else ""

    def log_tails(self, lines: int = 25) -> str:
        """Return the last lines of the host's logs, for an error message."""
        logs = [
            self.directory / "agent.log",
            self.directory / "watchdog.log",
            *(() if self.is_witness else self.engine.logs(self)),
            self.coordinator.log,
        ]
        return "\n".join(f"---- {self.name}/{log.name}\n{tail(log, lines)}" for log in logs if log.exists())


def disk_path(directory: Path, disk: Disk) -> Path:
    """Return the path of `disk` within a host's directory."""
    return directory / ("pg" if disk is Disk.DATA else disk.value)


def script_command(script: str) -> list[str]:
    """Return the command line that runs a bash script with the lab's functions."""
    imports = "".join(f"source {shlex.quote(str(file))}\n" for file in SHELL_FUNCTIONS)
    return ["bash", "-euo", "pipefail", "-c", imports + script]


def write_secrets(directory: Path) -> Path:
    """Write the role passwords, the peer key and the operator's token, and return their directory."""
    secrets = directory / "secrets"
    secrets.mkdir(mode=0o700)
    entries = {**PASSWORDS, "operator": os.urandom(16).hex(), "peer": os.urandom(32).hex()}
    for name, secret in entries.items():
        (secrets / name).write_text(secret + "\n", encoding="ascii")
        (secrets / name).chmod(0o600)
    tokens = json.dumps({"tokens": [{"name": "lab", "roles": ["operator"], "token": entries["operator"]}]})
    (secrets / "tokens.yaml").write_text(tokens, encoding="ascii")
    (secrets / "tokens.yaml").chmod(0o600)
    return secrets

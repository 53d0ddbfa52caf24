"""What runs on a host of the lab: a Consul server, the service, a watchdog and an agent, kept by a small supervisor (init.py).

The agent starts and stops the service, as in production; the lab only makes what it needs and kills it: engines/ says how, for each engine.
Consul is not restarted when it is killed: a dead Consul server stays dead until `consul_up` or `heal`.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pydantic import JsonValue

from agent.group.crash_points import ENVIRONMENT_VARIABLE, FILE_PREFIX
from agent.group.disk.state_folder import GroupState
from agent.toolkit.codec import CodecError, loads
from tests.lab import disks, misery
from tests.lab.engines.base import LabEngine
from tests.lab.group_file import changed
from tests.lab.network import ROOT, Host, LabFailed, tail
from tests.lab.scenario import GROUP
from tests.lab.servers.consul.consul import ServerPlan
from tests.lab.steps import Disk
from tests.servers.postgres import PASSWORDS, PostgresServer

PORT = 5432
SERVICE = "service"
BACKEND = "backend"
"""What a service sends its clients to, on its own host: a unit that its engine starts beside it."""
FILLS = 10
CONNECT_S = 3


@dataclass
class LabHost:
    """One host with its services. `consul`: the plan of its server; `config_file`: quorate's, the same on every host."""

    host: Host
    folder: Path
    consul: ServerPlan
    config_file: Path
    engine: LabEngine
    is_witness: bool = False
    server: PostgresServer | None = None
    """On a member of engine postgres."""
    frozen: set[str] = field(default_factory=set)
    dead: set[str] = field(default_factory=set)
    consul_is_down: bool = False
    crashes: int = 0
    """How often its agent died at a step where it was to die."""
    clock: misery.Clock | None = None
    """What its agent's wall clock says; None: what this machine's says."""
    other_groups: list[LabHost] = field(default_factory=list)
    """This host as a member of each group beside `main`."""
    vip: str | None = None
    """The address that `watch_address` samples."""

    def __post_init__(self) -> None:
        self.misery = misery.Misery(self.host)
        self._armed = False
        self._config: str | None = None

    @property
    def name(self) -> str:
        return self.host.name

    @property
    def address(self) -> str:
        return self.host.address

    @property
    def state_dir(self) -> Path:
        return place_of(self.folder, Disk.STATE)

    @property
    def is_up(self) -> bool:
        return self.host.is_up

    @property
    def can_act(self) -> bool:
        """Up, and not frozen as a whole."""
        return self.host.is_up and not self.misery.is_frozen

    @property
    def is_trusted(self) -> bool:
        """Whether what its agent says counts. A new one might be one that lost its state folder: it promises nothing for takeover_wait."""
        try:
            return not loads(GroupState, (self.state_dir / self.name / "groups" / f"{GROUP}.json").read_bytes()).lost
        except (OSError, CodecError):
            return False

    @property
    def crash_point(self) -> Path:
        """Its agent dies at the step that this file names."""
        return self.folder / "crash_point"

    def prepare(self, settings: Mapping[str, str | int]) -> None:
        """On a member: make what its agent is to start."""
        if not self.is_witness:
            self.engine.prepare(self, settings)

    # ------------------------------------------------------------------ its units

    def start_consul(self) -> None:
        """Start its Consul server, or go on with what its folder holds."""
        self.consul_is_down = False
        self.consul.folder.mkdir(parents=True, exist_ok=True)
        file = self.consul.folder / "consul.json"
        file.write_text(json.dumps(self.consul.configuration()), encoding="utf-8")
        command = [str(self.consul.binary), "agent", f"-config-file={file}"]
        self.host.keep("consul", command, self.folder / "consul.log", {"GOMAXPROCS": "2"}, restart=False)

    def stop_consul(self, number: signal.Signals = signal.SIGTERM) -> None:
        """End its Consul server: cleanly, or as `number` says."""
        self.consul_is_down = True
        self.host.hold("consul", number)

    def start_quorate(self) -> None:
        """Start watchdog and agent, and on a member what its engine has beside them."""
        self.state_dir.mkdir(exist_ok=True, mode=0o700)
        (self.state_dir / self.name).mkdir(exist_ok=True, mode=0o700)
        for unit in ("watchdog", "agent"):
            self.dead.discard(unit)
            self.start_unit(unit)
        for member in () if self.is_witness else (self, *self.other_groups):
            member.engine.start_beside(member, self._environment)

    def stop_quorate(self) -> None:
        """End agent and watchdog as their units are stopped, for good."""
        for unit in ("agent", "watchdog"):
            self.dead.add(unit)
            self.host.hold(unit, signal.SIGTERM)

    def start_unit(self, unit: str) -> None:
        """Start watchdog, agent or backend and keep it running."""
        if unit == BACKEND:
            self.engine.start_beside(self, self._environment)
            return
        words = {
            "watchdog": ("--state-dir", str(self.state_dir / self.name)),
            "agent": ("--config", str(self.config_file), "--node", self.name),
        }
        command = [sys.executable, "-m", "agent", unit, *words[unit]]
        self.host.keep(unit, command, self.folder / f"{unit}.log", self._environment)

    @property
    def _environment(self) -> dict[str, str]:
        """As in the units: nobody but the supervisor starts a watchdog. A version that a script has put in `installed` comes first."""
        code = f"{self.folder / 'installed'}:{ROOT}"
        fixed = {
            "PYTHONPATH": code,
            "QUORATE_NODE": self.name,
            "QUORATE_WATCHDOG": "unit",
            ENVIRONMENT_VARIABLE: f"{FILE_PREFIX}{self.crash_point}",
        }
        return fixed | (self.clock.environment if self.clock is not None else {})

    def watch_address(self, address: str) -> None:
        """Note from now on when it stands here."""
        self.vip = address
        command = [sys.executable, "-m", "tests.lab.vip_sampler", self.name, address, str(self.folder / "vip.samples")]
        self.host.keep(f"vip {address}", command, self.folder / "vip.log", self._environment)

    # ------------------------------------------------------------------ what is done to it

    def kill_service(self) -> None:
        """SIGKILL to every process of the service at once, the first one first."""
        self._signal_service(signal.SIGKILL)

    def end_service(self) -> None:
        """SIGTERM to its first process, as an operator or systemd ends it."""
        for pid in self.engine.processes(self)[:1]:
            os.kill(pid, signal.SIGTERM)

    def _signal_service(self, number: signal.Signals) -> None:
        for _ in range(3):  # what was being forked while we looked
            for pid in self.engine.processes(self):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)

    def kill_unit(self, unit: str, *, stay_dead: bool) -> None:
        """SIGKILL to agent, watchdog or backend; the supervisor restarts it unless it is to stay dead."""
        if stay_dead:
            self.dead.add(unit)
            self.host.hold(unit)
        else:
            self.host.signal(unit, signal.SIGKILL)

    def freeze(self, *units: str) -> None:
        """SIGSTOP, all of them with nothing in between."""
        for unit in units:
            self.frozen.add(unit)
            self.host.signal(unit, signal.SIGSTOP)

    def freeze_service(self) -> None:
        """SIGSTOP to every process of the service, the first one first."""
        self._signal_service(signal.SIGSTOP)
        self.frozen.add(SERVICE)

    def thaw(self) -> None:
        """Let everything that is frozen go on."""
        self.misery.thaw()
        if self.is_up:
            for unit in sorted(self.frozen - {SERVICE}):
                self.host.signal(unit, signal.SIGCONT)
            if SERVICE in self.frozen:
                self._signal_service(signal.SIGCONT)
        self.frozen.clear()

    def arm_crash(self, point: str) -> None:
        """Its agent dies once, at this step."""
        self.disarm_crash()
        self.crash_point.write_text(point, encoding="ascii")
        self._armed = True

    def disarm_crash(self) -> None:
        """Count the death, if it happened; otherwise there will be none."""
        if self._armed:
            self.crashes += 0 if self.crash_point.exists() else 1
            self._armed = False
        self.crash_point.unlink(missing_ok=True)

    def fill_disk(self, disk: Disk) -> int:
        """Not a byte is left on it, as the host itself sees it; how many there were."""
        place = place_of(self.folder, disk)
        taken = 0
        left = ""
        for _ in range(FILLS):  # what the service frees in between is free again
            taken += disks.fill(place)
            left = self.host.run(["stat", "-f", "-c", "%a", str(place)]).stdout.strip()
            if left == "0":
                return taken
        raise LabFailed(f"{self.name}: {place} is not full: {left} blocks are left")

    def change_config(self, changes: Mapping[str, JsonValue]) -> None:
        """Change keys of its quorate.yaml and have its agent read it again."""
        text = self.config_file.read_text(encoding="utf-8")
        self._config = self._config or text
        self.config_file.write_text(changed(text, changes), encoding="utf-8")
        self.host.signal("agent", signal.SIGHUP)

    def restore_config(self) -> None:
        """As it was."""
        if self._config is not None:
            self.config_file.write_text(self._config, encoding="utf-8")
            self.host.signal("agent", signal.SIGHUP)
            self._config = None

    def crash(self) -> None:
        """The whole host at once."""
        self.frozen.clear()
        self.dead.clear()
        self.disarm_crash()
        self.host.crash()
        self.misery.gone()

    def boot(self) -> None:
        """Up again with a new boot id, everything started."""
        self.host.boot()
        self.misery.booted()
        self.start_consul()
        self.start_quorate()
        for member in self.other_groups:
            if member.vip is not None:
                member.watch_address(member.vip)

    def heal(self) -> None:
        """Undo what was done to it and can be undone."""
        self.disarm_crash()
        for disk in Disk:
            disks.empty(place_of(self.folder, disk))
        if self.clock is not None:
            self.clock.step(0.0)
        if not self.is_up:
            self.boot()
            self.restore_config()
            return
        self.thaw()
        self.misery.relieve()
        self.restore_config()
        if self.consul_is_down:
            self.start_consul()
        for unit in sorted(self.dead, reverse=True):  # the watchdog first
            self.start_unit(unit)
        self.dead.clear()

    # ------------------------------------------------------------------ what it says

    def psql(self, sql: str, timeout_s: float = 10.0) -> str | None:
        """The answer over the local socket; None: it gave none."""
        assert self.server is not None
        if not self.can_act:
            return None
        command = [str(self.server.bin_dir / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", sql, self.server.socket_dsn()]
        try:
            done = self.host.run(["env", f"PGCONNECT_TIMEOUT={CONNECT_S}", *command], timeout_s)
        except subprocess.TimeoutExpired:  # it is frozen
            return None
        return done.stdout.strip() if done.returncode == 0 else None

    def conninfo(self, address: str | None = None, options: str = "") -> str:
        """For the client, without a password and without what only costs time."""
        base = f"host={address or self.address} port={PORT} user=plain dbname=postgres sslmode=disable gssencmode=disable"
        return f"{base} options='{options}'" if options else base

    def consul_elections(self) -> int:
        """How many elections its Consul server has won so far."""
        return self._log("consul.log").count("entering leader state")

    def failsafe_periods(self) -> int:
        """How often its agent has entered failsafe mode so far, in any group."""
        return self._log("agent.log").count("-> failsafe")

    def _log(self, name: str) -> str:
        file = self.folder / name
        return file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""

    def last_words(self, lines: int = 25) -> str:
        """The ends of its logs, for a message."""
        logs = [
            self.folder / "agent.log",
            self.folder / "watchdog.log",
            *(() if self.is_witness else self.engine.logs(self)),
            self.folder / "consul.log",
        ]
        return "\n".join(f"---- {self.name}/{log.name}\n{tail(log, lines)}" for log in logs if log.exists())


def place_of(folder: Path, disk: Disk) -> Path:
    """Where a host with this folder keeps it."""
    return folder / ("pg" if disk is Disk.DATA else "state")


def write_secrets(folder: Path) -> Path:
    """Files with the passwords of the roles, and the keys of agents and operators."""
    secrets = folder / "secrets"
    secrets.mkdir(mode=0o700)
    entries = {**PASSWORDS, "operator": os.urandom(16).hex(), "peer": os.urandom(32).hex()}
    for name, secret in entries.items():
        (secrets / name).write_text(secret + "\n", encoding="ascii")
        (secrets / name).chmod(0o600)
    tokens = json.dumps({"tokens": [{"name": "lab", "roles": ["operator"], "token": entries["operator"]}]})
    (secrets / "tokens.yaml").write_text(tokens, encoding="ascii")
    (secrets / "tokens.yaml").chmod(0o600)
    return secrets

"""Trouble that passes by itself. Each kind is a function that causes it, waits, and ends it. It is the same for every contender."""

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from tests.bench.contenders import Contender, Product
from tests.bench.run import sleep
from tests.bench.services import POSTGRES, REDIS, Service
from tests.lab.faults import connection_leak, storms
from tests.lab.host import LabHost
from tests.lab.lab import Lab
from tests.lab.network import ROOT
from tests.lab.steps import Disk

INTERVAL_S = 8.0
"""The calm between the repetitions of one situation."""
STARVED_CORES = 0.03
RESTART_S = 2.0
DAEMONS = {Product.QUORATE: "agent", Product.PATRONI: "patroni"}


@dataclass(frozen=True)
class Stage:
    """A healthy group in a lab."""

    lab: Lab
    contender: Contender
    primary: LabHost

    @property
    def standbys(self) -> list[LabHost]:
        return [host for host in self.lab.members() if host is not self.primary]


Selection = Callable[[Stage], Sequence[LabHost]]


def _all(stage: Stage) -> Sequence[LabHost]:
    return stage.lab.members()


def _primary(stage: Stage) -> Sequence[LabHost]:
    return [stage.primary]


def _standby(stage: Stage) -> Sequence[LabHost]:
    """Return the synchronous standby, if there is one."""
    sql = "SELECT host(client_addr) FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')"
    address = None if stage.primary.server is None else stage.primary.psql(sql)
    return [max(stage.standbys, key=lambda host: host.address == address)]


def _storm(per_core: int, stage: Stage, seconds: float) -> None:
    lab = stage.lab
    storms.start(lab.client.host, lab.members(), lab.directory, per_core)
    sleep(seconds)
    storms.stop(lab.client.host, lab.members())


def _pause(select: Selection, stage: Stage, seconds: float) -> None:
    hosts = select(stage)
    for host in hosts:
        host.faults.freeze()
    sleep(seconds)
    for host in hosts:
        host.faults.thaw()


def _drop_packets(select: Selection, share: float, stage: Stage, seconds: float) -> None:
    stage.lab.network.add_packet_loss([host.name for host in select(stage)], share)
    sleep(seconds)
    stage.lab.network.heal()


def _partition(stage: Stage, seconds: float) -> None:
    stage.lab.network.partition(stage.lab.hosts, stage.lab.hosts)
    sleep(seconds)
    stage.lab.network.heal()


def _stall_disks(select: Selection, stage: Stage, seconds: float) -> None:
    for host in select(stage):
        host.stall_disks(Disk)
    sleep(seconds)
    for host in select(stage):
        host.resume_disks()


def _starve(stage: Stage, seconds: float) -> None:
    for host in stage.lab.members():
        host.faults.limit_cpu(STARVED_CORES)
    sleep(seconds)
    for host in stage.lab.members():
        host.faults.limit_cpu(None)


def _stall_daemon(stage: Stage, seconds: float) -> None:
    stage.primary.freeze(DAEMONS[stage.contender.product])
    sleep(seconds)
    stage.primary.thaw()


def _restart_coordinator(stage: Stage, seconds: float) -> None:
    hosts = stage.lab.members()
    for host in hosts:
        host.coordinator.stop()
        sleep(RESTART_S)
        host.coordinator.start()
        sleep(seconds / len(hosts) - RESTART_S)


def _leak_connections(stage: Stage, seconds: float) -> None:
    host = stage.primary
    assert host.server is not None
    command = [sys.executable, "-m", connection_leak.__name__, host.server.socket_dsn()]
    host.host.start_unit("leak", command, host.directory / "leak.log", {"PYTHONPATH": str(ROOT), "QUORATE_NODE": host.name})
    sleep(seconds)
    host.host.stop_unit("leak")


def _run_slow_script(stage: Stage, seconds: float) -> None:
    script = f"local ends = redis.call('TIME')[1] + {seconds:.0f} while redis.call('TIME')[1] + 0 < ends do end"
    stage.primary.host.run(["redis-cli", "-h", stage.primary.address, "EVAL", script, "0"], seconds + 20)


@dataclass(frozen=True)
class Kind:
    description: str
    cause: Callable[[Stage, float], None]
    needs_a_tool: bool = False
    only_for: Service | None = None


KINDS: Mapping[str, Kind] = {
    "storm_50": Kind("50 running queries per core", partial(_storm, 50)),
    "storm_100": Kind("100 running queries per core", partial(_storm, 100)),
    "pause_all": Kind("all hosts are paused", partial(_pause, _all)),
    "pause_primary": Kind("the primary's host is paused", partial(_pause, _primary)),
    "pause_standby": Kind("a standby's host is paused", partial(_pause, _standby)),
    "cut_off_all": Kind("all hosts are cut off from everything", partial(_drop_packets, _all, 1.0)),
    "cut_off_primary": Kind("the primary is cut off from everything", partial(_drop_packets, _primary, 1.0)),
    "partition": Kind("the hosts lose each other, but not the clients", _partition),
    "packet_loss": Kind("the primary loses 20 % of its packets", partial(_drop_packets, _primary, 0.2)),
    "disks_all": Kind("all disks stall", partial(_stall_disks, _all)),
    "disks_primary": Kind("the primary's disks stall", partial(_stall_disks, _primary)),
    "starve_all": Kind("each host gets 3 % of a core", _starve),
    "daemon_stall": Kind("the tool's daemon on the primary stalls", _stall_daemon, needs_a_tool=True),
    "coordinator_restart": Kind("the coordinator's servers restart in turn", _restart_coordinator, needs_a_tool=True),
    "connections": Kind("a superuser takes every connection", _leak_connections, only_for=POSTGRES),
    "slow_script": Kind("Redis runs one script", _run_slow_script, only_for=REDIS),
}


@dataclass(frozen=True)
class Situation:
    """Trouble of one kind that lasts for `seconds`, and occurs `times` times."""

    kind: str
    seconds: int
    times: int = 1

    @classmethod
    def parse(cls, text: str) -> Situation:
        """Parse `KIND:SECONDS` or `KIND:TIMESxSECONDS`."""
        match = re.fullmatch(r"(\w+):(?:([1-9][0-9]*)x)?([1-9][0-9]*)", text)
        if match is None or match[1] not in KINDS:
            raise ValueError(text)
        return cls(match[1], int(match[3]), int(match[2] or 1))

    @property
    def name(self) -> str:
        return f"{self.kind}:{self.times}x{self.seconds}" if self.times > 1 else f"{self.kind}:{self.seconds}"

    @property
    def description(self) -> str:
        return f"{KINDS[self.kind].description}, {f'{self.times} times ' if self.times > 1 else ''}{self.seconds} s"

    def applies_to(self, contender: Contender) -> bool:
        kind = KINDS[self.kind]
        return kind.only_for in (None, contender.service) and (contender.product in DAEMONS or not kind.needs_a_tool)

    def run(self, stage: Stage) -> None:
        for index in range(self.times):
            sleep(INTERVAL_S if index else 0)
            KINDS[self.kind].cause(stage, self.seconds)


DEFAULT_SITUATIONS = (
    *(Situation(kind, 25) for kind in ("storm_50", "storm_100")),
    *(Situation(kind, seconds, times) for kind in ("pause_all", "cut_off_all") for seconds, times in ((6, 1), (10, 1), (20, 1), (6, 4))),
    *(Situation("partition", seconds) for seconds in (6, 20)),
)

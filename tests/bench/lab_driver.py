"""Base classes for drivers that run in a full lab, with the lab's own service, client and faults (tests/lab/engines).

The lab is built from a scenario without steps. The benchmark injects the faults itself, so that the same rules decide their timing for
every contender. quorate runs this way for every service, and so do the other tools except those for Postgres, which create their own data
directories (see testbed.py).
"""

from abc import abstractmethod
from collections.abc import Sequence
from pathlib import Path

from pydantic import JsonValue

from tests.bench.contenders import ConsulSettings
from tests.bench.driver import Driver
from tests.bench.faults import Fault
from tests.bench.services import Service
from tests.bench.testbed import LEADER
from tests.lab.host import LabHost
from tests.lab.lab import Lab
from tests.lab.scenario import CoordinatorSpec, Expect, HostSpec, Scenario, Start

VIP = "192.0.2.100/24"


def consul_with(settings: ConsulSettings) -> CoordinatorSpec:
    """Return Consul with the benchmark's settings. Gossip keeps its default timing, as in testbed.py."""
    changes: dict[str, JsonValue] = {
        "performance": {"raft_multiplier": settings.raft_multiplier, "leave_drain_time": "0s"},
        "autopilot": {"cleanup_dead_servers": settings.cleanup_dead_servers},
        "gossip_lan": "default",
    }
    return CoordinatorSpec(type="consul", settings={"consul": changes})


def scenario_of(service: Service, group: dict[str, JsonValue], consul_leader: str | None = None) -> Scenario:
    """Return a lab scenario that runs the service and has no steps. `group` holds further group settings for quorate.yaml."""
    start = Start(leader=LEADER, coordinator_leader=consul_leader)
    if not service.behind_vip:
        return Scenario(engine=service.engine, start=start, group=group, database="fresh")
    return Scenario(
        engine=service.engine,
        hosts={LEADER: HostSpec(), "h2": HostSpec(), "h3": HostSpec(witness=True)},
        start=start,
        group={**group, "vip": VIP},
        expect=Expect(vip_overlap_s_max=0),  # makes every member record when it has the VIP
    )


class LabDriver(Driver):
    """The parts of a driver that do not depend on the failover tool."""

    def __init__(self, scenario: Scenario) -> None:
        self.lab = Lab(scenario, lambda _line: None)

    @abstractmethod
    def kill_agent(self, host: LabHost) -> None:
        """Kill every process of the failover tool on this host, without restarting it."""

    @property
    def ledger(self) -> Path:
        return self.lab.client.directory / "ledger"

    @property
    def samples(self) -> Sequence[Path]:
        return (self.lab.client.directory / "samples", *(host.directory / "vip.samples" for host in self.lab.members()))

    def read_row_ids(self, name: str) -> frozenset[int] | None:
        return self.lab.engine.read_row_ids(self.lab.hosts[name], timeout_s=10.0)

    def inject(self, fault: Fault) -> None:
        host = self.lab.hosts[LEADER]
        others = [name for name in self.lab.hosts if name != LEADER]
        if fault is Fault.SERVICE_KILLED:
            host.kill_service()
        elif fault in {Fault.HOST_DEAD, Fault.HOST_DEAD_CONSUL_LEADER}:
            host.crash()
        elif fault is Fault.CUT_FROM_MEMBERS:
            self.lab.network.partition([LEADER], others)
        else:
            self.kill_agent(host)

    def close(self) -> None:
        self.lab.close()


class LabPeerDriver(LabDriver):
    """A driver for a tool other than quorate. Neither Consul nor quorate's agents run."""

    def __init__(self, service: Service) -> None:
        super().__init__(scenario_of(service, {}))

    def start(self) -> None:
        self.lab.make_hosts()
        for host in self.lab.members():
            host.prepare({})
        self.start_service()
        self.lab.start_client()

    @abstractmethod
    def start_service(self) -> None:
        """Start the service and the failover tool on the prepared members, and wait until they are healthy."""

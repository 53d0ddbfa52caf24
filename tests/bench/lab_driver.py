"""Drivers whose stage is a whole lab: the service, its client and the faults are the lab's own (tests/lab/engines), whoever fails it over.

The lab is made from a scenario without steps; the bench does the faults itself, so that their moment and their end are decided by one rule
for all. quorate runs so for every service; so do the peers of all services but Postgres, which make their data directories themselves
(scene.py).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from pathlib import Path

from pydantic import JsonValue

from tests.bench.contenders import ConsulSettings
from tests.bench.driver import Driver
from tests.bench.faults import Fault
from tests.bench.scene import LEADER, with_settings
from tests.bench.services import Service
from tests.lab.host import LabHost
from tests.lab.lab import Lab
from tests.lab.scenario import Expect, HostPart, Scenario, Start

VIP = "192.0.2.100/24"


class BenchLab(Lab):
    """A lab whose Consul is the bench's."""

    consul_settings = ConsulSettings()

    def make_hosts(self) -> None:
        super().make_hosts()
        for host in self.hosts.values():
            host.consul = with_settings(host.consul, self.consul_settings)


def scenario_of(service: Service, group: dict[str, JsonValue], consul_leader: str | None = None) -> Scenario:
    """The service's stage, nothing happening on it. `group`: what quorate.yaml says beside the service itself."""
    start = Start(leader=LEADER, consul_leader=consul_leader)
    if not service.behind_vip:
        return Scenario(engine=service.engine, start=start, group=group)
    return Scenario(
        engine=service.engine,
        hosts={LEADER: HostPart(), "h2": HostPart(), "h3": HostPart(witness=True)},
        start=start,
        group={**group, "vip": VIP},
        expect=Expect(vip_overlap_s_max=0),  # has every member note when it has the address
    )


class LabDriver(Driver):
    """Everything but who fails over."""

    def __init__(self, scenario: Scenario) -> None:
        self.lab = BenchLab(scenario, lambda _line: None)

    @abstractmethod
    def kill_agent(self, host: LabHost) -> None:
        """SIGKILL to all that decides about a failover on this host; nobody starts it again."""

    @property
    def ledger(self) -> Path:
        return self.lab.client.folder / "ledger"

    @property
    def samples(self) -> Sequence[Path]:
        return (self.lab.client.folder / "samples", *(host.folder / "vip.samples" for host in self.lab.members()))

    def present(self, name: str) -> frozenset[int] | None:
        return self.lab.engine.present(self.lab.hosts[name], timeout_s=10.0)

    def do(self, fault: Fault) -> None:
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


class LabPeer(LabDriver):
    """A peer of quorate's: neither Consul nor agents run beside it."""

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
        """On the members, which are prepared: the service and what fails it over; returns when all of it is well."""

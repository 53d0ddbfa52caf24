"""The world of one run: a cluster with the plan's engine, the clients, the operator and the invariants."""

from functools import partial

from tests.simulator.agent_process import AgentProcess
from tests.simulator.agent_wiring import SimulatedAgent
from tests.simulator.cluster import Cluster, lease_in
from tests.simulator.consul import Commit, Consul
from tests.simulator.engines import engine_parts
from tests.simulator.host import Host
from tests.simulator.invariants import Invariants
from tests.simulator.operator import Operator
from tests.simulator.plan import STEP_S, Plan
from tests.simulator.postgres import Database

BACKUP_INTERVAL_S = 5.0


class World(Cluster):
    """A simulated world, which phases.py can run once."""

    def __init__(self, plan: Plan, *, keeps_trace: bool = False) -> None:
        self.parts = engine_parts(plan)
        super().__init__(plan, self, keeps_trace=keeps_trace)
        self.invariants = Invariants(self, has_data=self.parts.has_data)
        self.operator = Operator(self, self.invariants)
        self.replication = self.parts.replication(self, self.invariants)
        for consul in self.consuls.values():
            consul.on_commit = partial(self._on_commit, consul)
        if plan.runs_before:
            for host in self.members:
                host.database.set_up_as_existing_cluster(plan.runs_before)

    def start(self) -> None:
        """Start the agents, the clients and the backups."""
        for host in self.voters:
            host.start_agent()
        self.at(STEP_S, self._step)
        self.at(BACKUP_INTERVAL_S, self._take_backups)

    def new_database(self, host: Host) -> Database:
        return self.parts.database(host)

    def new_agent(self, host: Host) -> AgentProcess:
        return SimulatedAgent(self.replication, host, self.parts.service)

    def on_promotion(self, host: Host, requester: AgentProcess, promotion_id: int) -> None:
        self.invariants.on_promotion(host, requester, promotion_id)

    def on_restore(self, host: Host) -> None:
        self.invariants.writes.on_restore(host)

    def on_fence(self, host: Host, cause: str) -> None:
        self.invariants.on_fence(host, cause)

    def on_suspension(self, host: Host) -> None:
        if host.database.is_suspended:
            self.invariants.on_fence(host, "suspended by the watchdog")
        self.invariants.check_writers()

    def _on_commit(self, consul: Consul, commit: Commit) -> None:
        record = lease_in(commit.after)
        if record is not None and record.epoch > self.highest_epoch:
            self.highest_epoch = record.epoch
            if consul is not self.consul:
                self.consul = consul
                self.consul_backups.clear()
        if consul is self.consul:
            self.invariants.on_commit(commit)

    def _step(self) -> None:
        self._has_stepped = True
        self.replication.step()
        for host in self.voters:
            if host.agent is not None:
                host.agent.raise_if_failed()
        self.invariants.check_writers()
        self.operator.watch_sites()
        if self.plan.has_vip:
            self.invariants.check_vip_expiry()
        self.after(STEP_S, self._step)

    def _take_backups(self) -> None:
        self.consul_backups.append(self.consul.store.take_backup())
        del self.consul_backups[:-6]
        for host in self.members:
            host.take_snapshot()
        self.after(BACKUP_INTERVAL_S, self._take_backups)

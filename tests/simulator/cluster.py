"""The state of one run's hosts, network and Consul, and the questions that are asked about it."""

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode_lease
from agent.decision.decide import Decision
from agent.decision.lease import LeaseRecord, lease_key
from agent.decision.view import ServiceState
from tests.simulator.agent_process import AgentProcess
from tests.simulator.clocks import HostClocks
from tests.simulator.consul import Consul
from tests.simulator.host import Host, Surroundings
from tests.simulator.network import Network
from tests.simulator.plan import GROUP, Plan
from tests.simulator.scheduler import Scheduler
from tests.simulator.store import StoreBackup


def lease_in(snapshot: Snapshot) -> LeaseRecord | None:
    """Return the lease in the snapshot, or None if it is missing or unreadable."""
    entry = snapshot.entries.get(lease_key(GROUP))
    return None if entry is None else decode_lease(entry.value)


class Cluster(Scheduler):
    """Everything in a run that can be observed. world.py adds the invariants, the clients and the operator."""

    def __init__(self, plan: Plan, surroundings: Surroundings, *, keeps_trace: bool) -> None:
        super().__init__(plan, keeps_trace=keeps_trace)
        self.action_failures = plan.action_failures
        """The share of actions that fail. It drops to zero when the faults end."""
        self.kill_at_step: tuple[str, int] | None = None
        """The host whose agent is to be killed, and after how many more command steps."""
        self.needs_operator = False
        self.tests_preconditions = False
        """Whether the rules cannot continue by themselves, so that the operator may use `failover` and `recover`."""
        self.written_wall_s: dict[int, float] = {}
        """The wall time of each write, without any clock error."""
        self.is_idle = False
        """Whether the clients write nothing, whatever the plan says."""
        self._situations: dict[str, str] = {}
        self.network = Network(self, conditions=plan.weather)
        self.hosts = {
            name: Host(self, surroundings, name, HostClocks(*plan.rates[name], base_s=1000.0 * number))
            for number, name in enumerate(plan.hosts, start=1)
        }
        self.members = tuple(host for name, host in self.hosts.items() if name in plan.spec.members)
        self.voters = tuple(host for name, host in self.hosts.items() if name in plan.spec.nodes)
        """The hosts that run an agent."""
        self.consul_backups: list[StoreBackup] = []
        self.consuls = {
            self.hosts[servers[0]].site: Consul(self.network, self.hosts, servers, self.consul_backups) for servers in plan.consul_clusters
        }
        self.consul = next(iter(self.consuls.values()))
        """The Consul cluster in which the newest lease was written."""
        self.highest_epoch = 0

    def lease(self) -> LeaseRecord | None:
        """Return the lease that is in Consul now, or None if it is missing or unreadable."""
        return lease_in(self.consul.store.snapshot())

    def resolve_target(self, target: str, pick: float) -> Host:
        """Return the host that a fault's target (`leader`, `other` or a name) means at this moment."""
        if target in self.hosts:
            return self.hosts[target]
        leader = self.primary() or self._holder()
        if target == "leader" and leader is not None:
            return leader
        others = [host for host in self.voters if host is not leader]
        return others[int(pick * len(others))]

    def _holder(self) -> Host | None:
        record = self.lease()
        return None if record is None else self.hosts.get(record.holder)

    def primary(self) -> Host | None:
        return next((host for host in self.members if host.database.state is ServiceState.PRIMARY), None)

    def is_healthy(self) -> bool:
        """Return whether a primary holds the lease and serves new clients, and all other members stream from it."""
        leader = self.primary()
        if leader is None or not leader.serves_clients or leader.agent is None or leader.agent.runtime_state.held_lease is None:
            return False
        if any(host.database.is_stopping for host in self.members):  # it serves only its old clients
            return False
        if self.needs_operator and not self._is_coordinated(leader.agent):
            return False
        if self.plan.has_vip and not leader.vip.is_assigned:
            return False
        return all(host is leader or host.database.is_standby_of(leader.name) for host in self.members)

    def _is_coordinated(self, leader: AgentProcess) -> bool:
        """Return whether the lease is in Consul and every node accepts it. In failsafe mode a primary can outlive Consul's data."""
        record = self.lease()
        held_lease = leader.runtime_state.held_lease
        is_current = record is not None and held_lease is not None and record.nonce == held_lease.record.nonce
        return is_current and all(host.agent is not None and not host.agent.runtime_state.went_back for host in self.voters)

    def situation_of(self, host: str) -> str:
        """Return the state that the host's agent last reported, or an empty string if it has not decided yet."""
        return self._situations.get(host, "")

    def summary(self) -> str:
        """Return a one-line summary of all members."""
        return "; ".join(
            f"{host.name} {host.database.state.value}{' receiving' * host.database.receiving} {self.situation_of(host.name)}"
            for host in self.members
        )

    def on_topology_change(self) -> None:
        """Re-evaluate Consul's leadership after a host or a link went up or down."""
        for consul in self.consuls.values():
            consul.check_leadership()

    def before_step(self, host: Host, command: str, step: str) -> None:
        """Kill the host's agent just before this step of a command, if a fault is armed for it."""
        if self.kill_at_step is None or self.kill_at_step[0] != host.name:
            return
        remaining_steps = self.kill_at_step[1] - 1
        self.kill_at_step = (host.name, remaining_steps) if remaining_steps else None
        if not remaining_steps:
            self.log_event(host.name, "FAULT dies at", f"{command}/{step}")
            agent = host.agent
            if agent is not None:
                agent.has_exited = True  # none of its code runs after this callback
            host.kill_agent()

    def on_decision(self, host: Host, decision: Decision) -> None:
        name = decision.situation.value
        if self._situations.get(host.name) != name:
            self._situations[host.name] = name
            self.log_event(host.name, f"is {name}", decision.reason)

"""The world of one run: an event queue for time, the hosts, the network, Consul, the clients and the plan's faults.

In the first phase the plan's faults are injected, and each invariant is checked whenever it could be violated. In the second phase all
faults end, and there must be a primary within a time limit. All randomness comes from the plan's seed, so the same plan produces the same
events.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random

from agent.decision.decide import Decision
from agent.decision.lease import lease_key
from agent.decision.operator.order import OrderKind
from agent.decision.view import ServiceState
from agent.simulation import disasters, faults, site_faults
from agent.simulation.agent_process import AgentProcess
from agent.simulation.clocks import HostClocks
from agent.simulation.consul import Commit, Consul
from agent.simulation.engines import engine_parts
from agent.simulation.host import Host
from agent.simulation.invariants import Invariants, InvariantViolation
from agent.simulation.network import Network
from agent.simulation.operator import Operator
from agent.simulation.plan import GROUP, STEP_S, WARM_UP_S, FaultEvent, Plan
from agent.simulation.redis import RedisServer
from agent.simulation.store import StoreBackup

HEALED_WITHIN_S = 90.0
BACKUP_INTERVAL_S = 5.0
MAX_EVENTS = 2_000_000
INJECTORS = {**faults.INJECTORS, **disasters.INJECTORS, **site_faults.INJECTORS}


@dataclass(frozen=True, slots=True)
class TraceLine:
    """One line of a trace."""

    at_s: float
    host: str
    event: str
    sentence: str

    def __str__(self) -> str:
        return f"{self.at_s:8.3f} {self.host:<4} {self.event:<22} {self.sentence}"


@dataclass(frozen=True, slots=True)
class RunResult:
    """The result of a run. `violation` names the violated invariant. `healed_s` is the time from healing until there was a primary."""

    seed: int
    violation: str | None
    sentence: str
    at_s: float
    healed_s: float | None
    promotions: int
    takeovers: int
    events: int
    needs_operator: bool
    trace: tuple[TraceLine, ...] = field(default=(), repr=False)


class World:
    """A simulated world, which can be `run` once."""

    def __init__(self, plan: Plan, *, keeps_trace: bool = False) -> None:
        self.plan = plan
        self.rng = Random(plan.seed)  # noqa: S311 - a simulation is seeded, not secret
        self.now_s = 0.0
        self.sequence = 0
        self.last_number = 0
        self.trace: list[TraceLine] = []
        self.keeps_trace = keeps_trace
        self.action_failures = plan.action_failures
        """The share of actions that fail. It drops to zero when the faults end."""
        self.exited_agents: list[AgentProcess] = []
        self.consul_backups: list[StoreBackup] = []
        self.kill_at_step: tuple[str, int] | None = None
        """The host whose agent is to be killed, and after how many more command steps."""
        self.needs_operator = False
        """Whether the rules cannot continue by themselves, so that the operator may use `failover` and `recover`."""
        self.has_restored_disk = False
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._event_count = 0
        self._situations: dict[str, str] = {}
        self.parts = engine_parts(plan)
        self.network = Network(self, conditions=plan.weather)
        self.invariants = Invariants(self)
        self.operator = Operator(self)
        self.hosts: dict[str, Host] = {}
        for number, name in enumerate(plan.hosts, start=1):
            boot_rate, raw_rate = plan.rates[name]
            self.hosts[name] = Host(self, name, HostClocks(boot_rate, raw_rate, base_s=1000.0 * number), plan.spec)
        self.members = tuple(host for name, host in self.hosts.items() if name in plan.spec.members)
        self.voters = tuple(host for name, host in self.hosts.items() if name in plan.spec.nodes)
        """The hosts that run an agent."""
        self.consuls = {self.hosts[servers[0]].site: Consul(self, servers) for servers in plan.consul_clusters}
        self.consul = next(iter(self.consuls.values()))
        """The Consul cluster in which the newest lease was written."""
        self.highest_epoch = 0
        for consul in self.consuls.values():
            consul.on_commit = partial(self._on_commit, consul)
        self.replication = self.parts.replication(self)
        if plan.runs_before:
            for host in self.members:
                host.database.set_up_as_existing_cluster(plan.runs_before)

    def _on_commit(self, consul: Consul, commit: Commit) -> None:
        record = Invariants.lease_in(commit.after)
        if record is not None and record.epoch > self.highest_epoch:
            self.highest_epoch = record.epoch
            if consul is not self.consul:
                self.consul = consul
                self.consul_backups = []
        if consul is self.consul:
            self.invariants.on_commit(commit)

    # ------------------------------------------------------------------ time

    def at(self, at_s: float, event: Callable[[], None]) -> None:
        self.sequence += 1
        heapq.heappush(self._queue, (at_s, self.sequence, event))

    def after(self, seconds: float, event: Callable[[], None]) -> None:
        self.at(self.now_s + seconds, event)

    def next_number(self) -> int:
        self.last_number += 1
        return self.last_number

    def run_until(self, end_s: float, is_done: Callable[[], bool] | None = None) -> None:
        """Process events until `end_s`, or until `is_done` returns true after a replication step."""
        queue = self._queue
        while queue and queue[0][0] <= end_s:
            at_s, _, event = heapq.heappop(queue)
            self.now_s = max(self.now_s, at_s)
            try:
                event()
            finally:
                self.invariants.raise_if_violated()
            self._event_count += 1
            if self._event_count > MAX_EVENTS:
                raise InvariantViolation("progress-after-heal", "the simulation never becomes idle", self.now_s)
            if is_done is not None and self._has_stepped and is_done():
                return
            self._has_stepped = False
        self.now_s = max(self.now_s, end_s)

    _has_stepped = False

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

    # ------------------------------------------------------------------ one run

    def run(self, *, heals: bool = True) -> RunResult:
        """Run from the first start until the group has healed. Without `heals`, stop when the faults end."""
        healed_s: float | None = None
        try:
            self.start()
            self.run_until(WARM_UP_S + self.plan.faults_s)
            if not heals:
                return self._result(None, None)
            faults.heal(self)
            healed_at_s = self.now_s
            if (
                not self.needs_operator and not self.invariants.has_overrides
            ):  # an order that was submitted earlier may still be carried out
                self.run_until(healed_at_s + HEALED_WITHIN_S, lambda: self.is_healthy() or self.invariants.has_overrides)
            if not self.needs_operator and self.invariants.has_overrides:
                self._wait_until_healthy((OrderKind.REINIT,))
            if not self.is_healthy() and (self.needs_operator or self._check_needs_operator()):
                self._wait_until_healthy(tuple(OrderKind))
            if not self.is_healthy():
                sentence = f"no primary with all members following {self.now_s - healed_at_s:.0f} s after the last fault: {self.summary()}"
                self.invariants.fail("progress-after-heal", sentence)
            healed_s = self.now_s - healed_at_s
            leader = self.primary()
            assert leader is not None
            self.invariants.final_check(leader)
        except InvariantViolation as violation:
            return self._result(violation, None)
        return self._result(None, healed_s)

    def _wait_until_healthy(self, allowed: tuple[OrderKind, ...]) -> None:
        """Run the simulation until the group is healthy, with an operator who may run only the `allowed` kinds of command.

        An operator who could always force a failover or recovery would hide rules that fail to make progress.
        """
        self.operator.follow_advice(HEALED_WITHIN_S, kinds=allowed)
        self.run_until(self.now_s + HEALED_WITHIN_S, self.is_healthy)

    def start(self) -> None:
        """Start the agents, and schedule the plan's faults."""
        for host in self.voters:
            host.start_agent()
        self.at(STEP_S, self._step)
        self.at(BACKUP_INTERVAL_S, self._take_backups)
        for fault in self.plan.faults:
            self.at(fault.at_s, lambda event=fault: self._inject(event))  # type: ignore[misc]

    def _inject(self, fault: FaultEvent) -> None:
        host = self.resolve_target(fault.target, fault.pick)
        self.log_event(host.name, f"FAULT {fault.kind}", f"for {fault.length_s:.2f} s")
        INJECTORS[fault.kind](self, host, fault)

    def _result(self, violation: InvariantViolation | None, healed_s: float | None) -> RunResult:
        return RunResult(
            seed=self.plan.seed,
            violation=None if violation is None else violation.name,
            sentence="" if violation is None else violation.sentence,
            at_s=self.now_s,
            healed_s=healed_s,
            promotions=self.invariants.promotions,
            takeovers=self.invariants.takeovers,
            events=self._event_count,
            needs_operator=self.needs_operator,
            trace=tuple(self.trace),
        )

    # ------------------------------------------------------------------ queries and callbacks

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
        record = Invariants.lease_in(self.consul.store.snapshot())
        return None if record is None else self.hosts.get(record.holder)

    def primary(self) -> Host | None:
        return next((host for host in self.members if host.database.state is ServiceState.PRIMARY), None)

    def is_healthy(self) -> bool:
        """Return whether a primary holds the lease and serves clients, and all other members stream from it."""
        leader = self.primary()
        if leader is None or not leader.serves_clients or leader.agent is None or leader.agent.runtime_state.held_lease is None:
            return False
        if self.needs_operator and not self._is_coordinated(leader.agent):
            return False
        if self.plan.has_vip and not leader.vip.is_assigned:
            return False
        return all(host is leader or host.database.is_standby_of(leader.name) for host in self.members)

    def _is_coordinated(self, leader: AgentProcess) -> bool:
        """Return whether the lease is in Consul and every node accepts it. In failsafe mode a primary can outlive Consul's data."""
        record = Invariants.lease_in(self.consul.store.snapshot())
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

    def _check_needs_operator(self) -> bool:
        """Return whether the rules cannot continue by design, and set `needs_operator` if so.

        That is the case if the lease key is gone and no holder is left to recreate it, if no member has any data, if restored disks have
        left no eligible member with all acknowledged writes, or if only members that cannot be elected have the data.
        """
        is_blank = all(host.database.is_blank for host in self.members)
        is_destroyed = self.has_restored_disk and not self.invariants.has_complete_candidate()
        is_key_missing = lease_key(GROUP) not in self.consul.store.entries
        is_data_only_on_ineligible = (
            self._is_only_in_the_standby_site() or self._chosen_member_lost_data() or self._is_only_beyond_the_fork()
        )
        is_destroyed = is_destroyed or self._is_only_in_a_damaged_file()
        self.needs_operator = self.needs_operator or is_blank or is_destroyed or is_key_missing or is_data_only_on_ineligible
        return self.needs_operator

    def _is_only_in_a_damaged_file(self) -> bool:
        """Return whether the last leader's append-only file is damaged, and every Redis that can start is more than max_lag behind it."""
        record = Invariants.lease_in(self.consul.store.snapshot())
        servers = {host.name: host.database for host in self.members if isinstance(host.database, RedisServer)}
        if record is None or record.wrote_to is None or record.holder not in servers or not servers[record.holder].is_unloadable:
            return False
        required_lsn = record.wrote_to.lsn - self.plan.spec.max_lag_bytes
        return all(server.is_unloadable or server.known_position.lsn < required_lsn for server in servers.values())

    def _is_only_beyond_the_fork(self) -> bool:
        """Return whether every Redis that still has data has diverged from the last primary's timeline.

        This happens if the members on that timeline lost their data, and the others have writes past a promotion that they did not follow.
        """
        record = Invariants.lease_in(self.consul.store.snapshot())
        if record is None:
            return False
        with_data = [host.database for host in self.members if not host.database.is_blank]
        return all(isinstance(database, RedisServer) and database.has_diverged_from(record.promotions) for database in with_data)

    def _chosen_member_lost_data(self) -> bool:
        """Return whether the member that an operator chose restarted before its promotion, with less data than the plan showed."""
        record = Invariants.lease_in(self.consul.store.snapshot())
        if record is None or not record.overrides:
            return False
        last = record.overrides[-1]
        if last.node != record.holder:
            return False
        was_promoted = any(promotion.epoch >= last.epoch and not promotion.is_reserved for promotion in record.promotions)
        return not was_promoted and self.hosts[last.node].database.position < last.position

    def _is_only_in_the_standby_site(self) -> bool:
        """Return whether every Redis in the active site has restarted with less data than a member of the other site has."""
        servers = [host for host in self.members if isinstance(host.database, RedisServer)]
        active = [host for host in servers if self.consuls.get(host.site, self.consul) is self.consul]
        return bool(active) and max(host.database.position for host in active) < max(host.database.position for host in servers)

    def log_event(self, host: str, event: str, sentence: str) -> None:
        """Add a line to the trace, if the world keeps one."""
        if self.keeps_trace:
            self.trace.append(TraceLine(self.now_s, host, event, sentence))


def simulate(plan: Plan, *, keeps_trace: bool = False) -> RunResult:
    """Run a plan, and return the result."""
    return World(plan, keeps_trace=keeps_trace).run()

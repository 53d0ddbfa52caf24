"""A toy world for the decision core, with a perfect coordinator as a dict and services as lists of writes.

Everything runs from one seed, in steps of 50 ms. Messages are delayed, lost in either direction and reordered. The real code is used for
`decide`, `GroupRuntimeState`, the lease transactions, coordinator reads and the watchdog's deadline. Everything that they act on is
simulated. This must not grow into a second simulator: it has no clock rates, no disks and no failsafe mode.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator
from random import Random

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.heartbeat import encode_heartbeat
from agent.decision import lease
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.lease import HeldLease, LeaseState, Position
from agent.decision.memory import Memory
from agent.decision.transaction import Operation, Transaction, Verb
from agent.decision.view import FenceView, Observation, Replica, ServiceState, ServiceView
from agent.engines.rules import decide
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import NANOSECONDS, Instant, has_passed, remaining_s
from agent.watchdog import deadline as watch
from tests.scenarios.toy_executor import ToyExecutor
from tests.scenarios.toy_parts import GROUP, Node, Service, Store

STEP_S = 0.05


class InvariantViolation(AssertionError):
    """An invariant does not hold."""


class World:
    """The complete simulation. `run` advances it to a given time, and raises `InvariantViolation` in the step that breaks one."""

    def __init__(self, seed: int, group: GroupSpec) -> None:
        self.rng = Random(seed)  # noqa: S311  # seeded for the simulation, not used for secrets
        self.group = group
        self.store = Store()
        self.nodes = {name: Node(name, offset_s=1000.0 * n) for n, name in enumerate(group.voters, start=1)}
        self.now_s = 0.0
        self.events: list[tuple[float, int, Callable[[], None]]] = []
        self.sequence = 0
        self.acknowledged: set[int] = set()
        self.promotions = 0
        self.is_lossy = True
        self.trace: list[str] = []
        for node in self.nodes.values():
            self.start_agent(node)

    # -------------------------------------------------------------- time and messages

    def instant(self, node: Node) -> Instant:
        at_ns = round((self.now_s + node.offset_s) * NANOSECONDS)
        return Instant(at_ns, at_ns)

    def after(self, seconds: float, event: Callable[[], None]) -> None:
        self.sequence += 1
        heapq.heappush(self.events, (self.now_s + seconds, self.sequence, event))

    def agent_after(self, node: Node, seconds: float, event: Callable[[], None]) -> None:
        """Schedule an event in the node's current agent process. It is delayed while the agent is frozen, and dropped if it exits."""
        incarnation = node.incarnation

        def arrive() -> None:
            if node.incarnation != incarnation or node.runtime_state is None:
                return
            if self.now_s < node.frozen_until_s:
                self.agent_after(node, node.frozen_until_s - self.now_s + 0.001, event)
                return
            event()
            node.wake_at_s = self.now_s

        self.after(seconds, arrive)

    def delay_s(self) -> float:
        if not self.is_lossy or self.rng.random() < 0.9:
            return self.rng.choice([0.002, 0.002, 0.01, 0.03])
        return self.rng.uniform(0.05, 1.2)

    def request(self, node: Node, transaction: Transaction, on_result: Callable[[Committed | Refused | None], None]) -> None:
        """Send a transaction. Call `on_result` with its result, or with None if no response arrives before the timeout."""
        done: list[bool] = []

        def reply(result: Committed | Refused | None) -> None:
            if not done:
                done.append(True)
                on_result(result)

        def arrive() -> None:
            if self.store.is_up:
                result = self.store.run(transaction)
                if not (self.is_lossy and self.rng.random() < 0.03) and self.now_s >= node.partitioned_until_s:
                    self.agent_after(node, self.delay_s(), lambda: reply(result))

        if self.now_s >= node.partitioned_until_s and not (self.is_lossy and self.rng.random() < 0.03):
            self.after(self.delay_s(), arrive)
        self.agent_after(node, max(0.2, min(2 * self.group.renew_s, self.group.terms.ttl_s / 2)), lambda: reply(None))

    def run(self, until_s: float) -> None:
        while self.now_s < until_s:
            step_end_s = self.now_s + STEP_S
            while self.events and self.events[0][0] <= step_end_s:
                at_s, _, event = heapq.heappop(self.events)
                self.now_s = max(self.now_s, at_s)
                event()
                self.run_due_agents()
                self.check_invariants()
            self.now_s = step_end_s
            self.advance_services()
            self.run_due_agents()
            self.check_invariants()

    # -------------------------------------------------------------- agents

    def start_agent(self, node: Node) -> None:
        node.incarnation += 1
        node.memory = Memory()
        session = f"s-{node.name}-{node.incarnation}"
        self.store.sessions.add(session)
        high_water = node.stored_high_water
        state = GroupRuntimeState(node.name, f"{node.name}-{node.incarnation}", self.group, high_water, session=session)
        state.own_timelines = node.promoted_timelines
        node.runtime_state = state
        armed_deadline = None if node.watchdog_state.deadline is None else Instant(*node.watchdog_state.deadline.at)
        armed_epoch = None if node.watchdog_state.deadline is None else node.watchdog_state.deadline.epoch
        state.fences = FenceView(
            frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG}), watchdog_alive=True, armed_epoch=armed_epoch, armed_deadline=armed_deadline
        )
        self.poll_coordinator(node)
        self.send_heartbeat(node)

    def kill_agent(self, node: Node) -> None:
        if node.runtime_state is not None:
            node.stored_high_water = node.runtime_state.highest_seen
            node.runtime_state = None

    def poll_coordinator(self, node: Node) -> None:
        """Read the group's key prefix every 100 ms."""
        assert node.runtime_state is not None
        min_index = node.runtime_state.committed_index
        if self.store.is_up and self.now_s >= node.partitioned_until_s:
            snapshot = self.store.snapshot()
            self.agent_after(node, self.delay_s(), lambda: self.apply_reading(node, snapshot, min_index))
        self.agent_after(node, 0.1, lambda: self.poll_coordinator(node))

    def apply_reading(self, node: Node, snapshot: Snapshot, min_index: int) -> None:
        state = node.runtime_state
        assert state is not None
        state.apply_snapshot(snapshot, min_index, self.instant(node))
        lease_view = None if state.reading is None else state.reading.lease
        if state.held_lease is not None or lease_view is None or lease_view.record is None or lease_view.entry is None or state.went_back:
            return
        record = lease_view.record
        fences = state.fences
        is_from_previous_run = record.holder == node.name and record.state is LeaseState.HELD and record.incarnation != state.incarnation
        if (
            is_from_previous_run
            and fences.armed_epoch == record.epoch
            and fences.armed_deadline
            and not has_passed(fences.armed_deadline, self.instant(node))
        ):
            state.held_lease = HeldLease(
                record,
                lease_view.entry.index,
                state.session or "",
                None,
                adopted_deadline=fences.armed_deadline,
                acquired_at=self.instant(node),
            )

    def send_heartbeat(self, node: Node) -> None:
        state = node.runtime_state
        assert state is not None
        self.observe(node)
        state.beat += 1
        value = encode_heartbeat(state.build_heartbeat(self.instant(node)))
        self.request(node, (Operation(Verb.SET, lease.member_key(GROUP, node.name), value=value),), lambda _: None)
        self.agent_after(node, self.group.renew_s, lambda: self.send_heartbeat(node))

    def observe(self, node: Node) -> bool:
        """Poll the node's service and probe the leader's. Return whether there is a change to publish in a heartbeat."""
        state = node.runtime_state
        service = node.service
        assert state is not None
        record = None if state.reading is None else state.reading.lease.record
        if record is not None and record.holder != node.name:
            holder = self.nodes[record.holder]
            writable = self.sees_writes(node, holder)
            if node.probe_result_since_s[0] != (record.epoch, writable):
                node.probe_result_since_s = ((record.epoch, writable), self.now_s)
            ago_s = self.now_s - node.probe_result_since_s[1]
            state.observation = Observation(record.holder, record.epoch, writable, self.instant(node), self.instant(node).after(-ago_s), "")
        for former_leader in state.awaited_former_leaders():
            state.note_former_leader_probe(former_leader, self.sees_writes(node, self.nodes[former_leader]), "", self.instant(node))
        facts = ServiceView(
            state=service.state,
            initialised=True,
            position=Position(service.timeline, len(service.log)),
            history=service.history,
            system_identifier="1",
            upstream=service.upstream,
            receiving=service.receiving,
            sealed=True,
            sync_names=service.sync_names,
            sync_effective_lsn=service.effective_lsn,
            replicas=tuple(self.replicas_of(node)),
        )
        return state.apply_service_poll(facts, self.instant(node))

    def sees_writes(self, node: Node, other: Node) -> bool:
        return other.service.state is ServiceState.PRIMARY and self.is_linked(node, other) and self.now_s >= other.hidden_until_s

    def replicas_of(self, node: Node) -> Iterator[Replica]:
        for other in self.nodes.values():
            if other.service.receiving and other.service.upstream == node.name:
                is_sync = other.name in node.service.sync_names
                reply_stamp = str(self.now_s)
                yield Replica(
                    other.name, streaming=True, flushed_lsn=len(other.service.log), is_sync=is_sync, sender_pid=1, reply_stamp=reply_stamp
                )

    def run_due_agents(self) -> None:
        for node in self.nodes.values():
            if node.runtime_state is not None and self.now_s >= node.wake_at_s and self.now_s >= node.frozen_until_s:
                self.run_agent(node)

    def run_agent(self, node: Node) -> None:
        state = node.runtime_state
        now = self.instant(node)
        assert state is not None
        if self.observe(node):
            value = encode_heartbeat(state.build_heartbeat(now))
            self.request(node, (Operation(Verb.SET, lease.member_key(GROUP, node.name), value=value),), lambda _: None)
        decision = decide(node.memory, state.view(now), now)
        node.memory = decision.memory
        node.wake_at_s = self.now_s + max(0.001, remaining_s(decision.wake_at, now))
        for command in decision.commands:
            ToyExecutor(self, node, command).start()

    # -------------------------------------------------------------- what happens without the agents

    def advance_services(self) -> None:
        for node in self.nodes.values():
            self.run_watchdog(node)
            self.stream(node)
        for node in self.nodes.values():
            if node.service.state is ServiceState.PRIMARY:
                self.sequence += 1
                node.service.log.append(self.sequence)
                self.acknowledge(node)

    def run_watchdog(self, node: Node) -> None:
        """Act as the watchdog: expire deadlines, and kill a service that is writable without one."""
        now = watch.Moment(*(self.instant(node).boot_ns,) * 2)
        node.watchdog_state = watch.expire(node.watchdog_state, now)
        writable = node.service.state is ServiceState.PRIMARY
        if (watch.must_hold(node.watchdog_state, now) and writable) or node.watchdog_state.latched:
            node.service.kill()
            node.watchdog_state = watch.mark_fenced(node.watchdog_state)
            self.log(node, "watchdog fenced")
            self.agent_after(node, 0.005, lambda: None)

    def stream(self, node: Node) -> None:
        service = node.service
        source = self.nodes[service.upstream].service if service.upstream is not None and service.state is ServiceState.STANDBY else None
        linked = service.upstream is not None and self.is_linked(node, self.nodes[service.upstream])
        alive = source is not None and source.state in (ServiceState.PRIMARY, ServiceState.STANDBY)
        if source is None or not alive or not linked or not _can_stream(source, service):
            service.receiving = False
            return
        if not service.is_prefix_of(source):
            raise InvariantViolation(f"{self.now_s:.2f}: {node.name} follows {service.upstream}, which has a different history")
        service.receiving = True
        if self.rng.random() < 0.6:
            service.log = list(source.log)
            service.timeline = source.timeline
            service.history = source.history

    def is_linked(self, node: Node, other: Node) -> bool:
        """Return whether two hosts can reach each other. A partitioned host reaches no other."""
        return self.now_s >= max(node.partitioned_until_s, other.partitioned_until_s)

    def acknowledge(self, node: Node) -> None:
        """Acknowledge to the client every write that all synchronous standbys have flushed."""
        replicas = {r.name: r.flushed_lsn for r in self.replicas_of(node)}
        if all(name in replicas for name in node.service.sync_names):
            flushed = min([len(node.service.log), *(replicas[name] for name in node.service.sync_names)])
            self.acknowledged.update(node.service.log[:flushed])

    def log(self, node: Node, message: str) -> None:
        self.trace.append(f"{self.now_s:7.3f} {node.name} {message}")

    def check_invariants(self) -> None:
        writable = [n.name for n in self.nodes.values() if n.service.state is ServiceState.PRIMARY]
        if len(writable) > 1:
            raise InvariantViolation(f"{self.now_s:.2f}: {writable} accept writes at once")
        if self.group.durability.value == "sync" and writable:
            missing = self.acknowledged - set(self.nodes[writable[0]].service.log)
            if missing:
                raise InvariantViolation(f"{self.now_s:.2f}: {writable[0]} accepts writes and lacks {len(missing)} acknowledged ones")


def _can_stream(source: Service, service: Service) -> bool:
    """Return whether a walsender on `source` would stream to `service`.

    Like Postgres, this checks only that the timeline number of `service` is in the history of `source`, and that `service` has
    no WAL beyond the end of that timeline.
    """
    if service.timeline == source.timeline:
        return len(service.log) <= len(source.log)
    return any(b.timeline == service.timeline and len(service.log) <= b.switch_lsn for b in source.history)


def find_leader(world: World) -> Node | None:
    """Return the node that accepts writes and holds the lease, or None if there is none."""
    leaders = [
        n for n in world.nodes.values() if n.service.state is ServiceState.PRIMARY and n.runtime_state and n.runtime_state.held_lease
    ]
    return leaders[0] if leaders else None

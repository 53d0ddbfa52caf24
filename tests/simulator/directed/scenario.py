"""Helpers for directed schedules: hosts by role, and precise faults that random runs rarely produce.

A schedule's script is a generator that runs alongside the world. It yields a delay or a condition to wait for, and injects its faults
between the waits.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from random import Random

from agent.coordination.values import VoteValue, decode, decode_lease
from agent.decision.group import Durability
from agent.decision.lease import LeaseRecord, decode_record, lease_key, member_key, receipt_key, vote_key
from agent.decision.transaction import Operation
from agent.decision.view import IntentKind, ServiceState
from agent.group.disk.state_directory import GroupState
from tests.simulator import faults
from tests.simulator.consul import Interception, Request
from tests.simulator.host import Host
from tests.simulator.machine import Machine
from tests.simulator.phases import INJECTORS
from tests.simulator.plan import GROUP, FaultEvent, Plan
from tests.simulator.store import StoreBackup
from tests.simulator.world import World

POLL_INTERVAL_S = 0.005
"""How often a script checks the condition that it is waiting for."""
DEFAULT_TIMEOUT_S = 15.0

Wait = float | Callable[[], bool]
Script = Iterator[Wait]


@dataclass(slots=True)
class Scenario:
    """The interface through which a directed schedule acts on the world. `rng` makes each seed a different variant of the schedule."""

    world: World
    rng: Random

    # ------------------------------------------------------------------ roles

    @property
    def record(self) -> LeaseRecord | None:
        entry = self.world.consul.store.entries.get(lease_key(GROUP))
        return None if entry is None else decode_lease(entry.value)

    def hosts_by_role(self) -> tuple[Host, Host, Host]:
        """Return the leader, the standby that is its failover candidate, and the third host."""
        record = self.record
        assert record is not None
        holder = self.world.hosts[record.holder]
        others = [host for host in self.world.voters if host is not holder]
        sync_standbys = [host for host in others if record.sync_set and host.name in record.sync_set]
        candidate = sync_standbys[0] if sync_standbys else next(host for host in others if host.is_member)
        third = next(host for host in others if host is not candidate)
        return holder, candidate, third

    # ------------------------------------------------------------------ waiting

    def wait_until(self, condition: Callable[[], bool], within_s: float = DEFAULT_TIMEOUT_S) -> Script:
        """Wait until the condition is true, or for `within_s` at most.

        A timeout is not an error: the agent may rightly prevent the state that the schedule is trying to reach.
        """
        end_s = self.world.now_s + within_s
        yield lambda: condition() or self.world.now_s >= end_s

    def wait_until_stable(self) -> Script:
        """Wait until all members follow one primary, with a sync set in `sync` mode, and then for the next renewal."""
        yield from self.wait_until(self._is_stable)
        yield from self.wait_for_renewal()

    def _is_stable(self) -> bool:
        record = self.record
        if record is None or not self.world.is_healthy():
            return False
        plan = self.world.plan
        return plan.spec.durability is not Durability.SYNC or record.holder in plan.cannot_hold or bool(record.sync_set)

    def wait_for_renewal(self) -> Script:
        """Wait until the next renewal has committed and its response has arrived."""
        before = self.record
        yield from self.wait_until(lambda: self.record != before, 3.0)
        yield 0.03

    # ------------------------------------------------------------------ links

    def partition(self, host_name: str, others: Iterable[str]) -> None:
        """Cut the links between the host and each of `others`, in both directions."""
        for other in others:
            self.world.network.cut(host_name, other)
            self.world.network.cut(other, host_name)
        self.world.on_topology_change()

    def reconnect(self, host_name: str, others: Iterable[str]) -> None:
        for other in others:
            self.world.network.cuts.difference_update({(host_name, other), (other, host_name)})
        self.world.on_topology_change()

    def partition_from_consul(self, host: Host) -> None:
        self.partition(host.name, self.world.consul.servers)

    def isolate(self, host: Host) -> None:
        self.partition(host.name, [name for name in self.world.hosts if name != host.name])

    # ------------------------------------------------------------------ Consul

    def intercept(
        self, matches: Callable[[Request], bool], interception: Interception, on_match: Callable[[], None] = lambda: None, times: int = 1
    ) -> None:
        """Apply `interception` to the next `times` writes that match. `on_match` is called when each of them reaches Consul's leader."""
        remaining = [times]

        def interceptor(request: Request) -> Interception | None:
            if not remaining[0] or not matches(request):
                return None
            remaining[0] -= 1
            self.world.after(0.0, on_match)
            return interception

        self.world.consul.interceptors.append(interceptor)

    def record_duplicate(self, matches: Callable[[Request], bool]) -> Callable[[], None]:
        """Record the next write that matches, and return a function that delivers a duplicate of it."""
        recorded: list[Request] = []

        def record_request(request: Request) -> None:
            if not recorded and matches(request):
                recorded.append(request)

        def deliver_duplicate() -> None:
            for request in recorded:
                self.world.consul.execute(request)

        self.world.consul.interceptors.append(record_request)
        return deliver_duplicate

    def restore_consul(self, backup: StoreBackup) -> None:
        """Restore Consul from the backup. The group then needs an operator."""
        self.world.consul_backups[:] = [backup]
        self.world.needs_operator = True
        self.world.consul.restore()

    def vote_of(self, voter: str) -> VoteValue | None:
        entry = self.world.consul.store.entries.get(vote_key(GROUP, voter))
        return None if entry is None else decode(VoteValue, entry.value)

    def has_voted_down(self, voter: str) -> bool:
        vote = self.vote_of(voter)
        record = self.record
        return vote is not None and record is not None and vote.down and vote.epoch == record.epoch

    # ------------------------------------------------------------------ faults and expectations

    def at_step(self, command: str, step: str, callback: Callable[[Host], None]) -> None:
        """Call `callback` whenever an agent is about to run this step of this command."""
        world = self.world
        previous_hook = self.world.before_step

        def before_step(host: Host, command_name: str, step_name: str) -> None:
            previous_hook(host, command_name, step_name)
            if (command_name, step_name) == (command, step):
                callback(host)

        world.before_step = before_step  # type: ignore[method-assign, assignment]

    def inject_fault(self, kind: str, host: Host, length_s: float = 0.0) -> None:
        """Inject one fault of this kind now."""
        self.world.log_event(host.name, f"FAULT {kind}", "as scheduled")
        INJECTORS[kind](self.world, host, FaultEvent(self.world.now_s, kind, host.name, length_s, self.rng.random()))

    def submit_request(self, kind: IntentKind, node: str | None = None) -> None:
        """Submit an operator's request for the current epoch."""
        faults.submit_request(self.world, kind, node)

    def deny_suspension(self) -> None:
        """Make every watchdog kill at the deadline, as one without the privilege does. Call it before the first wait."""
        for host in self.world.members:
            host.watchdog.can_suspend = False

    def keep_frozen(self, host: Host, duration_s: float) -> None:
        """Freeze the host's service (SIGSTOP) for `duration_s`, including any process that is started in its place."""
        end_s = self.world.now_s + duration_s

        def freeze_repeatedly() -> None:
            host.database.is_frozen = host.database.is_running and self.world.now_s < end_s
            if self.world.now_s < end_s:
                self.world.after(0.02, freeze_repeatedly)

        freeze_repeatedly()

    def expect(self, condition: object, invariant: str, message: str) -> None:
        if not condition:
            self.world.fail(invariant, message)

    def expect_primary(self, message: str, within_s: float = 20.0) -> Script:
        """Wait until a member serves clients, and fail with `message` if none does in time."""

        def has_primary() -> bool:
            return any(host.database.is_serving for host in self.world.members)

        yield from self.wait_until(has_primary, within_s)
        if not has_primary():
            self.world.fail("progress-after-heal", message)

    def expect_other_primary(self, former_leader: Host, message: str, within_s: float = 20.0) -> Script:
        """Wait until a member other than `former_leader` is the primary, and fail with `message` if none is in time."""
        yield from self.wait_until(lambda: self.has_other_primary(former_leader), within_s)
        if not self.has_other_primary(former_leader):
            self.world.fail("progress-after-heal", message)

    def has_other_primary(self, former_leader: Host) -> bool:
        """Return whether a member other than `former_leader` is a primary."""
        return any(host is not former_leader and host.database.state is ServiceState.PRIMARY for host in self.world.members)


def writes_lease(request: Request, host: Host, matches: Callable[[LeaseRecord], bool] = lambda _: True) -> bool:
    """Return whether the request is a write of the lease key by `host`, and `matches` returns true for the lease record in it."""
    value = _value_of(request, lease_key(GROUP))
    return request.host is host and value is not None and matches(decode_record(value))


def writes_vote(request: Request, host: Host, *, down: bool) -> bool:
    value = _value_of(request, vote_key(GROUP, host.name))
    vote = None if value is None else decode(VoteValue, value)
    return vote is not None and vote.down is down


def writes_heartbeat(request: Request, host: Machine) -> bool:
    return request.host is host and _value_of(request, member_key(GROUP, host.name)) is not None


def writes_receipt(request: Request, host: Host) -> bool:
    return _value_of(request, receipt_key(GROUP, host.name)) is not None


def _value_of(request: Request, key: str) -> bytes | None:
    operations: Iterable[Operation] = request.transaction
    return next((op.value for op in operations if op.key == key and op.value is not None), None)


def start_script(plan: Plan, make_script: Callable[[Scenario], Script], seed: int, *, keeps_trace: bool = False) -> World:
    """Return a world in which the script has started. Its code up to the first wait runs before any agent starts.

    Every host gets an empty state directory. An agent cannot distinguish a missing directory from a lost one, and would have to assume that
    it had sent failsafe acknowledgements.
    """
    world = World(plan, keeps_trace=keeps_trace)
    for host in world.hosts.values():
        host.disk.state = GroupState()
    script = make_script(Scenario(world, Random(seed)))  # noqa: S311 - a simulation is seeded, not secret

    def resume() -> None:
        wait = next(script, None)
        if isinstance(wait, int | float):
            world.after(wait, resume)
        elif wait is not None:
            poll(wait)

    def poll(condition: Callable[[], bool]) -> None:
        if condition():
            resume()
        else:
            world.after(POLL_INTERVAL_S, lambda: poll(condition))

    resume()
    return world

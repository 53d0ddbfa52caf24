"""Helpers for directed schedules: hosts by role, and precise faults that random runs rarely produce.

A schedule's script is a generator that runs alongside the world. It yields a delay or a condition to wait for, and injects its faults
between the waits.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from random import Random

from agent.coordination.values import VoteValue, decode, decode_lease
from agent.decision.group import Durability
from agent.decision.lease import LeaseRecord, decode_record, lease_key, member_key, receipt_key, vote_key
from agent.decision.transaction import Operation
from agent.decision.view import IntentKind, ServiceState
from agent.group.disk.state_folder import GroupState
from agent.simulation import faults
from agent.simulation.consul import Fate, Request
from agent.simulation.host import Host
from agent.simulation.plan import GROUP, FaultEvent, Plan
from agent.simulation.store import Image
from agent.simulation.world import STRIKES, World

LOOK_S = 0.005
"""How often a script checks the condition that it is waiting for."""
WITHIN_S = 15.0

Wait = float | Callable[[], bool]
Moves = Iterator[Wait]


@dataclass(slots=True)
class Stage:
    """The interface through which a directed schedule acts on the world. `rng` makes each seed a different variant of the schedule."""

    world: World
    rng: Random

    # ------------------------------------------------------------------ roles

    @property
    def record(self) -> LeaseRecord | None:
        entry = self.world.consul.store.entries.get(lease_key(GROUP))
        return None if entry is None else decode_lease(entry.value)

    def cast(self) -> tuple[Host, Host, Host]:
        """Return the leader, the standby that is its failover candidate, and the third host."""
        record = self.record
        assert record is not None
        holder = self.world.hosts[record.holder]
        others = [host for host in self.world.voters if host is not holder]
        promised = [host for host in others if record.sync_set and host.name in record.sync_set]
        heir = promised[0] if promised else next(host for host in others if host.is_member)
        third = next(host for host in others if host is not heir)
        return holder, heir, third

    # ------------------------------------------------------------------ waiting

    def until(self, what: Callable[[], bool], within_s: float = WITHIN_S) -> Moves:
        """Wait until the condition is true, or for `within_s` at most.

        A timeout is not an error: the agent may rightly prevent the state that the schedule is trying to reach.
        """
        end_s = self.world.now_s + within_s
        yield lambda: what() or self.world.now_s >= end_s

    def led(self) -> Moves:
        """Wait until all members follow one primary, with a sync set in `sync` mode, and then for the next renewal."""
        yield from self.until(self._is_settled)
        yield from self.renewed()

    def _is_settled(self) -> bool:
        record = self.record
        if record is None or not self.world.is_well():
            return False
        return self.world.plan.spec.durability is not Durability.SYNC or bool(record.sync_set)

    def renewed(self) -> Moves:
        """Wait until the next renewal has committed and its response has arrived."""
        before = self.record
        yield from self.until(lambda: self.record != before, 3.0)
        yield 0.03

    # ------------------------------------------------------------------ links

    def part(self, one: str, others: Iterable[str]) -> None:
        """Cut the links between the host and each of `others`, in both directions."""
        for other in others:
            self.world.network.cut(one, other)
            self.world.network.cut(other, one)
        self.world.changed()

    def join(self, one: str, others: Iterable[str]) -> None:
        for other in others:
            self.world.network.cuts.difference_update({(one, other), (other, one)})
        self.world.changed()

    def part_from_consul(self, host: Host) -> None:
        self.part(host.name, self.world.consul.servers)

    def isolate(self, host: Host) -> None:
        self.part(host.name, [name for name in self.world.hosts if name != host.name])

    # ------------------------------------------------------------------ Consul

    def gate(self, concerns: Callable[[Request], bool], fate: Fate, then: Callable[[], None] = lambda: None, times: int = 1) -> None:
        """Apply `interception` to the next `times` writes that match. `on_match` is called when each of them reaches Consul's leader."""
        left = [times]

        def meet(request: Request) -> Fate | None:
            if not left[0] or not concerns(request):
                return None
            left[0] -= 1
            self.world.after(0.0, then)
            return fate

        self.world.consul.gates.append(meet)

    def copy_of(self, concerns: Callable[[Request], bool]) -> Callable[[], None]:
        """Record the next write that matches, and return a function that delivers a duplicate of it."""
        kept: list[Request] = []

        def keep(request: Request) -> None:
            if not kept and concerns(request):
                kept.append(request)

        def arrive() -> None:
            for request in kept:
                self.world.consul.do(request)

        self.world.consul.gates.append(keep)
        return arrive

    def restore(self, image: Image) -> None:
        """Restore Consul from the backup. The group then needs an operator."""
        self.world.images = [image]
        self.world.needs_person = True
        self.world.consul.restore()

    def vote_of(self, voter: str) -> VoteValue | None:
        entry = self.world.consul.store.entries.get(vote_key(GROUP, voter))
        return None if entry is None else decode(VoteValue, entry.value)

    def says_down(self, voter: str) -> bool:
        vote = self.vote_of(voter)
        record = self.record
        return vote is not None and record is not None and vote.down and vote.epoch == record.epoch

    # ------------------------------------------------------------------ faults and expectations

    def at_step(self, command: str, step: str, then: Callable[[Host], None]) -> None:
        """Call `callback` whenever an agent is about to run this step of this command."""
        world = self.world
        before = self.world.passing

        def passing(host: Host, name: str, about: str) -> None:
            before(host, name, about)
            if (name, about) == (command, step):
                then(host)

        world.passing = passing  # type: ignore[method-assign, assignment]

    def strike(self, kind: str, host: Host, length_s: float = 0.0) -> None:
        """Inject one fault of this kind now."""
        self.world.say(host.name, f"FAULT {kind}", "as the schedule has it")
        STRIKES[kind](self.world, host, FaultEvent(self.world.now_s, kind, host.name, length_s, self.rng.random()))

    def ask(self, kind: IntentKind, node: str | None = None) -> None:
        """Submit an operator's request for the current epoch."""
        faults.ask(self.world, kind, node)

    def keep_frozen(self, host: Host, for_s: float) -> None:
        """Freeze the host's service (SIGSTOP) for `duration_s`, including any process that is started in its place."""
        end_s = self.world.now_s + for_s

        def again() -> None:
            host.database.is_frozen = host.database.is_running and self.world.now_s < end_s
            if self.world.now_s < end_s:
                self.world.after(0.02, again)

        again()

    def expect(self, holds: object, invariant: str, otherwise: str) -> None:
        if not holds:
            self.world.invariants.broken(invariant, otherwise)

    def somebody_leads(self, otherwise: str, within_s: float = 20.0) -> Moves:
        """Wait until a member serves clients, and fail with `message` if none does in time."""

        def leads() -> bool:
            return any(host.database.serves for host in self.world.members)

        yield from self.until(leads, within_s)
        if not leads():
            self.world.invariants.broken("progress-after-heal", otherwise)

    def another_leads(self, than: Host, otherwise: str, within_s: float = 20.0) -> Moves:
        """Wait until a member other than `former_leader` is the primary, and fail with `message` if none is in time."""
        yield from self.until(lambda: self.is_led_by_another(than), within_s)
        if not self.is_led_by_another(than):
            self.world.invariants.broken("progress-after-heal", otherwise)

    def is_led_by_another(self, than: Host) -> bool:
        """Return whether a member other than `former_leader` is a primary."""
        return any(host is not than and host.database.state is ServiceState.PRIMARY for host in self.world.members)


def writes_lease(request: Request, host: Host, fits: Callable[[LeaseRecord], bool] = lambda _: True) -> bool:
    """Return whether the request is a write of the lease by `host`, with a record that `matches` accepts."""
    value = _value_of(request, lease_key(GROUP))
    return request.host is host and value is not None and fits(decode_record(value))


def writes_vote(request: Request, host: Host, *, down: bool) -> bool:
    value = _value_of(request, vote_key(GROUP, host.name))
    vote = None if value is None else decode(VoteValue, value)
    return vote is not None and vote.down is down


def writes_heartbeat(request: Request, host: Host) -> bool:
    return request.host is host and _value_of(request, member_key(GROUP, host.name)) is not None


def writes_receipt(request: Request, host: Host) -> bool:
    return _value_of(request, receipt_key(GROUP, host.name)) is not None


def _value_of(request: Request, key: str) -> bytes | None:
    operations: Iterable[Operation] = request.transaction
    return next((op.value for op in operations if op.key == key and op.value is not None), None)


def play(plan: Plan, moves: Callable[[Stage], Moves], seed: int, *, keeps_trace: bool = False) -> World:
    """Return a world in which the script has started. Its code up to the first wait runs before any agent starts.

    Every host gets an empty state directory. An agent cannot distinguish a missing directory from a lost one, and would have to assume that
    it had sent failsafe acknowledgements.
    """
    world = World(plan, keeps_trace=keeps_trace)
    for host in world.hosts.values():
        host.disk.state = GroupState()
    script = moves(Stage(world, Random(seed)))  # noqa: S311 - a simulation is seeded, not secret

    def go_on() -> None:
        wait = next(script, None)
        if isinstance(wait, int | float):
            world.after(wait, go_on)
        elif wait is not None:
            look(wait)

    def look(what: Callable[[], bool]) -> None:
        if what():
            go_on()
        else:
            world.after(LOOK_S, lambda: look(what))

    go_on()
    return world

"""Helpers for directed schedules: hosts by role, and precise faults that random runs rarely produce.

A schedule is a generator that runs beside the world: it yields how long it waits, or what it waits for, and does its moves in between.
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
"""How often a schedule looks whether what it waits for has come."""
WITHIN_S = 15.0

Wait = float | Callable[[], bool]
Moves = Iterator[Wait]


@dataclass(slots=True)
class Stage:
    """The world as a directed schedule sees it. `rng` makes each seed a different variant of the schedule."""

    world: World
    rng: Random

    # ------------------------------------------------------------------ who is who

    @property
    def record(self) -> LeaseRecord | None:
        entry = self.world.consul.store.entries.get(lease_key(GROUP))
        return None if entry is None else decode_lease(entry.value)

    def cast(self) -> tuple[Host, Host, Host]:
        """The holder, the standby that may be elected after it, and the third host."""
        record = self.record
        assert record is not None
        holder = self.world.hosts[record.holder]
        others = [host for host in self.world.voters if host is not holder]
        promised = [host for host in others if record.sync_set and host.name in record.sync_set]
        heir = promised[0] if promised else next(host for host in others if host.is_member)
        return holder, heir, next(host for host in others if host is not heir)

    # ------------------------------------------------------------------ waiting

    def until(self, what: Callable[[], bool], within_s: float = WITHIN_S) -> Moves:
        """Until it is so, or the time is over: a schedule whose way is barred goes on, and proves that it was barred."""
        end_s = self.world.now_s + within_s
        yield lambda: what() or self.world.now_s >= end_s

    def led(self) -> Moves:
        """A primary that all follow, in `sync` with a standby that is promised; and just renewed."""
        yield from self.until(self._is_settled)
        yield from self.renewed()

    def _is_settled(self) -> bool:
        record = self.record
        if record is None or not self.world.is_well():
            return False
        return self.world.plan.spec.durability is not Durability.SYNC or bool(record.sync_set)

    def renewed(self) -> Moves:
        """The next renewal has committed, and its answer has come."""
        before = self.record
        yield from self.until(lambda: self.record != before, 3.0)
        yield 0.03

    # ------------------------------------------------------------------ links

    def part(self, one: str, others: Iterable[str]) -> None:
        """Nothing passes between them, in either direction."""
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
        """What becomes of the next write (or so many) that it concerns; `then` is done as it reaches Consul's leader."""
        left = [times]

        def meet(request: Request) -> Fate | None:
            if not left[0] or not concerns(request):
                return None
            left[0] -= 1
            self.world.after(0.0, then)
            return fate

        self.world.consul.gates.append(meet)

    def copy_of(self, concerns: Callable[[Request], bool]) -> Callable[[], None]:
        """Of the first write that it concerns from now on; what is returned has the copy arrive."""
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
        """Consul comes back as it was then: the group then needs an operator."""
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

    # ------------------------------------------------------------------ moves

    def at_step(self, command: str, step: str, then: Callable[[Host], None]) -> None:
        """Do something as any agent is about to do this step of such a command."""
        world = self.world
        before = self.world.passing

        def passing(host: Host, name: str, about: str) -> None:
            before(host, name, about)
            if (name, about) == (command, step):
                then(host)

        world.passing = passing  # type: ignore[method-assign, assignment]

    def strike(self, kind: str, host: Host, length_s: float = 0.0) -> None:
        """One fault of the table, now."""
        self.world.say(host.name, f"FAULT {kind}", "as the schedule has it")
        STRIKES[kind](self.world, host, FaultEvent(self.world.now_s, kind, host.name, length_s, self.rng.random()))

    def ask(self, kind: IntentKind, node: str | None = None) -> None:
        """An operator wants something of this epoch."""
        faults.ask(self.world, kind, node)

    def keep_frozen(self, host: Host, for_s: float) -> None:
        """SIGSTOP its service, and whatever is started in its place, for so long."""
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
        """Wait for it. `otherwise`: what it means when nobody does."""

        def leads() -> bool:
            return any(host.database.serves for host in self.world.members)

        yield from self.until(leads, within_s)
        if not leads():
            self.world.invariants.broken("progress-after-heal", otherwise)

    def another_leads(self, than: Host, otherwise: str, within_s: float = 20.0) -> Moves:
        """Wait until somebody else does. `otherwise`: what it means when nobody does."""
        yield from self.until(lambda: self.is_led_by_another(than), within_s)
        if not self.is_led_by_another(than):
            self.world.invariants.broken("progress-after-heal", otherwise)

    def is_led_by_another(self, than: Host) -> bool:
        """Somebody else takes writes."""
        return any(host is not than and host.database.state is ServiceState.PRIMARY for host in self.world.members)


def writes_lease(request: Request, host: Host, fits: Callable[[LeaseRecord], bool] = lambda _: True) -> bool:
    """Whether this host writes the lease by it, with such a record."""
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
    """A world in which the schedule is under way. What comes before its first wait is done before anything runs.

    No agent is new on its host: of a state folder that was never there, too, nobody knows what it once promised.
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

"""A group of stepped hosts (host.py), with the store, the messages in flight, the time and the fault.

`steps` yields every possible next step of a state. Time advances in ticks, and only when no urgent step is left. So nothing is late except
through the fault, which delays one message, one host's agent or one host's links for any length of time. The invariants are checked in
every state, and at each commit and promotion.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple, cast

from agent.coordination.coordinator import Committed, Refused
from agent.decision.failsafe import Question
from agent.decision.lease import LeaseState
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.simulation.stepped.beginning import Configuration, begin
from agent.simulation.stepped.host import Event, Facts, Setting
from agent.simulation.stepped.states import Hosts, Stores

WAITS_TICKS = {"write": 2, "read": 2, "reply": 2, "look": 2, "await": 1}
"""The number of ticks after which the sender of each kind of message times out."""


class Message(NamedTuple):
    """A message in flight for `host`. `is_orphan` means that its response is not awaited, and `is_held` that the fault delays it."""

    kind: str
    host: int
    number: int
    said: object
    age: int = 0
    is_orphan: bool = False
    is_held: bool = False


class Trouble(NamedTuple):
    """The fault state: the remaining budget, the frozen agent and the host whose links are cut (-1 for none).

    With `is_store_only`, only that host's link to the coordinator is cut.
    """

    left: int
    frozen: int = -1
    cut: int = -1
    cut_apart: bool = False


class State(NamedTuple):
    """The state of the whole group, as indexes into the tables of host and store states."""

    tick: int
    hosts: tuple[int, ...]
    store: int
    messages: tuple[int, ...]
    trouble: Trouble


class Step(NamedTuple):
    """A possible next step: its host, its message type and the resulting state. `is_urgent` means that no time can pass before it."""

    label: str
    host: int
    of: str
    state: State
    is_urgent: bool = True


class Broken(AssertionError):
    """A step violated an invariant."""

    def __init__(self, invariant: str, sentence: str) -> None:
        super().__init__(f"{invariant}: {sentence}")
        self.invariant = invariant
        self.sentence = sentence


def _is_doomed(transaction: Transaction, entries: Mapping[str, Entry]) -> bool:
    """Return whether the transaction can never succeed, because an index that it checks has changed and indexes never repeat."""
    return any(_index(entries, op) != op.index for op in transaction if op.verb in (Verb.CHECK_INDEX, Verb.CAS))


def _index(entries: Mapping[str, Entry], operation: Operation) -> int:
    entry = entries.get(operation.key)
    return 0 if entry is None else entry.index


class SteppedGroup:
    """The transition system of one configuration."""

    def __init__(self, configuration: Configuration) -> None:
        self.configuration = configuration
        self.names = configuration.spec.voters
        self.stores = Stores([])
        beginning = begin(configuration)
        first = self.stores.add(beginning.store)
        self.hosts = [
            Hosts(Setting(name, beginning.spec, configuration.tick_s, rate, self.stores.snapshots, name in configuration.may_see), kept)
            for name, rate, kept in beginning.hosts
        ]
        self.messages: list[Message] = []
        self._message_numbers: dict[Message, int] = {}
        cut = -1 if configuration.cut_off is None else self.names.index(configuration.cut_off)
        self.first = State(0, (0,) * len(self.names), first, (), Trouble(configuration.faults, cut=cut, cut_apart=cut >= 0))

    def beginning(self) -> State:
        """Return the state from which all schedules are explored."""
        state = self.first
        while state.tick < self.configuration.from_tick:
            state = next(step.state for step in self.steps(state) if step.is_urgent)
        return state

    # ------------------------------------------------------------------ helpers

    def facts(self, state: State, host: int) -> Facts:
        return self.hosts[host].all[state.hosts[host]].facts

    def _number(self, message: Message) -> int:
        number = self._message_numbers.get(message)
        if number is None:
            number = self._message_numbers[message] = len(self.messages)
            self.messages.append(message)
        return number

    def _swap(self, state: State, old: int | None, *new: Message) -> State:
        """Return the state with the message `old` removed and the messages `new` added."""
        messages = list(state.messages)
        if old is not None:
            messages.remove(old)
        return state._replace(messages=tuple(sorted([*messages, *map(self._number, new)])))

    def _hears(self, state: State, host: int) -> bool:
        """Return whether the host's agent is running and can receive a message."""
        return state.trouble.frozen != host and self.facts(state, host).is_up

    def _reaches_store(self, state: State, host: int) -> bool:
        return state.trouble.cut != host

    def _reach(self, state: State, one: int, other: int) -> bool:
        trouble = state.trouble
        return trouble.cut_apart or trouble.cut not in (one, other)

    def _moved(self, state: State, host: int, event: Event) -> State:
        """Return the state after one step of a host, including the messages that it sent."""
        number, sent = self.hosts[host].move(state.hosts[host], event)
        state = state._replace(hosts=(*state.hosts[:host], number, *state.hosts[host + 1 :]))
        if not sent:
            return state
        new: list[Message] = []
        for kind, asked, said in sent:
            if kind == "ask":
                target, question = cast("tuple[str, Question]", said)
                new.append(Message("ask", host, asked, (self.names.index(target), question)))
                new.append(Message("await", host, asked, None))
            elif kind == "say":
                asker, answer = cast("tuple[str, object]", said)
                new.append(Message("said", self.names.index(asker), asked, (host, answer)))
            else:
                new.append(Message(kind, host, asked, said))
        return self._swap(state, None, *new)

    # ------------------------------------------------------------------ next steps

    def steps(self, state: State) -> Iterator[Step]:
        """Yield every possible next step. Raise `InvariantViolation` if one violates an invariant."""
        waits = False
        for step in self._work(state):
            waits = waits or step.is_urgent
            yield step
        if not waits and state.tick < self.configuration.ticks:
            yield self._tick(state)
        yield from self._troubles(state)

    def _work(self, state: State) -> Iterator[Step]:
        for host in range(len(self.names)):
            yield from self._own_steps(state, host)
        for number in dict.fromkeys(state.messages):
            message = self.messages[number]
            step = self._deliver(state, number, message)
            if step is not None:
                yield step
            if self._is_overdue(message) and self._hears(state, message.host):
                yield self._give_up(state, number, message)

    def _own_steps(self, state: State, host: int) -> Iterator[Step]:
        local = self.hosts[host].all[state.hosts[host]]
        frozen = state.trouble.frozen == host
        for label, event, is_urgent, needs_agent in local.own:
            if not (frozen and needs_agent):
                yield Step(label, host, "", self._moved(state, host, event), is_urgent)
        if local.facts.is_promoting:
            yield Step("its promotion ends", host, "", self._promoted(state, host))
        if local.facts.is_up and not frozen:
            yield from self._asking(state, host, local.facts)

    def _asking(self, state: State, host: int, facts: Facts) -> Iterator[Step]:
        if facts.may_see:
            yield Step("sees that the leader accepts writes", host, "", self._moved(state, host, ("see",)), is_urgent=False)
        if not self._reaches_store(state, host):
            return
        if facts.is_looking:
            return
        if facts.session not in self.stores.sessions[state.store]:
            yield Step("opens a session", host, "", self._new_session(state, host))
        if (not facts.looked or facts.read_index != self.stores.snapshots[state.store].index) and not self._is_looking(state, host):
            event = ("look", facts.floor, facts.read_index, state.store)
            yield Step("reads the store", host, "", self._moved(state, host, event))

    def _is_looking(self, state: State, host: int) -> bool:
        """Return whether the fault is delaying a read of this host."""
        return any(self.messages[m].kind == "look" and self.messages[m].host == host for m in state.messages)

    def _new_session(self, state: State, host: int) -> State:
        store = self.stores.store(state.store)
        session = f"{self.names[host]}#{len(store.sessions)}.{store.index}"
        store.sessions.add(session)
        return self._moved(state._replace(store=self.stores.add(store)), host, ("session", session))

    def _is_overdue(self, message: Message) -> bool:
        return not message.is_orphan and message.age >= WAITS_TICKS.get(message.kind, 1_000)

    def _give_up(self, state: State, number: int, message: Message) -> Step:
        """Return the step in which the sender times out. A write may still be executed later."""
        late = () if message.kind != "write" else (message._replace(is_orphan=True, age=0, is_held=False),)
        after = self._swap(state, number, *late)
        label = "waits no longer"
        if message.kind == "look" or message.number not in self.facts(state, message.host).waits:
            return Step(label, message.host, message.kind, after)
        kind = "ask" if message.kind == "await" else message.kind
        return Step(label, message.host, message.kind, self._moved(after, message.host, ("lost", message.number, kind)))

    def _deliver(self, state: State, number: int, message: Message) -> Step | None:
        """Return the step that advances a message, or None if it cannot advance now."""
        host = message.host
        kind = message.kind
        if kind == "ask":
            return self._question(state, number, message)
        if kind == "said":
            return self._answer(state, number, message)
        if kind == "await" or not self._reaches_store(state, host):
            return None
        in_hurry = not message.is_held
        if kind in ("write", "read"):
            return Step("reaches the store", host, kind, self._serve(state, number, message), in_hurry)
        if not self._hears(state, host) and not self._starts_waiting(state, message):
            return None
        event: Event = ("reply", message.number, message.said) if kind == "reply" else ("look", *cast("Event", message.said))
        return Step("arrives", host, kind, self._moved(self._swap(state, number), host, event), in_hurry)

    def _starts_waiting(self, state: State, message: Message) -> bool:
        """Return whether the message is a reply that a starting agent is waiting for, which it can receive before it is up."""
        facts = self.facts(state, message.host)
        return state.trouble.frozen != message.host and facts.is_alive and message.number in facts.waits and message.kind == "reply"

    def _question(self, state: State, number: int, message: Message) -> Step | None:
        target, question = cast("tuple[int, Question]", message.said)
        if not self._hears(state, target) or not self._reach(state, message.host, target):
            return None
        event = ("question", self.names[message.host], message.number, question)
        return Step("is asked for a promise", target, "ask", self._moved(self._swap(state, number), target, event), not message.is_held)

    def _answer(self, state: State, number: int, message: Message) -> Step | None:
        source, answer = cast("tuple[int, object]", message.said)
        if not self._hears(state, message.host) or not self._reach(state, source, message.host):
            return None
        rest = self._swap(state, number)
        label = "hears what a voter says"
        if message.number not in self.facts(state, message.host).waits:
            return Step(label, message.host, "said", rest, not message.is_held)
        waited = next(m for m in state.messages if self.messages[m][:3] == ("await", message.host, message.number))
        event = ("reply", message.number, answer)
        return Step(label, message.host, "said", self._moved(self._swap(rest, waited), message.host, event), not message.is_held)

    # ------------------------------------------------------------------ the store

    def _serve(self, state: State, number: int, message: Message) -> State:
        """Return the state after the coordinator has executed the request."""
        if message.kind == "read":
            return self._swap(state, number, message._replace(kind="reply", said=state.store, is_held=False))
        store = self.stores.store(state.store)
        result: Committed | Refused = store.run(cast("Transaction", message.said))
        rest = self._swap(state, number)
        if isinstance(result, Committed):
            after = self.stores.add(store)
            self._committed(state, after)
            orphans = [m for m in rest.messages if self.messages[m].kind == "write" and self.messages[m].is_orphan]
            gone = {m for m in orphans if _is_doomed(cast("Transaction", self.messages[m].said), store.entries)}
            rest = rest._replace(store=after, messages=tuple(m for m in rest.messages if m not in gone))
        else:
            result = replace(result, reason="refused")
        return rest if message.is_orphan else self._swap(rest, None, message._replace(kind="reply", said=result, is_held=False))

    def _committed(self, before: State, after: int) -> None:
        """Check a commit.

        The lease must only advance, and change hands only with a quorum's votes. A node whose failsafe acknowledgement still binds it must
        not take it.
        """
        old = self.stores.record(before.store)
        new = self.stores.record(after)
        if new == old:
            return
        if (new.epoch, new.sequence) <= (old.epoch, old.sequence) and new.epoch == old.epoch:
            raise Broken("epoch-monotonic", f"{new.holder} wrote epoch {new.epoch}, sequence {new.sequence} after sequence {old.sequence}")
        if new.epoch < old.epoch:
            raise Broken("epoch-monotonic", f"{new.holder} wrote epoch {new.epoch} after epoch {old.epoch}")
        if new.holder == old.holder or old.state is not LeaseState.HELD:
            return
        votes = self.stores.votes_down(before.store, old.voters, old.epoch)
        if len(votes) < old.votes_needed:
            raise Broken("quorate-action", f"{new.holder} took epoch {new.epoch} with {len(votes)} of {old.votes_needed} votes")
        bound = self.facts(before, self.names.index(new.holder)).bound
        if bound is not None and bound >= old.epoch:
            raise Broken("vote-or-promise", f"{new.holder} took epoch {new.epoch} over, having promised {old.holder} not to")

    # ------------------------------------------------------------------ time

    def _tick(self, state: State) -> Step:
        hosts = tuple(self.hosts[host].move(number, ("tick",))[0] for host, number in enumerate(state.hosts))
        messages = tuple(sorted(self._number(_older(self.messages[m])) for m in state.messages))
        return Step("time goes by", -1, "", state._replace(tick=state.tick + 1, hosts=hosts, messages=messages))

    # ------------------------------------------------------------------ the fault

    def _troubles(self, state: State) -> Iterator[Step]:
        trouble = state.trouble
        if trouble.frozen >= 0:
            yield self._trouble(state, "its agent is thawed", trouble.frozen, trouble._replace(frozen=-1))
        if trouble.cut >= 0:
            yield self._trouble(state, "its links are restored", trouble.cut, trouble._replace(cut=-1, cut_apart=False))
        if not trouble.left or state.tick >= self.configuration.fault_ticks:
            return
        spent = trouble._replace(left=trouble.left - 1)
        struck = self.configuration.struck
        for host in (host for host, name in enumerate(self.names) if struck is None or name in struck):
            yield from self._strikes(state._replace(trouble=spent), host)
        for number in dict.fromkeys(state.messages):
            message = self.messages[number]
            if "hold" in self.configuration.kinds and message.kind != "await" and not message.is_held and not message.is_orphan:
                held = self._swap(state._replace(trouble=spent), number, message._replace(is_held=True))
                yield Step("FAULT is held", message.host, message.kind, held, is_urgent=False)

    def _trouble(self, state: State, label: str, host: int, trouble: Trouble) -> Step:
        return Step(label, host, "", state._replace(trouble=trouble), is_urgent=False)

    def _strikes(self, state: State, host: int) -> Iterator[Step]:
        facts = self.facts(state, host)
        kinds = self.configuration.kinds
        trouble = state.trouble
        if "crash" in kinds and facts.is_alive:
            yield Step("FAULT its agent dies", host, "", self._crashed(state, host), is_urgent=False)
        if "service" in kinds and facts.is_running:
            yield Step("FAULT its service dies", host, "", self._moved(state, host, ("kill",)), is_urgent=False)
        if "freeze" in kinds and facts.is_alive and trouble.frozen < 0:
            yield self._trouble(state, "FAULT its agent freezes", host, trouble._replace(frozen=host))
        if "cut" in kinds and trouble.cut < 0:
            yield self._trouble(state, "FAULT all its links are cut", host, trouble._replace(cut=host))
            yield self._trouble(state, "FAULT it is cut from the store", host, trouble._replace(cut=host, cut_apart=True))
        if "session" in kinds and facts.session in self.stores.sessions[state.store]:
            yield Step("FAULT its session ends", host, "", self._session_ends(state, facts.session or ""), is_urgent=False)
        if "stale" in kinds and facts.is_up and trouble.frozen != host and not facts.looked and self._reaches_store(state, host):
            look = Message("look", host, 0, (facts.floor, facts.read_index, state.store), is_held=True)
            if not self._is_looking(state, host):
                yield Step("FAULT a reading of it is held", host, "", self._swap(state, None, look), is_urgent=False)

    def _crashed(self, state: State, host: int) -> State:
        """Return the state after the host's agent dies. Its requests may still be executed, and the replies to it are dropped."""
        kept: list[int] = []
        for number in state.messages:
            message = self.messages[number]
            if message.host != host or message.kind == "ask":
                kept.append(number)
            elif message.kind == "write":
                kept.append(self._number(message._replace(is_orphan=True, age=0, is_held=False)))
        return self._moved(state._replace(messages=tuple(sorted(kept))), host, ("crash",))

    def _session_ends(self, state: State, session: str) -> State:
        store = self.stores.store(state.store)
        store.end_session(session)
        return state._replace(store=self.stores.add(store))

    # ------------------------------------------------------------------ invariants

    def _promoted(self, state: State, host: int) -> State:
        for other, name in enumerate(self.names):
            believes = self.facts(state, other).believes
            if other != host and believes is not None:
                raise Broken(
                    "fence-before-promote", f"{self.names[host]} was promoted while {name} holds epoch {believes} by its own clocks"
                )
        return self._moved(state, host, ("promoted",))

    def check(self, state: State) -> None:
        """Raise `InvariantViolation` if the state violates an invariant."""
        all_facts = [self.facts(state, host) for host in range(len(self.names))]
        writers = [name for name, facts in zip(self.names, all_facts, strict=True) if facts.is_writable]
        if len(writers) > 1:
            raise Broken("single-writer", f"{' and '.join(writers)} accept writes at the same time")
        record = self.stores.record(state.store)
        for name, facts in zip(self.names, all_facts, strict=True):
            is_bound_to_leader = facts.bound == record.epoch and record.state is LeaseState.HELD
            if is_bound_to_leader and self.stores.votes_down(state.store, (name,), record.epoch):
                raise Broken(
                    "vote-or-promise", f"{name} has promised {record.holder} its epoch {record.epoch}, and its vote against it stands"
                )


def _older(message: Message) -> Message:
    return message if message.is_orphan or message.age >= 2 else message._replace(age=message.age + 1)

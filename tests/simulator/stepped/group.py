"""A group of stepped hosts (host.py), with the store, the messages in flight, the time and the fault.

`steps` yields every possible next step of a state. Time advances in ticks, and only when no urgent step is left. So nothing is late except
through the fault, which delays one message, one host's agent or one host's links for any length of time. The invariants are checked in
every state, and at each commit and promotion.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple, cast

from agent.coordination.coordinator import Committed, Refused
from agent.decision.lease import LeaseState
from agent.decision.promise import PromiseRequest
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from tests.simulator.scheduler import InvariantViolation
from tests.simulator.stepped.host import Event, HostFacts
from tests.simulator.stepped.host_state import HostSettings
from tests.simulator.stepped.initial_state import Configuration, initial_state
from tests.simulator.stepped.states import HostStateTable, StoreStateTable

TIMEOUT_TICKS = {"write": 2, "read": 2, "reply": 2, "look": 2, "await": 1}
"""The number of ticks after which the sender of each kind of message times out."""


class Message(NamedTuple):
    """A message in flight for `host`. `is_orphan` means that its response is not awaited, and `is_held` that the fault delays it."""

    kind: str
    host: int
    number: int
    payload: object
    age: int = 0
    is_orphan: bool = False
    is_held: bool = False


class FaultState(NamedTuple):
    """The fault state: the remaining budget, the frozen agent and the host whose links are cut (-1 for none).

    With `is_store_only`, only that host's link to the coordinator is cut.
    """

    remaining: int
    frozen_host: int = -1
    cut_host: int = -1
    is_store_only: bool = False


class State(NamedTuple):
    """The state of the whole group, as indexes into the tables of host and store states."""

    tick: int
    hosts: tuple[int, ...]
    store: int
    messages: tuple[int, ...]
    fault_state: FaultState


class Step(NamedTuple):
    """A possible next step: its host, its message type and the resulting state. `is_urgent` means that no time can pass before it."""

    label: str
    host: int
    message_kind: str
    state: State
    is_urgent: bool = True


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
        self.stores = StoreStateTable([])
        initial = initial_state(configuration)
        first_store = self.stores.add(initial.store)
        self.hosts = [
            HostStateTable(
                HostSettings(name, initial.spec, configuration.tick_s, rate, self.stores.snapshots, name in configuration.may_see_primary),
                snapshot,
            )
            for name, rate, snapshot in initial.hosts
        ]
        self.messages: list[Message] = []
        self._message_ids: dict[Message, int] = {}
        cut = -1 if configuration.cut_off_host is None else self.names.index(configuration.cut_off_host)
        self.initial = State(
            0, (0,) * len(self.names), first_store, (), FaultState(configuration.faults, cut_host=cut, is_store_only=cut >= 0)
        )

    def start_state(self) -> State:
        """Return the state from which all schedules are explored."""
        state = self.initial
        while state.tick < self.configuration.from_tick:
            state = next(step.state for step in self.steps(state) if step.is_urgent)
        return state

    # ------------------------------------------------------------------ helpers

    def facts(self, state: State, host: int) -> HostFacts:
        return self.hosts[host].states[state.hosts[host]].facts

    def _message_id(self, message: Message) -> int:
        number = self._message_ids.get(message)
        if number is None:
            number = self._message_ids[message] = len(self.messages)
            self.messages.append(message)
        return number

    def _replace_message(self, state: State, old: int | None, *new: Message) -> State:
        """Return the state with the message `old` removed and the messages `new` added."""
        messages = list(state.messages)
        if old is not None:
            messages.remove(old)
        return state._replace(messages=tuple(sorted([*messages, *map(self._message_id, new)])))

    def _can_receive(self, state: State, host: int) -> bool:
        """Return whether the host's agent is running and can receive a message."""
        return state.fault_state.frozen_host != host and self.facts(state, host).is_up

    def _reaches_store(self, state: State, host: int) -> bool:
        return state.fault_state.cut_host != host

    def _are_linked(self, state: State, host: int, other: int) -> bool:
        fault_state = state.fault_state
        return fault_state.is_store_only or fault_state.cut_host not in (host, other)

    def _step_host(self, state: State, host: int, event: Event) -> State:
        """Return the state after one step of a host, including the messages that it sent."""
        number, sent = self.hosts[host].transition(state.hosts[host], event)
        state = state._replace(hosts=(*state.hosts[:host], number, *state.hosts[host + 1 :]))
        if not sent:
            return state
        new: list[Message] = []
        for kind, request_id, payload in sent:
            if kind == "ask":
                target, request = cast("tuple[str, PromiseRequest]", payload)
                new.append(Message("ask", host, request_id, (self.names.index(target), request)))
                new.append(Message("await", host, request_id, None))
            elif kind == "say":
                requester, reply = cast("tuple[str, object]", payload)
                new.append(Message("said", self.names.index(requester), request_id, (host, reply)))
            else:
                new.append(Message(kind, host, request_id, payload))
        return self._replace_message(state, None, *new)

    # ------------------------------------------------------------------ next steps

    def steps(self, state: State) -> Iterator[Step]:
        """Yield every possible next step. Raise `InvariantViolation` if one violates an invariant."""
        has_urgent_step = False
        for step in self._regular_steps(state):
            has_urgent_step = has_urgent_step or step.is_urgent
            yield step
        if not has_urgent_step and state.tick < self.configuration.ticks:
            yield self._tick(state)
        yield from self._fault_steps(state)

    def _regular_steps(self, state: State) -> Iterator[Step]:
        for host in range(len(self.names)):
            yield from self._local_steps(state, host)
        for number in dict.fromkeys(state.messages):
            message = self.messages[number]
            step = self._deliver(state, number, message)
            if step is not None:
                yield step
            if self._is_overdue(message) and self._can_receive(state, message.host):
                yield self._time_out(state, number, message)

    def _local_steps(self, state: State, host: int) -> Iterator[Step]:
        host_state = self.hosts[host].states[state.hosts[host]]
        is_frozen = state.fault_state.frozen_host == host
        for label, event, is_urgent, needs_agent in host_state.local_steps:
            if not (is_frozen and needs_agent):
                yield Step(label, host, "", self._step_host(state, host, event), is_urgent)
        if host_state.facts.is_promoting:
            yield Step("its promotion ends", host, "", self._finish_promotion(state, host))
        if host_state.facts.is_up and not is_frozen:
            yield from self._polling_steps(state, host, host_state.facts)

    def _polling_steps(self, state: State, host: int, facts: HostFacts) -> Iterator[Step]:
        if facts.may_see_primary:
            yield Step("sees that the leader accepts writes", host, "", self._step_host(state, host, ("see",)), is_urgent=False)
        if not self._reaches_store(state, host):
            return
        if facts.is_reading:
            return
        if facts.session not in self.stores.sessions[state.store]:
            yield Step("opens a session", host, "", self._new_session(state, host))
        if (not facts.has_read or facts.read_index != self.stores.snapshots[state.store].index) and not self._has_delayed_read(state, host):
            event = ("look", facts.min_index, facts.read_index, state.store)
            yield Step("reads the store", host, "", self._step_host(state, host, event))

    def _has_delayed_read(self, state: State, host: int) -> bool:
        """Return whether the fault is delaying a read of this host."""
        return any(self.messages[message_id].kind == "look" and self.messages[message_id].host == host for message_id in state.messages)

    def _new_session(self, state: State, host: int) -> State:
        store = self.stores.store(state.store)
        session = f"{self.names[host]}#{len(store.sessions)}.{store.index}"
        store.sessions.add(session)
        return self._step_host(state._replace(store=self.stores.add(store)), host, ("session", session))

    def _is_overdue(self, message: Message) -> bool:
        return not message.is_orphan and message.age >= TIMEOUT_TICKS.get(message.kind, 1_000)

    def _time_out(self, state: State, number: int, message: Message) -> Step:
        """Return the step in which the sender times out. A write may still be executed later."""
        orphaned_write = () if message.kind != "write" else (message._replace(is_orphan=True, age=0, is_held=False),)
        after = self._replace_message(state, number, *orphaned_write)
        label = "stops waiting"
        if message.kind == "look" or message.number not in self.facts(state, message.host).awaited_ids:
            return Step(label, message.host, message.kind, after)
        kind = "ask" if message.kind == "await" else message.kind
        return Step(label, message.host, message.kind, self._step_host(after, message.host, ("lost", message.number, kind)))

    def _deliver(self, state: State, number: int, message: Message) -> Step | None:
        """Return the step that advances a message, or None if it cannot advance now."""
        host = message.host
        kind = message.kind
        if kind == "ask":
            return self._deliver_promise_request(state, number, message)
        if kind == "said":
            return self._deliver_promise_reply(state, number, message)
        if kind == "await" or not self._reaches_store(state, host):
            return None
        is_urgent = not message.is_held
        if kind in ("write", "read"):
            return Step("reaches the store", host, kind, self._serve(state, number, message), is_urgent)
        if not self._can_receive(state, host) and not self._is_awaited_at_startup(state, message):
            return None
        event: Event = ("reply", message.number, message.payload) if kind == "reply" else ("look", *cast("Event", message.payload))
        return Step("arrives", host, kind, self._step_host(self._replace_message(state, number), host, event), is_urgent)

    def _is_awaited_at_startup(self, state: State, message: Message) -> bool:
        """Return whether the message is a reply that a starting agent is waiting for.

        An agent can receive such a reply before it has finished starting.
        """
        facts = self.facts(state, message.host)
        return (
            state.fault_state.frozen_host != message.host
            and facts.is_alive
            and message.number in facts.awaited_ids
            and message.kind == "reply"
        )

    def _deliver_promise_request(self, state: State, number: int, message: Message) -> Step | None:
        target, request = cast("tuple[int, PromiseRequest]", message.payload)
        if not self._can_receive(state, target) or not self._are_linked(state, message.host, target):
            return None
        event = ("question", self.names[message.host], message.number, request)
        return Step(
            "is asked for a promise",
            target,
            "ask",
            self._step_host(self._replace_message(state, number), target, event),
            not message.is_held,
        )

    def _deliver_promise_reply(self, state: State, number: int, message: Message) -> Step | None:
        source, reply = cast("tuple[int, object]", message.payload)
        if not self._can_receive(state, message.host) or not self._are_linked(state, source, message.host):
            return None
        remaining_state = self._replace_message(state, number)
        label = "receives a voter's response"
        if message.number not in self.facts(state, message.host).awaited_ids:
            return Step(label, message.host, "said", remaining_state, not message.is_held)
        awaiting = next(
            message_id for message_id in state.messages if self.messages[message_id][:3] == ("await", message.host, message.number)
        )
        event = ("reply", message.number, reply)
        return Step(
            label,
            message.host,
            "said",
            self._step_host(self._replace_message(remaining_state, awaiting), message.host, event),
            not message.is_held,
        )

    # ------------------------------------------------------------------ the store

    def _serve(self, state: State, number: int, message: Message) -> State:
        """Return the state after the coordinator has executed the request."""
        if message.kind == "read":
            return self._replace_message(state, number, message._replace(kind="reply", payload=state.store, is_held=False))
        store = self.stores.store(state.store)
        result: Committed | Refused = store.run(cast("Transaction", message.payload))
        remaining_state = self._replace_message(state, number)
        if isinstance(result, Committed):
            after = self.stores.add(store)
            self._check_commit(state, after)
            orphans = [
                message_id
                for message_id in remaining_state.messages
                if self.messages[message_id].kind == "write" and self.messages[message_id].is_orphan
            ]
            doomed = {
                message_id for message_id in orphans if _is_doomed(cast("Transaction", self.messages[message_id].payload), store.entries)
            }
            remaining_state = remaining_state._replace(
                store=after, messages=tuple(message_id for message_id in remaining_state.messages if message_id not in doomed)
            )
        else:
            result = replace(result, reason="refused")
        return (
            remaining_state
            if message.is_orphan
            else self._replace_message(remaining_state, None, message._replace(kind="reply", payload=result, is_held=False))
        )

    def _check_commit(self, before: State, after: int) -> None:
        """Check a commit.

        The lease must only advance, and change hands only with a quorum's votes. A node whose failsafe acknowledgement still binds it must
        not take it.
        """
        old = self.stores.record(before.store)
        new = self.stores.record(after)
        if new == old:
            return
        if (new.epoch, new.sequence) <= (old.epoch, old.sequence) and new.epoch == old.epoch:
            raise InvariantViolation(
                "epoch-monotonic", f"{new.holder} wrote epoch {new.epoch}, sequence {new.sequence} after sequence {old.sequence}"
            )
        if new.epoch < old.epoch:
            raise InvariantViolation("epoch-monotonic", f"{new.holder} wrote epoch {new.epoch} after epoch {old.epoch}")
        if new.holder == old.holder or old.state is not LeaseState.HELD:
            return
        votes = self.stores.votes_down(before.store, old.voters, old.epoch)
        if len(votes) < old.votes_needed:
            raise InvariantViolation("quorate-action", f"{new.holder} took epoch {new.epoch} with {len(votes)} of {old.votes_needed} votes")
        promised_epoch = self.facts(before, self.names.index(new.holder)).promised_epoch
        if promised_epoch is not None and promised_epoch >= old.epoch:
            raise InvariantViolation("vote-or-promise", f"{new.holder} took epoch {new.epoch} over, having promised {old.holder} not to")

    # ------------------------------------------------------------------ time

    def _tick(self, state: State) -> Step:
        hosts = tuple(self.hosts[host].transition(number, ("tick",))[0] for host, number in enumerate(state.hosts))
        messages = tuple(sorted(self._message_id(_aged(self.messages[message_id])) for message_id in state.messages))
        return Step("time goes by", -1, "", state._replace(tick=state.tick + 1, hosts=hosts, messages=messages))

    # ------------------------------------------------------------------ the fault

    def _fault_steps(self, state: State) -> Iterator[Step]:
        fault_state = state.fault_state
        if fault_state.frozen_host >= 0:
            yield self._fault_step(state, "its agent is thawed", fault_state.frozen_host, fault_state._replace(frozen_host=-1))
        if fault_state.cut_host >= 0:
            yield self._fault_step(
                state, "its links are restored", fault_state.cut_host, fault_state._replace(cut_host=-1, is_store_only=False)
            )
        if not fault_state.remaining or state.tick >= self.configuration.fault_ticks:
            return
        after_fault = fault_state._replace(remaining=fault_state.remaining - 1)
        targets = self.configuration.fault_targets
        for host in (host for host, name in enumerate(self.names) if targets is None or name in targets):
            yield from self._host_fault_steps(state._replace(fault_state=after_fault), host)
        for number in dict.fromkeys(state.messages):
            message = self.messages[number]
            if "hold" in self.configuration.kinds and message.kind != "await" and not message.is_held and not message.is_orphan:
                held = self._replace_message(state._replace(fault_state=after_fault), number, message._replace(is_held=True))
                yield Step("FAULT is held", message.host, message.kind, held, is_urgent=False)

    def _fault_step(self, state: State, label: str, host: int, fault_state: FaultState) -> Step:
        return Step(label, host, "", state._replace(fault_state=fault_state), is_urgent=False)

    def _host_fault_steps(self, state: State, host: int) -> Iterator[Step]:
        facts = self.facts(state, host)
        kinds = self.configuration.kinds
        fault_state = state.fault_state
        if "crash" in kinds and facts.is_alive:
            yield Step("FAULT its agent dies", host, "", self._crash_agent(state, host), is_urgent=False)
        if "service" in kinds and facts.is_running:
            yield Step("FAULT its service dies", host, "", self._step_host(state, host, ("kill",)), is_urgent=False)
        if "freeze" in kinds and facts.is_alive and fault_state.frozen_host < 0:
            yield self._fault_step(state, "FAULT its agent freezes", host, fault_state._replace(frozen_host=host))
        if "cut" in kinds and fault_state.cut_host < 0:
            yield self._fault_step(state, "FAULT all its links are cut", host, fault_state._replace(cut_host=host))
            yield self._fault_step(state, "FAULT it is cut from the store", host, fault_state._replace(cut_host=host, is_store_only=True))
        if "session" in kinds and facts.session in self.stores.sessions[state.store]:
            yield Step("FAULT its session ends", host, "", self._end_session(state, facts.session or ""), is_urgent=False)
        if "stale" in kinds and facts.is_up and fault_state.frozen_host != host and not facts.has_read and self._reaches_store(state, host):
            delayed_read = Message("look", host, 0, (facts.min_index, facts.read_index, state.store), is_held=True)
            if not self._has_delayed_read(state, host):
                yield Step("FAULT one of its reads is delayed", host, "", self._replace_message(state, None, delayed_read), is_urgent=False)

    def _crash_agent(self, state: State, host: int) -> State:
        """Return the state after the host's agent dies. Its requests may still be executed, and the replies to it are dropped."""
        surviving: list[int] = []
        for number in state.messages:
            message = self.messages[number]
            if message.host != host or message.kind == "ask":
                surviving.append(number)
            elif message.kind == "write":
                surviving.append(self._message_id(message._replace(is_orphan=True, age=0, is_held=False)))
        return self._step_host(state._replace(messages=tuple(sorted(surviving))), host, ("crash",))

    def _end_session(self, state: State, session: str) -> State:
        store = self.stores.store(state.store)
        store.end_session(session)
        return state._replace(store=self.stores.add(store))

    # ------------------------------------------------------------------ invariants

    def _finish_promotion(self, state: State, host: int) -> State:
        for other, name in enumerate(self.names):
            held_epoch = self.facts(state, other).held_epoch
            if other != host and held_epoch is not None:
                raise InvariantViolation(
                    "fence-before-promote", f"{self.names[host]} was promoted while {name} holds epoch {held_epoch} by its own clocks"
                )
        return self._step_host(state, host, ("promoted",))

    def check(self, state: State) -> None:
        """Raise `InvariantViolation` if the state violates an invariant."""
        all_facts = [self.facts(state, host) for host in range(len(self.names))]
        writers = [name for name, facts in zip(self.names, all_facts, strict=True) if facts.is_writable]
        if len(writers) > 1:
            raise InvariantViolation("single-writer", f"{' and '.join(writers)} accept writes at the same time")
        record = self.stores.record(state.store)
        for name, facts in zip(self.names, all_facts, strict=True):
            is_bound_to_leader = facts.promised_epoch == record.epoch and record.state is LeaseState.HELD
            if is_bound_to_leader and self.stores.votes_down(state.store, (name,), record.epoch):
                raise InvariantViolation(
                    "vote-or-promise", f"{name} has promised {record.holder} its epoch {record.epoch}, and its vote against it stands"
                )


def _aged(message: Message) -> Message:
    return message if message.is_orphan or message.age >= 2 else message._replace(age=message.age + 1)

"""Canonical keys for host states. Two states with the same key behave identically from then on, whenever they are reached.

A time is represented by its distance from now, and all times older than every timeout are equal. Values that exist only for display, such
as messages and since when a state has lasted, are omitted; everything else is included. A coroutine is represented by the position and the
local variables of each of its frames.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from types import FrameType

from agent.coordination.coordinator import Snapshot
from agent.coordination.reading import GroupReading
from agent.decision.lease import LeaseRecord, Terms
from agent.decision.memory import Memory
from agent.decision.view import Outcome
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.toolkit.instant import Instant

LONG_AGO_NS = 8_000_000_000
"""Longer than every timeout that a configuration of the explorer can reach."""
PLAIN = (str, int, float, bytes, bool, type(None), Enum, LeaseRecord, Terms)
TOOLS = (ExecutorContext, GroupRuntimeState)
"""Types whose state is included elsewhere in the key, or that have none."""
SAME_IN_ALL = frozenset({"group", "node", "incarnation", "beat", "routes", "told", "is_news", "observation"})
"""The fields that are equal in all states, or are always set again before they are read."""
NAMED_APART = frozenset({"in_flight", "sightings", "service"})

_FIELDS: dict[type, tuple[str, ...]] = {}


def _fields(kind: type) -> tuple[str, ...]:
    found = _FIELDS.get(kind)
    if found is None:
        found = _FIELDS[kind] = tuple(field.name for field in fields(kind))
    return found


class Namer:
    """Computes the canonical keys of values at the time `now`."""

    def __init__(self, now: Instant) -> None:
        self._now_ns = now.boot_ns

    def of(self, value: object) -> object:
        """Return the key of a value. A stateless object is represented by the name of its type."""
        if isinstance(value, PLAIN):
            return value
        if isinstance(value, Instant):
            return max(-LONG_AGO_NS, value.boot_ns - self._now_ns)
        if isinstance(value, tuple | list):
            return tuple([self.of(each) for each in value])
        if isinstance(value, Outcome):
            return value.ok, self.of(value.ended), value.failures
        if isinstance(value, GroupReading):
            members = tuple(sorted((name, member.state.value) for name, member in value.members.items()))
            return value.index, self.of(value.lease), members, self.of(value.votes)
        return self._of_other(value)

    def _of_other(self, value: object) -> object:
        if isinstance(value, Snapshot):
            return value.index, tuple([pair for pair in sorted(value.entries.items()) if "/members/" not in pair[0]])
        if isinstance(value, asyncio.Future):
            return self._future(value)
        if isinstance(value, Mapping):
            return tuple([(key, self.of(each)) for key, each in sorted(value.items())])
        if is_dataclass(value) and not isinstance(value, TOOLS):
            return (type(value).__name__, *[self.of(getattr(value, name)) for name in _fields(type(value))])
        return value if isinstance(value, frozenset) else type(value).__name__

    def _future(self, future: asyncio.Future[object]) -> object:
        if not future.done() or future.cancelled():
            return future.done()
        error = future.exception()
        return type(error).__name__ if error is not None else (True, self.of(future.result()))

    def task(self, task: asyncio.Task[object]) -> tuple[object, ...]:
        """Return the key of a task: the position and local variables of each suspended frame."""
        found: list[object] = []
        work: object = task.get_coro()
        while isinstance(work, Coroutine):
            frame: FrameType | None = getattr(work, "cr_frame", None)
            if frame is None:
                break
            held = tuple(
                [
                    (name, self.of(each))
                    for name, each in sorted(frame.f_locals.items())
                    if (frame.f_code.co_name, name) != ("_run", "number")  # the executor's counter does not affect behaviour
                ]
            )
            found.append((frame.f_code.co_name, frame.f_lasti, held))
            work = getattr(work, "cr_await", None)
        return tuple(found)

    def knowledge(self, knowledge: GroupRuntimeState) -> tuple[object, ...]:
        """Return the key of an agent's runtime state.

        Of a heartbeat it includes only when it last advanced, because its index changes with every tick.
        """
        sights = knowledge.sightings
        service = knowledge.service
        moved = tuple([(name, self.of(heard.at)) for name, heard in sorted(sights.moved.items())])
        plain = tuple([self.of(getattr(knowledge, name)) for name in _fields(GroupRuntimeState) if name not in SAME_IN_ALL | NAMED_APART])
        flying = tuple([self.of(flight) for flight in knowledge.in_flight.values()])
        seen = service.state, service.upstream, service.position, service.history, service.stopped_for_epoch, self.of(service.since)
        return *plain, flying, self.of(sights.sight), self.of(sights.answered), moved, seen

    def memory(self, memory: Memory) -> tuple[object, ...]:
        return tuple([self.of(getattr(memory, name)) for name in _fields(Memory) if name != "situation_since"])

"""Canonical names for host states. Two states with the same name behave identically from then on, whenever they are reached.

A moment is named by how long ago it was; one past every bound, simply as long ago. What is only for people (sentences, since
when a situation has its name) is left out; everything else is in. A coroutine is named by where each of its frames stands and what these
hold.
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
"""Every bound that a configuration of the explorer reaches is shorter."""
PLAIN = (str, int, float, bytes, bool, type(None), Enum, LeaseRecord, Terms)
TOOLS = (ExecutorContext, GroupRuntimeState)
"""Named elsewhere, or nothing by themselves."""
SAME_IN_ALL = frozenset({"group", "node", "incarnation", "beat", "routes", "told", "is_news", "observation"})
"""What no state differs in, or what is set anew before it is read."""
NAMED_APART = frozenset({"in_flight", "sightings", "service"})

_FIELDS: dict[type, tuple[str, ...]] = {}


def _fields(kind: type) -> tuple[str, ...]:
    found = _FIELDS.get(kind)
    if found is None:
        found = _FIELDS[kind] = tuple(field.name for field in fields(kind))
    return found


class Namer:
    """Computes the canonical names of values at the time `now`."""

    def __init__(self, now: Instant) -> None:
        self._now_ns = now.boot_ns

    def of(self, value: object) -> object:
        """The name of a value; of a tool, which holds nothing of its own, the name of its kind."""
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
        """Where a task stands."""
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
                    if (frame.f_code.co_name, name) != ("_run", "number")
                ]
            )
            found.append((frame.f_code.co_name, frame.f_lasti, held))
            work = getattr(work, "cr_await", None)
        return tuple(found)

    def knowledge(self, knowledge: GroupRuntimeState) -> tuple[object, ...]:
        """What an agent knows. Of a heartbeat only when it moved: its index is another one with each tick."""
        sights = knowledge.sightings
        service = knowledge.service
        moved = tuple([(name, self.of(heard.at)) for name, heard in sorted(sights.moved.items())])
        plain = tuple([self.of(getattr(knowledge, name)) for name in _fields(GroupRuntimeState) if name not in SAME_IN_ALL | NAMED_APART])
        flying = tuple([self.of(flight) for flight in knowledge.in_flight.values()])
        seen = service.state, service.upstream, service.position, service.history, service.stopped_for_epoch, self.of(service.since)
        return *plain, flying, self.of(sights.sight), self.of(sights.answered), moved, seen

    def memory(self, memory: Memory) -> tuple[object, ...]:
        return tuple([self.of(getattr(memory, name)) for name in _fields(Memory) if name != "situation_since"])

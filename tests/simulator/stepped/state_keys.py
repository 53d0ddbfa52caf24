"""Canonical keys for host states. Two states with the same key behave identically from then on, whenever they are reached.

A time is represented by its distance from now, and all times older than every timeout are equal. Values that exist only for display, such
as messages and since when a state has lasted, are omitted; everything else is included. A coroutine is represented by the position and the
local variables of each of its frames.
"""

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
from agent.group.context import ExecutorContext
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant

LONG_AGO_NS = 8_000_000_000
"""Longer than every timeout that a configuration of the explorer can reach."""
PLAIN_TYPES = (str, int, float, bytes, bool, type(None), Enum, LeaseRecord, Terms)
OPAQUE_TYPES = (ExecutorContext, GroupRuntimeState)
"""Types whose state is included elsewhere in the key, or that have none."""
IGNORED_FIELDS = frozenset({"group", "node", "incarnation", "beat", "vips", "last_hook_run", "has_changes", "observation"})
"""The fields that are equal in all states, or are always set again before they are read."""
SPECIAL_FIELDS = frozenset({"in_flight", "observed_times", "service"})

_FIELDS: dict[type, tuple[str, ...]] = {}


def _fields(dataclass_type: type) -> tuple[str, ...]:
    names = _FIELDS.get(dataclass_type)
    if names is None:
        names = _FIELDS[dataclass_type] = tuple(field.name for field in fields(dataclass_type))
    return names


class KeyBuilder:
    """Computes the canonical keys of values at the time `now`."""

    def __init__(self, now: Instant) -> None:
        self._now_ns = now.boot_ns

    def key_of(self, value: object) -> object:
        """Return the key of a value. A stateless object is represented by the name of its type."""
        if isinstance(value, PLAIN_TYPES):
            return value
        if isinstance(value, Instant):
            return max(-LONG_AGO_NS, value.boot_ns - self._now_ns)
        if isinstance(value, tuple | list):
            return tuple([self.key_of(item) for item in value])
        if isinstance(value, Outcome):
            return value.ok, self.key_of(value.ended_at), value.failures
        if isinstance(value, GroupReading):
            members = tuple(sorted((name, member.state.value) for name, member in value.members.items()))
            return value.index, self.key_of(value.lease), members, self.key_of(value.votes)
        return self._key_of_other(value)

    def _key_of_other(self, value: object) -> object:
        if isinstance(value, Snapshot):
            return value.index, tuple([pair for pair in sorted(value.entries.items()) if "/members/" not in pair[0]])
        if isinstance(value, asyncio.Future):
            return self._key_of_future(value)
        if isinstance(value, Mapping):
            return tuple([(key, self.key_of(item)) for key, item in sorted(value.items())])
        if is_dataclass(value) and not isinstance(value, OPAQUE_TYPES):
            return (type(value).__name__, *[self.key_of(getattr(value, name)) for name in _fields(type(value))])
        return value if isinstance(value, frozenset) else type(value).__name__

    def _key_of_future(self, future: asyncio.Future[object]) -> object:
        if not future.done() or future.cancelled():
            return future.done()
        error = future.exception()
        return type(error).__name__ if error is not None else (True, self.key_of(future.result()))

    def key_of_task(self, task: asyncio.Task[object]) -> tuple[object, ...]:
        """Return the key of a task: the position and local variables of each suspended frame."""
        frames: list[object] = []
        coroutine: object = task.get_coro()
        while isinstance(coroutine, Coroutine):
            frame: FrameType | None = getattr(coroutine, "cr_frame", None)
            if frame is None:
                break
            variables = tuple(
                [
                    (name, self.key_of(item))
                    for name, item in sorted(frame.f_locals.items())
                    if (frame.f_code.co_name, name) != ("_run", "number")  # the executor's counter does not affect behaviour
                ]
            )
            frames.append((frame.f_code.co_name, frame.f_lasti, variables))
            coroutine = getattr(coroutine, "cr_await", None)
        return tuple(frames)

    def key_of_runtime_state(self, runtime_state: GroupRuntimeState) -> tuple[object, ...]:
        """Return the key by which an agent's runtime state is compared with other explored states.

        For each heartbeat, the key includes only the time at which it last advanced, because its index changes with every tick.
        """
        observed_times = runtime_state.observed_times
        service = runtime_state.service
        heartbeat_times = tuple([(name, self.key_of(heartbeat.seen_at)) for name, heartbeat in sorted(observed_times.heartbeats.items())])
        field_keys = tuple(
            [
                self.key_of(getattr(runtime_state, name))
                for name in _fields(GroupRuntimeState)
                if name not in IGNORED_FIELDS | SPECIAL_FIELDS
            ]
        )
        running_commands = tuple([self.key_of(command) for command in runtime_state.in_flight.values()])
        service_key = (
            service.state,
            service.upstream,
            service.position,
            service.history,
            service.stopped_for_epoch,
            self.key_of(service.since),
        )
        return (
            *field_keys,
            running_commands,
            self.key_of(observed_times.observed_lease),
            self.key_of(observed_times.last_read_at),
            heartbeat_times,
            service_key,
        )

    def key_of_memory(self, memory: Memory) -> tuple[object, ...]:
        return tuple([self.key_of(getattr(memory, name)) for name in _fields(Memory) if name != "situation_since"])

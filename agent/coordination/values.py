"""The values that nodes store next to a group's lease (heartbeats, votes, bootstrap confirmations), and their encoding.

An unreadable value is treated as absent, and never causes an action.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, fields
from functools import lru_cache
from typing import ClassVar, TypeVar, cast

from agent.decision.lease import LeaseRecord, Position, UnreadableRecord, decode_record, member_key
from agent.decision.operator.order import Divergence, NodeEpochState
from agent.decision.transaction import Operation, Verb
from agent.decision.view import Branch, EndpointView, Inventory, LogicalSlots, PrimarySighting, RebuildProgress, ServiceState, Storage
from agent.toolkit.codec import CodecError, dumps, loads

DECODE_CACHE_SIZE = 128
"""The number of decoded values that are cached. All are frozen, so they can be shared."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class VipValue:
    """The state of one VIP or route on the reporting node: whether it is assigned there, and any conflicting host."""

    name: str
    present: bool | None
    rival: str = ""
    sentence: str = ""


@dataclass(frozen=True, slots=True)
class MemberValue:
    """A node's heartbeat, which describes its own service. `beat` increases with every write. `MemberView` documents the fields.

    A default must never change, because a heartbeat omits the fields that have their default value.
    """

    may_grow: ClassVar[bool] = True
    beat: int
    incarnation: str
    state: ServiceState
    position: Position | None = None
    history: tuple[Branch, ...] = ()
    stopped_for_epoch: int | None = None
    upstream: str | None = None
    receiving: bool = False
    system_identifier: str | None = None
    problem: str = ""
    paused_epoch: int | None = None
    standing: tuple[str, ...] = ()
    """The fences that are armed on that node."""
    routes: tuple[VipValue, ...] = ()
    signposts: tuple[EndpointView, ...] = ()
    version: str = ""
    witnessed: tuple[PrimarySighting, ...] = ()
    shared: tuple[str, ...] = ()
    promised_epoch: int | None = None
    leader_wrote_to: Position | None = None
    highest_epoch: int = 0
    highest_sequence: int = 0
    caution: str = ""
    refuses_writes: str = ""
    strangers: tuple[str, ...] = ()
    streams_as: str = ""
    is_reloaded: bool = False
    is_append_only: bool = False
    replays_late: bool = False
    pending_restore: str = ""
    archive_gap: str = ""
    host: str = ""
    """The agent's host, for display. A copied file or a cloned host can give two agents the same name."""
    last_error: str = ""
    refusal_cause: str = ""
    replay_lag_bytes: int | None = None
    inventory: Inventory | None = None
    logical_slots: LogicalSlots | None = None
    is_shutting_down: bool = False
    max_lag_bytes: int | None = None
    recollection: NodeEpochState | None = None
    consent: str = ""
    diverged: Divergence | None = None
    last_write_wall_s: float | None = None
    storage: Storage | None = None
    rebuild: RebuildProgress | None = None
    outdated_data: str = ""
    is_position_uncertain: bool = False


@dataclass(frozen=True, slots=True)
class VoteValue:
    """A voter's opinion of the leader's service in one epoch."""

    may_grow: ClassVar[bool] = True
    epoch: int
    down: bool
    evidence: str = ""


@dataclass(frozen=True, slots=True)
class ConsentValue:
    """A member's bootstrap confirmation: its service is read-only and stays so without a lease."""

    may_grow: ClassVar[bool] = True
    incarnation: str
    position: Position | None
    system_identifier: str | None
    history: tuple[Branch, ...] = ()
    replication_id: str = ""
    took_writes: bool = False


def heartbeat_operation(group: str, node: str, value: MemberValue) -> Operation:
    """Build the operation that publishes a node's heartbeat. Fields with their default value are omitted."""
    changed = {field.name: item for field in fields(value) if (item := getattr(value, field.name)) != field.default}
    return Operation(Verb.SET, member_key(group, node), value=encode(changed))


def encode(value: object) -> bytes:
    """Encode a value as JSON for storage."""
    return dumps(value)


def decode(kind: type[T], value: bytes) -> T | None:
    """Decode a stored value. Return None if it is not a valid value of this type."""
    return cast("T | None", _decode_cached(cast("Hashable", kind), value))


@lru_cache(DECODE_CACHE_SIZE)
def _decode_cached(kind: type[object], value: bytes) -> object | None:
    """Decode with a cache. All keys under a prefix are read after each change, but usually only one value is new."""
    try:
        return loads(kind, value)
    except CodecError:
        return None


@lru_cache(DECODE_CACHE_SIZE)
def decode_lease(value: bytes) -> LeaseRecord | None:
    """Decode a lease record. Return None if this agent cannot read it."""
    try:
        return decode_record(value)
    except UnreadableRecord:
        return None

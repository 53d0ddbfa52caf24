"""A node's heartbeat, which is its view of itself, and the form in which that is stored.

Every field of `MemberView` is published, unless it is listed here. A field that has its default value is omitted, so a default must never
change. Unknown keys are ignored, because a newer agent may have written them.
"""

from __future__ import annotations

from dataclasses import dataclass, fields
from functools import lru_cache
from typing import Any

from agent.coordination.values import DECODE_CACHE_SIZE
from agent.decision.lease import member_key
from agent.decision.ownership import Credential
from agent.decision.transaction import Operation, Verb
from agent.decision.view import MemberView
from agent.toolkit.codec import CodecError, dumps, from_json, loads, to_json
from agent.toolkit.instant import Instant

_STORED_NAMES = {
    "endpoints": "signposts",
    "sightings": "witnessed",
    "shared_settings": "shared",
    "write_refusal": "refuses_writes",
    "unknown_replicas": "strangers",
    "is_delayed": "replays_late",
    "epoch_state": "recollection",
}
"""The keys that differ from the names of their fields."""
_UNPUBLISHED = frozenset({"name", "heartbeat_at", "has_duplicate_name", "is_too_old", "vips"})
"""The reader determines the first four. The VIPs are stored as `_Extras.routes`."""
_PUBLISHED = tuple((field, _STORED_NAMES.get(field.name, field.name)) for field in fields(MemberView) if field.name not in _UNPUBLISHED)
_UNKNOWN_TIME = to_json(Instant(0, 0))


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """What a node publishes about itself. `beat` increases with every write."""

    beat: int
    member: MemberView
    """Its `heartbeat_at` is not stored, because it means nothing on another host. The reader sets it."""
    armed_fences: tuple[str, ...] = ()
    host: str = ""
    """The agent's host, for display. A copied file or a cloned host can give two agents the same name."""
    credential: Credential | None = None
    """None unless the agent is confirmed to belong to the group's owner."""


@dataclass(frozen=True, slots=True)
class _StoredVip:
    name: str
    present: bool | None
    rival: str = ""
    sentence: str = ""


@dataclass(frozen=True, slots=True)
class _Extras:
    """The keys that are stored beside the member's fields."""

    beat: int
    standing: tuple[str, ...] = ()
    routes: tuple[_StoredVip, ...] = ()
    host: str = ""
    credential: Credential | None = None


def heartbeat_operation(group: str, heartbeat: Heartbeat) -> Operation:
    """Build the operation that publishes a node's heartbeat."""
    return Operation(Verb.SET, member_key(group, heartbeat.member.name), value=encode_heartbeat(heartbeat))


def encode_heartbeat(heartbeat: Heartbeat) -> bytes:
    member = heartbeat.member
    vips = tuple(_StoredVip(vip.name, vip.present, vip.conflicting_mac, vip.sentence) for vip in member.vips)
    extras = _Extras(heartbeat.beat, heartbeat.armed_fences, vips, heartbeat.host, heartbeat.credential)
    stored = {field.name: item for field in fields(extras) if (item := getattr(extras, field.name)) != field.default}
    stored |= {key: item for field, key in _PUBLISHED if (item := getattr(member, field.name)) != field.default}
    return dumps(stored | _capabilities(member.name))


def _capabilities(node: str) -> dict[str, object]:
    """Return the keys without which an agent of 0.6.0 takes this one for an older one, and names the wrong synchronous standby."""
    return {"streams_as": f"quorate/{node}", "reads_recent_history": True, "reads_required": True}


@lru_cache(DECODE_CACHE_SIZE)
def decode_heartbeat(node: str, value: bytes) -> Heartbeat | None:
    """Decode the heartbeat of a node. Return None if it is not valid."""
    try:
        stored: dict[str, Any] = loads(dict, value)
        extras = from_json(_Extras, stored)
        published = {field.name: stored[key] for field, key in _PUBLISHED if key in stored}
        vips = [{"name": vip.name, "present": vip.present, "conflicting_mac": vip.rival, "sentence": vip.sentence} for vip in extras.routes]
        derived = {"name": node, "heartbeat_at": _UNKNOWN_TIME, "is_too_old": "reads_required" not in stored, "vips": vips}
        member = from_json(MemberView, derived | published)
    except CodecError:
        return None
    return Heartbeat(extras.beat, member, extras.standing, extras.host, extras.credential)

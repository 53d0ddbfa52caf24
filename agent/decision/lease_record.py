"""The lease record, which is the value of the lease key, and its encoding. Pure.

An older format version is read with defaults for the missing fields. A newer one is unreadable: it counts as a change and never as a free
lease, so that an older agent never takes over a lease that it does not understand.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, ClassVar, cast

RATE_ERROR = 0.01
"""The largest error of a clock's rate that safety is promised for."""
FASTEST = 1 + RATE_ERROR
SLOWEST = 1 - RATE_ERROR

RECORD_VERSION = 2
"""The form of the record that is written. 1: one debt, no shared terms, nothing of forced takeovers; it is still read."""
OLDEST_VERSION = 1
NEWEST_VERSION = 3
"""The form of a record with overrides. An agent that cannot read it does not rewind a member whose data must be kept."""
KEPT_OVERRIDES = 8
MAX_DEBTS = 4
"""Debts that a record may hold; while so many stand nobody takes a lease over its holder's head."""
KEPT_FORCED = 16
"""Epochs that the record remembers to have been ended by force."""
RESERVED = 0
"""The switch LSN of a promotion that is not known to have happened; no timeline ends at 0."""
MAX_SECONDS = 1e6
"""The longest time that a record may name; anything else is no record."""


class LeaseState(StrEnum):
    """The state of the lease according to its record."""

    HELD = "held"
    VACATED = "vacated"
    """Given up on purpose, after its service was fenced. The only proof that needs no clock."""


@dataclass(frozen=True, slots=True)
class Terms:
    """The time limits that a renewal carries.

    `ttl_s`: the lease's duration for its holder. `fence_budget_s`: the time allowed for fencing.
    """

    ttl_s: float
    fence_budget_s: float

    @property
    def takeover_wait_s(self) -> float:
        """How long everybody else waits after the last change they saw. One function for expiry, promises and forced waits alike."""
        return (self.ttl_s + self.fence_budget_s) * FASTEST / SLOWEST


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """A place in the service's history: for Postgres a timeline and the greater of flushed-received and replayed LSN (bytes)."""

    timeline: int
    lsn: int


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """The WAL position up to which the primary on `node` may have acknowledged commits. See acknowledged.py."""

    node: str
    timeline: int
    lsn: int


@dataclass(frozen=True, slots=True)
class Promotion:
    """One promotion: in which epoch, by whom, to which timeline, branching where from which parent.

    The number is reserved in the record before it is used (`switch_lsn` is RESERVED), so that no two promotions ever share one.
    """

    epoch: int
    node: str
    timeline: int
    parent_timeline: int
    switch_lsn: int

    @property
    def is_reserved(self) -> bool:
        """Whether it is not known to have happened."""
        return self.switch_lsn == RESERVED


@dataclass(frozen=True, slots=True)
class Debt:
    """A pending wait for a previous leader that is not known to be fenced: its epoch, its name and the longest wait of its terms."""

    epoch: int
    node: str
    wait_s: float
    incarnation: str = ""
    """Which life of that node's agent held the lease."""
    nonce: str = ""
    """The very write of it that was taken over: a receipt names it. Empty: only time ends this debt."""


@dataclass(frozen=True, slots=True)
class Override:
    """An epoch that an operator gave to `node` at `position`, with `failover` or `recover`. `timeline` was reserved for its promotion."""

    epoch: int
    node: str
    timeline: int
    position: Position
    is_recovery: bool = False
    copy_all: bool = False
    """No data from before it can be continued or rewound."""
    assumed_down: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Receipt:
    """A fencing confirmation from a leader that was replaced by force: its service is fenced for `epoch` and all earlier ones.

    `nonces` identify the lease writes that were taken over. The statement stays true, so a late write of it is harmless.
    """

    may_grow: ClassVar[bool] = True
    epoch: int
    incarnation: str
    nonces: tuple[str, ...]

    def proves(self, debt: Debt) -> bool:
        """Whether it ends this very debt. Not one of another boot: a clone or a copied file may bear the name; a reboot ends by time.

        (The epoch alone would not do: after a group was formed anew its epochs begin again, and an old receipt may still lie there.)
        """
        names_it = bool(debt.nonce) and debt.nonce in self.nonces and self.epoch >= debt.epoch
        return names_it and is_same_boot(self.incarnation, debt.incarnation)


def is_same_boot(incarnation: str, other: str) -> bool:
    """Whether two lives of agents ran on one machine since it started: an incarnation begins with the name of its boot."""
    return incarnation.partition("-")[0] == other.partition("-")[0]


@dataclass(frozen=True, slots=True)
class LeaseRecord:
    """The value of the lease key. What belongs together changes in one compare-and-set."""

    group: str
    holder: str
    incarnation: str
    """Names one life of one agent (boot id and start), so that a clone or a second agent is seen."""
    epoch: int
    sequence: int
    nonce: str
    """Names the attempt that wrote this record: the attempt's SENT time dates the lease."""
    terms: Terms
    state: LeaseState
    voters: tuple[str, ...]
    votes_needed: int
    sync_set: tuple[str, ...] | None = None
    """Members that ALL must acknowledge a commit (`sync`); empty: only the holder is eligible; None: durability is async."""
    had_all: tuple[str, ...] = ()
    """Who had every acknowledged write when this epoch began. They still do until its holder has led: then it is empty."""
    promotions: tuple[Promotion, ...] = ()
    paused: bool = False
    heir: str | None = None
    """For a switchover: only this member may take the vacated lease for takeover_wait."""
    final_position: Position | None = None
    """Where the service ended when it was shut down cleanly; what an heir must have replayed."""
    wrote_to: Position | None = None
    """Where the last leader was when it was last known to take writes: each renewal says it, and it outlives the leader's host."""
    debts: tuple[Debt, ...] = ()
    system_identifier: str | None = None
    prior_wait_s: float = 0.0
    """After the terms became shorter: the takeover_wait of the longer ones, while the holder's watchdog may still be armed by them."""
    cause: str = ""
    """Why this epoch began or ended, for people and history: one sentence."""
    forced_epochs: tuple[int, ...] = ()
    """Epochs that a quorum ended: taken over the holder's head, or given up at its call. The newest are last; an operator clears them."""
    shared: str = ""
    """The terms that leader and followers must agree on, in short; empty: the record was written before there were any."""
    protocol: int = RECORD_VERSION
    acknowledged: Acknowledged | None = None
    """None: the engine keeps no durable position, or the writer predates this field. Older agents ignore it."""
    overrides: tuple[Override, ...] = ()
    """The newest are last. See divergence.py."""

    @property
    def last_recovery(self) -> Override | None:
        return next((override for override in reversed(self.overrides) if override.is_recovery), None)

    @property
    def left_out(self) -> tuple[str, ...]:
        """The nodes that a recovery assumed down, and that have not become voters again."""
        return tuple(sorted({name for override in self.overrides for name in override.assumed_down} - {*self.voters}))

    @property
    def is_vacant(self) -> bool:
        """Free to take without a clock. Not unlocked, not absent, not unreadable: only this."""
        return self.state is LeaseState.VACATED and not self.debts

    @property
    def longest_wait_s(self) -> float:
        """The takeover_wait that it asks for: its own terms' or that of longer ones before it."""
        return max(self.terms.takeover_wait_s, self.prior_wait_s)


class UnreadableRecord(ValueError):
    """The lease key does not contain a valid record. This counts as a change, never as a free lease."""


def encode_record(record: LeaseRecord) -> bytes:
    """The record as JSON: its fields in their order, with the terms among them, and what has parts as a list of these."""
    value: dict[str, object] = {"protocol": record.protocol}
    for name, said in _parts(record).items():
        value |= _parts(said) if name == "terms" else {name: said}
    if record.overrides:
        value["protocol"] = NEWEST_VERSION
    else:
        del value["overrides"]
    return json.dumps(value, separators=(",", ":"), default=lambda each: [*_parts(each).values()]).encode()


def _parts(value: Any) -> dict[str, object]:
    return {name: getattr(value, name) for name in value.__slots__}


def decode_record(value: bytes) -> LeaseRecord:
    """The record in a stored value. Raises `UnreadableRecord`."""
    try:
        raw = cast("dict[str, object]", json.loads(value))
        if not OLDEST_VERSION <= _whole(raw["protocol"]) <= NEWEST_VERSION:
            spoken = f"{OLDEST_VERSION} to {NEWEST_VERSION}"
            raise UnreadableRecord(f"the lease record has protocol version {raw['protocol']!r}, but this agent supports {spoken}")
        return _record_of(raw)
    except UnreadableRecord:
        raise
    except (KeyError, TypeError, ValueError, OverflowError, RecursionError) as error:
        raise UnreadableRecord(f"the lease key does not contain a valid record: {error!r}") from error


def is_of_a_newer_version(value: bytes) -> bool:
    """Whether an unreadable value is a record that a later agent wrote, and not damage."""
    try:
        return _whole(json.loads(value)["protocol"]) > NEWEST_VERSION
    except (KeyError, TypeError, ValueError, RecursionError):
        return False


def _record_of(raw: dict[str, object]) -> LeaseRecord:
    sync_set = raw["sync_set"]
    is_first_form = raw["protocol"] == OLDEST_VERSION
    return LeaseRecord(
        group=_text(raw["group"]),
        holder=_text(raw["holder"]),
        incarnation=_text(raw["incarnation"]),
        epoch=_whole(raw["epoch"]),
        sequence=_whole(raw["sequence"]),
        nonce=_text(raw["nonce"]),
        terms=Terms(_seconds(raw["ttl_s"]), _seconds(raw["fence_budget_s"])),
        state=LeaseState(_text(raw["state"])),
        voters=tuple(_text(v) for v in _list(raw["voters"])),
        votes_needed=_whole(raw["votes_needed"]),
        sync_set=None if sync_set is None else tuple(_text(v) for v in _list(sync_set)),
        had_all=tuple(_text(v) for v in _list(raw.get("had_all", []))),
        promotions=tuple(_promotion_of(_list(p)) for p in _list(raw["promotions"])),
        paused=_flag(raw["paused"]),
        heir=None if raw["heir"] is None else _text(raw["heir"]),
        final_position=_position_of(raw["final_position"]),
        wrote_to=_position_of(raw.get("wrote_to")),
        debts=_first_debts(raw["debt"]) if is_first_form else tuple(_debt_of(_list(d)) for d in _list(raw["debts"])),
        system_identifier=None if raw["system_identifier"] is None else _text(raw["system_identifier"]),
        prior_wait_s=_seconds(raw["prior_wait_s"]),
        cause=_text(raw["cause"]),
        forced_epochs=() if is_first_form else tuple(_whole(e) for e in _list(raw["forced_epochs"])),
        shared="" if is_first_form else _text(raw["shared"]),
        acknowledged=_acknowledged_of(raw.get("acknowledged")),
        overrides=tuple(_override_of(_list(o)) for o in _list(raw.get("overrides", []))),
    )


def _override_of(raw: list[object]) -> Override:
    epoch, node, timeline, position, is_recovery, copy_all, assumed_down = raw
    at = Position(*map(_whole, _list(position)))
    down = tuple(map(_text, _list(assumed_down)))
    return Override(_whole(epoch), _text(node), _whole(timeline), at, _flag(is_recovery), _flag(copy_all), down)


def _acknowledged_of(raw: object) -> Acknowledged | None:
    if raw is None:
        return None
    node, timeline, lsn = _list(raw)
    return Acknowledged(_text(node), _whole(timeline), _whole(lsn))


def _promotion_of(raw: list[object]) -> Promotion:
    epoch, node, timeline, parent, switch_lsn = raw
    return Promotion(_whole(epoch), _text(node), _whole(timeline), _whole(parent), _whole(switch_lsn))


def _position_of(raw: object) -> Position | None:
    if raw is None:
        return None
    timeline, lsn = _list(raw)
    return Position(_whole(timeline), _whole(lsn))


def _debt_of(raw: list[object]) -> Debt:
    epoch, node, wait_s, incarnation, nonce = raw
    return Debt(_whole(epoch), _text(node), _seconds(wait_s), _text(incarnation), _text(nonce))


def _first_debts(raw: object) -> tuple[Debt, ...]:
    """The one debt that a record of the first form may hold: no receipt can name it."""
    if raw is None:
        return ()
    epoch, node, wait_s = _list(raw)
    return (Debt(_whole(epoch), _text(node), _seconds(wait_s)),)


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{value!r} is not a string")
    return value


def _whole(value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{value!r} is not an integer")
    return value


def _flag(value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{value!r} is neither true nor false")
    return value


def _seconds(value: object) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise TypeError(f"{value!r} is not a number")
    if not 0 <= value <= MAX_SECONDS:  # also refuses NaN, with which nothing would ever expire
        raise ValueError(f"{value!r} is not a valid duration")
    return float(value)


def _list(value: object) -> list[object]:
    if not isinstance(value, list):
        raise TypeError(f"{value!r} is not a list")
    return value

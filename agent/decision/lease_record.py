"""The lease record, which is the value of the lease key, and its encoding. Pure.

A missing optional field takes its default. A newer format version is unreadable: it counts as a change and never as a free lease, so that
an agent never takes over a lease that it does not understand.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, cast

RATE_ERROR = 0.01
"""The largest relative error of a clock's rate for which safety is guaranteed."""
MAX_CLOCK_RATE = 1 + RATE_ERROR
MIN_CLOCK_RATE = 1 - RATE_ERROR

RECORD_VERSION = 2
"""The format version of a record without overrides."""
NEWEST_VERSION = 3
"""The format version of a record with overrides."""
MAX_OVERRIDES = 8
MAX_DEBTS = 4
"""The most pending fencing waits in a record. At the limit, no further takeover is forced."""
MAX_FORCED_EPOCHS = 16
"""How many epochs that were ended by force the record lists."""
RESERVED_LSN = 0
"""The switch LSN of a promotion that is not known to have happened. No timeline ends at 0."""
MAX_SECONDS = 1e6
"""The longest duration that a record may contain. A record with a longer one is invalid."""
CAUSE_KILLED = "quorate killed its service"
"""Begins `cause` if the leader fenced a running service. It is part of the record's format, so it never changes."""


class LeaseState(StrEnum):
    """The state of the lease according to its record."""

    HELD = "held"
    VACATED = "vacated"
    """Released deliberately, after the service was fenced. This is the only proof of fencing that needs no clock."""


@dataclass(frozen=True, slots=True)
class Terms:
    """The time limits that a renewal carries.

    `ttl_s`: the lease's duration for its holder. `fence_budget_s`: the time allowed for fencing.
    """

    ttl_s: float
    fence_budget_s: float

    @property
    def takeover_wait_s(self) -> float:
        """Return how long the other nodes wait after the last change that they saw.

        Expiry, failsafe acknowledgements and pending fencing waits all use this value.
        """
        return (self.ttl_s + self.fence_budget_s) * MAX_CLOCK_RATE / MIN_CLOCK_RATE


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """A position in the service's history. For Postgres it is a timeline and the greater of the flushed and the replayed LSN."""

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
    """One promotion: its epoch, its node, its new timeline, and where that branches from its parent.

    The timeline number is reserved in the record before it is used (`switch_lsn` is RESERVED_LSN), so that no two promotions share one.
    """

    epoch: int
    node: str
    timeline: int
    parent_timeline: int
    switch_lsn: int

    @property
    def is_reserved(self) -> bool:
        """Return whether the timeline is only reserved, and the promotion is not known to have happened."""
        return self.switch_lsn == RESERVED_LSN


@dataclass(frozen=True, slots=True)
class Debt:
    """A pending fencing wait for a previous leader that is not known to be fenced. `wait_s` is the longest takeover_wait of its lease."""

    epoch: int
    node: str
    wait_s: float
    incarnation: str = ""
    """The run of that node's agent that held the lease."""
    nonce: str = ""
    """The lease write that was taken over, which a fencing confirmation must name. If empty, only time ends this wait."""


@dataclass(frozen=True, slots=True)
class Override:
    """An epoch that an operator gave to `node` at `position`, with `failover` or `recover`. `timeline` was reserved for its promotion."""

    epoch: int
    node: str
    timeline: int
    position: Position
    is_recovery: bool = False
    copy_all: bool = False
    """Whether all other members need a full copy, because no earlier data can be continued or rewound."""
    assumed_down: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Receipt:
    """A fencing confirmation from a leader that was replaced by force: its service is fenced for `epoch` and all earlier ones.

    `nonces` identify the lease writes that were taken over. The statement stays true, so a late write of it is harmless.
    """

    epoch: int
    incarnation: str
    nonces: tuple[str, ...]

    def ends_wait(self, debt: Debt) -> bool:
        """Return whether this fencing confirmation ends the fencing wait `debt`.

        The confirmation must come from the same boot as the replaced leader, because a cloned host or a copied configuration file may use
        the same node name; after a reboot, the wait ends only by time. It must also name the lease write that was taken over. The epoch
        alone is not enough, because a group that is bootstrapped again counts its epochs from the start, and an old confirmation may still
        exist.
        """
        names_same_write = bool(debt.nonce) and debt.nonce in self.nonces and self.epoch >= debt.epoch
        return names_same_write and is_same_boot(self.incarnation, debt.incarnation)


def is_same_boot(incarnation: str, other: str) -> bool:
    """Return whether two agent runs were on the same machine during the same boot. An incarnation begins with the boot ID."""
    return boot_of(incarnation) == boot_of(other)


def boot_of(incarnation: str) -> str:
    return incarnation.partition("-")[0]


@dataclass(frozen=True, slots=True)
class CompleteServer:
    """One run of a Redis server that has every acknowledged write. `boot` is its host's boot ID, and is known only for a leader."""

    node: str
    run_id: str
    boot: str = ""


@dataclass(frozen=True, slots=True)
class LeaseRecord:
    """The value of the lease key. All its fields change together, in one compare-and-set."""

    group: str
    holder: str
    incarnation: str
    """Identifies one run of one agent (boot ID and start time), so that a clone or a second agent is detected."""
    epoch: int
    sequence: int
    nonce: str
    """Identifies the attempt that wrote this record. The lease counts from when that attempt was sent."""
    terms: Terms
    state: LeaseState
    voters: tuple[str, ...]
    votes_needed: int
    sync_set: tuple[str, ...] | None = None
    """The members that must all acknowledge each commit in `sync`. If empty, only the leader is eligible. None in `async`."""
    had_all: tuple[str, ...] = ()
    """The members that had every acknowledged write when this epoch began. That stays true until the promotion, which clears it."""
    promotions: tuple[Promotion, ...] = ()
    paused: bool = False
    heir: str | None = None
    """The target of a switchover. For takeover_wait, only this member may take the released lease."""
    final_position: Position | None = None
    """The position at which the service was shut down cleanly. The switchover target must have reached it."""
    wrote_to: Position | None = None
    """The last known position of the last primary. Each renewal records it, so that it survives the loss of that host."""
    debts: tuple[Debt, ...] = ()
    system_identifier: str | None = None
    prior_wait_s: float = 0.0
    """After the timeouts were shortened, the previous takeover_wait, for as long as the leader's watchdog may be armed with the old ttl."""
    cause: str = ""
    """Why this epoch began or ended, as one sentence for operators and the history."""
    forced_epochs: tuple[int, ...] = ()
    """The epochs that a quorum ended, by a forced takeover or by making the leader step down. The newest is last. A resume clears them."""
    shared: str = ""
    """A summary of the settings that all members must agree on."""
    protocol: int = RECORD_VERSION
    acknowledged: Acknowledged | None = None
    """None if the engine has no durable position, or none is recorded yet."""
    overrides: tuple[Override, ...] = ()
    """The latest forced failovers and recoveries, the newest last. See divergence.py."""
    has_unprotected_commits: bool = False
    """Whether the primary may have acknowledged commits that the sync set lacks."""
    lost_bytes: int | None = None
    """How much of its predecessor's writes the holder lacks at least or, after a release, the `heir`.

    It is 0 only if nothing is lost, and None if a loss cannot be excluded. It is reported, and affects no election.
    """
    required: Position | None = None
    """Unless it `protects_commits`, the end of the commits that are too old to be lost in a failover. See required.py."""
    lossless_since: int | None = None
    """No takeover has lost an acknowledged write of this timeline or a later one. Read it with `divergence.lossless_since`."""
    complete_servers: tuple[CompleteServer, ...] | None = None
    """For Redis in `sync`, the runs of the holder's and the sync set's servers. See held_replies.py. Agents of 0.6.0 ignore it."""

    @property
    def protects_commits(self) -> bool:
        """Return whether every acknowledged commit is on the sync set's disks. Otherwise the limits of `async` apply to a failover."""
        return self.sync_set is not None and not self.has_unprotected_commits and self.complete_servers is None

    @property
    def holds_replies(self) -> bool:
        """Return whether every write that Redis has acknowledged is in the memory of the sync set."""
        return self.sync_set is not None and not self.has_unprotected_commits and self.complete_servers is not None

    @property
    def last_timeline(self) -> int:
        """Return the highest timeline that was used or reserved, or 0 if there is none."""
        return max((promotion.timeline for promotion in self.promotions), default=0)

    @property
    def newest_promotion(self) -> Promotion | None:
        """Return the last promotion that is known to have happened, as opposed to being only reserved."""
        completed = (promotion for promotion in self.promotions if not promotion.is_reserved)
        return max(completed, key=lambda promotion: (promotion.epoch, promotion.timeline), default=None)

    @property
    def last_recovery(self) -> Override | None:
        return next((override for override in reversed(self.overrides) if override.is_recovery), None)

    @property
    def excluded_nodes(self) -> tuple[str, ...]:
        """Return the nodes that a recovery assumed down, and that have not become voters again."""
        return tuple(sorted({name for override in self.overrides for name in override.assumed_down} - {*self.voters}))

    @property
    def is_cleanly_released(self) -> bool:
        """Return whether the lease was released with no pending fencing wait, so that it can be taken without waiting.

        That is never true of a key that is merely unlocked, missing or unreadable, because its leader may be healthy.
        """
        return self.state is LeaseState.VACATED and not self.debts

    @property
    def fence_detail(self) -> str | None:
        """Return why the leader fenced its running service, or None if it did not.

        This is the text of `cause` after the prefix CAUSE_KILLED.
        """
        return self.cause.removeprefix(CAUSE_KILLED) if self.cause.startswith(CAUSE_KILLED) else None

    @property
    def longest_wait_s(self) -> float:
        """Return how long other nodes must wait before they treat this lease as expired.

        This is the takeover_wait of the record's own timeouts, or that of earlier, longer timeouts while they still apply.
        """
        return max(self.terms.takeover_wait_s, self.prior_wait_s)


class UnreadableRecord(ValueError):
    """The lease key does not contain a valid record. This counts as a change, never as a free lease."""


def encode_record(record: LeaseRecord) -> bytes:
    """Encode the record as a JSON object, with the fields of `terms` at the top level and other nested values as lists."""
    value: dict[str, object] = {"protocol": record.protocol}
    for name, field_value in _fields_of(record).items():
        value |= _fields_of(field_value) if name == "terms" else {name: field_value}
    if record.overrides:
        value["protocol"] = NEWEST_VERSION
    else:
        del value["overrides"]
    if not record.has_unprotected_commits:
        del value["has_unprotected_commits"]
    for name in ("lost_bytes", "required", "lossless_since", "complete_servers"):
        if value[name] is None:
            del value[name]
    return json.dumps(value, separators=(",", ":"), default=lambda nested: [*_fields_of(nested).values()]).encode()


def _fields_of(value: Any) -> dict[str, object]:
    return {name: getattr(value, name) for name in value.__slots__}


def decode_record(value: bytes) -> LeaseRecord:
    """Decode a stored record. Raise UnreadableRecord if it is invalid or has an unsupported version."""
    try:
        raw = cast("dict[str, object]", json.loads(value))
        if not RECORD_VERSION <= _integer(raw["protocol"]) <= NEWEST_VERSION:
            supported = f"{RECORD_VERSION} to {NEWEST_VERSION}"
            raise UnreadableRecord(f"the lease record has protocol version {raw['protocol']!r}, but this agent supports {supported}")
        return _record_of(raw)
    except UnreadableRecord:
        raise
    except (KeyError, TypeError, ValueError, OverflowError, RecursionError) as error:
        raise UnreadableRecord(f"the lease key does not contain a valid record: {error!r}") from error


def is_of_a_newer_version(value: bytes) -> bool:
    """Return whether an unreadable value is a record from a newer agent, as opposed to corrupt data."""
    try:
        return _integer(json.loads(value)["protocol"]) > NEWEST_VERSION
    except KeyError, TypeError, ValueError, RecursionError:
        return False


def _record_of(raw: dict[str, object]) -> LeaseRecord:
    sync_set = raw["sync_set"]
    return LeaseRecord(
        group=_text(raw["group"]),
        holder=_text(raw["holder"]),
        incarnation=_text(raw["incarnation"]),
        epoch=_integer(raw["epoch"]),
        sequence=_integer(raw["sequence"]),
        nonce=_text(raw["nonce"]),
        terms=Terms(_seconds(raw["ttl_s"]), _seconds(raw["fence_budget_s"])),
        state=LeaseState(_text(raw["state"])),
        voters=tuple(_text(v) for v in _list(raw["voters"])),
        votes_needed=_integer(raw["votes_needed"]),
        sync_set=None if sync_set is None else tuple(_text(v) for v in _list(sync_set)),
        had_all=tuple(_text(v) for v in _list(raw.get("had_all", []))),
        promotions=tuple(_promotion_of(_list(p)) for p in _list(raw["promotions"])),
        paused=_boolean(raw["paused"]),
        heir=None if raw["heir"] is None else _text(raw["heir"]),
        final_position=_position_of(raw["final_position"]),
        wrote_to=_position_of(raw.get("wrote_to")),
        debts=tuple(_debt_of(_list(d)) for d in _list(raw["debts"])),
        system_identifier=None if raw["system_identifier"] is None else _text(raw["system_identifier"]),
        prior_wait_s=_seconds(raw["prior_wait_s"]),
        cause=_text(raw["cause"]),
        forced_epochs=tuple(_integer(e) for e in _list(raw["forced_epochs"])),
        shared=_text(raw["shared"]),
        acknowledged=_acknowledged_of(raw.get("acknowledged")),
        overrides=tuple(_override_of(_list(o)) for o in _list(raw.get("overrides", []))),
        has_unprotected_commits=_boolean(raw.get("has_unprotected_commits", False)),
        lost_bytes=None if raw.get("lost_bytes") is None else _integer(raw["lost_bytes"]),
        required=_position_of(raw.get("required")),
        lossless_since=None if raw.get("lossless_since") is None else _integer(raw["lossless_since"]),
        complete_servers=None if raw.get("complete_servers") is None else tuple(map(_server_of, _list(raw["complete_servers"]))),
    )


def _server_of(raw: object) -> CompleteServer:
    return CompleteServer(*map(_text, _list(raw)))


def _override_of(raw: list[object]) -> Override:
    epoch, node, timeline, position, is_recovery, copy_all, assumed_down = raw
    parsed_position = Position(*map(_integer, _list(position)))
    down_nodes = tuple(map(_text, _list(assumed_down)))
    return Override(
        _integer(epoch), _text(node), _integer(timeline), parsed_position, _boolean(is_recovery), _boolean(copy_all), down_nodes
    )


def _acknowledged_of(raw: object) -> Acknowledged | None:
    if raw is None:
        return None
    node, timeline, lsn = _list(raw)
    return Acknowledged(_text(node), _integer(timeline), _integer(lsn))


def _promotion_of(raw: list[object]) -> Promotion:
    epoch, node, timeline, parent, switch_lsn = raw
    return Promotion(_integer(epoch), _text(node), _integer(timeline), _integer(parent), _integer(switch_lsn))


def _position_of(raw: object) -> Position | None:
    if raw is None:
        return None
    timeline, lsn = _list(raw)
    return Position(_integer(timeline), _integer(lsn))


def _debt_of(raw: list[object]) -> Debt:
    epoch, node, wait_s, incarnation, nonce = raw
    return Debt(_integer(epoch), _text(node), _seconds(wait_s), _text(incarnation), _text(nonce))


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{value!r} is not a string")
    return value


def _integer(value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{value!r} is not an integer")
    return value


def _boolean(value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{value!r} is neither true nor false")
    return value


def _seconds(value: object) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise TypeError(f"{value!r} is not a number")
    if not 0 <= value <= MAX_SECONDS:  # also rejects NaN, with which nothing would ever expire
        raise ValueError(f"{value!r} is not a valid duration")
    return float(value)


def _list(value: object) -> list[object]:
    if not isinstance(value, list):
        raise TypeError(f"{value!r} is not a list")
    return value

"""The core's entire input, as one frozen snapshot. Each turn gets the complete state, so there are no events to miss.

`GroupRuntimeState.view` makes a View; `decide` reads it; a saved View is a test and a bug report. Ages are Instants of this machine's own
clocks; nothing here compares two machines' clocks. `None` means unknown, never zero.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import ClassVar

from agent.decision.command import Command, HookRole
from agent.decision.failsafe import Promise
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.lease import LeaseRecord, ObservedLease, Position, Receipt, Tenure
from agent.decision.order import Divergence, OpenOrder, OrderKind, Recollection
from agent.decision.transaction import Entry
from agent.toolkit.instant import Instant

# ------------------------------------------------------------------ this node


class ServiceState(StrEnum):
    """The state of the local service, from its own responses and from its processes."""

    DOWN = "down"
    """No process of it is left."""
    STARTING = "starting"
    """Processes exist but it answers no question yet."""
    STANDBY = "standby"
    """Answers, takes no writes."""
    PRIMARY = "primary"
    """Answers and takes writes."""
    CRASHED = "crashed"
    """Its first process is gone, but processes of it are left: they may still commit."""
    HUNG = "hung"
    """Processes exist, it answered before, and it answers no more within the deadline."""
    UNKNOWN = "unknown"
    """Not looked at yet, or nobody may look (wrong password): never a reason to act."""


@dataclass(frozen=True, slots=True)
class Branch:
    """One step of a timeline's history: `timeline` ended at `switch_lsn`, where its child began."""

    timeline: int
    switch_lsn: int


@dataclass(frozen=True, slots=True)
class Replica:
    """A standby as the primary sees it."""

    name: str
    streaming: bool
    flushed_lsn: int
    is_sync: bool
    sender: int = 0
    """The primary's process that serves it. Whoever connects anew gets another one, while the old one may stay for a while."""
    reply: str = ""
    """The stamp of its last reply, by the standby's own clock: another one is a new reply, and that is all it says."""
    owes: bool = False
    """Whether WAL that is flushed here was not yet flushed there, as far as it said."""
    heard: Instant | None = None
    """Until when commits had no reason to wait for it in vain (durability.with_signs_of_life); None: it was not heard yet."""
    streams_since: Instant | None = None


class RefusalCause(StrEnum):
    """The reason why a running primary rejects or blocks writes, as a metric label. Reported only; no rule reads it."""

    OUT_OF_MEMORY = "out_of_memory"
    CANNOT_SAVE = "cannot_save"
    TOO_FEW_REPLICAS = "too_few_replicas"
    READ_ONLY = "read_only"
    WRAPAROUND = "wraparound"
    STANDBY_SILENT = "standby_silent"
    NO_STANDBY = "no_standby"
    STANDBY_FLUSH = "standby_flush"
    STANDBY_REPLAY = "standby_replay"
    DISK_FULL = "disk_full"
    WAL_STALLED = "wal_stalled"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class AclUser:
    """A Redis user. `login_digest` covers its passwords, and is keyed so that it cannot be used to test a guess."""

    may_grow: ClassVar[bool] = True
    name: str
    rules_digest: str
    login_digest: str


@dataclass(frozen=True, slots=True)
class RedisAccess:
    """The ACL users and the modules of a Redis server."""

    may_grow: ClassVar[bool] = True
    digest: str = ""
    """Of all users; empty: unknown."""
    users: tuple[AclUser, ...] | None = None
    """None: there are too many or, in a heartbeat, no member reports another digest."""
    key_id: str | None = None
    """Identifies the key of the login digests. Empty: there is no key. None: no user has a password."""
    modules: tuple[str, ...] | None = None
    """Name and version of each; None: unknown."""
    problem: str = ""
    """Why the users could not be read."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """Server objects and settings that replication does not copy, for comparing members. Reported only; no rule reads it."""

    may_grow: ClassVar[bool] = True
    logical_slots: tuple[str, ...] = ()
    physical_slots: tuple[str, ...] = ()
    """Without quorate's own."""
    access_rules: tuple[tuple[int, str], ...] = ()
    """Line number and digest of each rule in pg_hba.conf, in order."""
    pending_restart: tuple[str, ...] = ()
    """The settings whose new value takes effect only after a restart."""
    settings_digest: str = ""
    """Of the settings that should be the same on every member; empty: unknown."""
    settings: tuple[tuple[str, str], ...] | None = None
    """Those settings, by name. None: there are too many or, in a heartbeat, no member reports another digest."""
    redis: RedisAccess | None = None


@dataclass(frozen=True, slots=True)
class Storage:
    """The size of a member's data, and the free space for a second copy beside it."""

    may_grow: ClassVar[bool] = True
    data_bytes: int
    free_bytes: int
    reserve_bytes: int = 0
    """What a copy needs in addition to `data_bytes`."""


@dataclass(frozen=True, slots=True)
class RebuildProgress:
    """How far a rewind or a base backup has come. `total_bytes` is 0 while it is unknown."""

    may_grow: ClassVar[bool] = True
    phase: str
    done_bytes: int = 0
    total_bytes: int = 0


@dataclass(frozen=True, slots=True)
class ServiceView:
    """Facts of the local service. For a service that is down, what can be read offline."""

    state: ServiceState
    seen: Instant | None = None
    since: Instant | None = None
    """When `state` was first seen as it is."""
    sentence: str = ""
    initialised: bool = True
    """Whether there is any data at all."""
    position: Position | None = None
    history: tuple[Branch, ...] = ()
    system_identifier: str | None = None
    upstream: str | None = None
    """The member this one is set to receive from; None: nobody."""
    receiving: bool = False
    """Whether a receiver is streaming right now."""
    is_stranded: bool = False
    """The leader no longer has what it would have to receive next."""
    stopped_for_epoch: int | None = None
    """The receiver was stopped for this epoch: `position` is final for a choice in it."""
    sealed: bool = False
    sync_names: tuple[str, ...] = ()
    sync_effective_lsn: int | None = None
    """An LSN read after `sync_names` took effect; a standby that flushed it has all that was acknowledged without it."""
    replicas: tuple[Replica, ...] = ()
    own_timelines: tuple[tuple[int, int], ...] = ()
    """(epoch, timeline) of promotions this node itself made, from its own disk."""
    unwell: str = ""
    """Why another member had better serve: what its health checks say; empty: nothing."""
    refuses_writes: str = ""
    """Why it takes no writes although it is a primary that answers; empty: it takes them. For people alone."""
    replication_id: str = ""
    """The stream within which alone `position` can be compared while its timeline is 0; empty: there is no such stream, or no data."""
    is_reloaded: bool = False
    """It started from its own file of all writes: it has all but the last moment, and at least what `position` says."""
    is_append_only: bool = False
    """It has a file of all writes, so a crash loses at most the last moment."""
    is_position_final: bool = False
    """It is reloaded, but was a primary that stopped cleanly, so it has no more than `position` says."""
    took_writes: bool = False
    """It was found taking writes before the group had its first lease: it has what clients wrote last."""
    replays_late: bool = False
    """On purpose: it receives from a new leader only when it has replayed all that it has."""
    must_restart: str = ""
    """Why a standby has to be started anew before it can do its part; empty: it need not."""
    caution: str = ""
    """What somebody should look at, and is no reason for another member to lead; empty: nothing."""
    strangers: tuple[str, ...] = ()
    """Who else receives from it: no member, whatever it calls itself."""
    streams_as: str = ""
    """The name under which it receives, and commits wait for it; empty: that of its node."""
    error: str = ""
    """The server's own reason for not serving: why it exited, or that it is loading. Reported only; no rule reads it."""
    refusal_cause: str = ""
    """The RefusalCause of `refuses_writes`. A string, because a newer agent may know more causes."""
    replay_lag_bytes: int | None = None
    """WAL that a standby has received but not yet replayed; None: unknown, or not a Postgres standby."""
    inventory: Inventory | None = None
    is_busy: bool = False
    """It is HUNG, but it is working: it says so, or it is using the CPU."""
    pending_restore: str = ""
    """Describes an unfinished point-in-time restore in its data directory and what to do about it; empty: there is none."""
    archived_timeline: int = 0
    """The latest timeline in the WAL archive, which may be that of a test restore; 0: unknown."""
    archive_gap: str = ""
    """Describes a gap in the WAL archive that only a new base backup closes; empty: none is known. Reported only; no rule reads it."""
    last_write_wall_s: float | None = None
    """The Unix time up to which a standby is known to have the primary's writes; None: unknown. Shown in plans; no rule reads it."""
    storage: Storage | None = None
    rebuild: RebuildProgress | None = None


@dataclass(frozen=True, slots=True)
class FenceView:
    """The fencing layers that are in place on this node, and the deadline that the watchdog has acknowledged."""

    standing: frozenset[FenceLayer]
    watchdog_alive: bool = False
    armed_epoch: int | None = None
    armed_deadline: Instant | None = None
    refused: str = ""
    """Why the watchdog refused the last hand-over; empty: it did not."""
    suspended: bool = False
    """The watchdog's clock stands still for a pause: the agent may be stopped and nothing is fenced."""
    kernel_epoch: int | None = None
    """The epoch that the service's port is leased to the kernel for, as read back from it."""
    kernel_problem: str = ""
    """Why the kernel layer does not stand; empty: it does, or is not wanted."""


class VipState(StrEnum):
    """The state of a VIP on this host."""

    PRESENT = "present"
    """It points here, and nobody else answers for it."""
    ABSENT = "absent"
    UNKNOWN = "unknown"
    """It could not be looked at."""
    CONFLICT = "conflict"
    """Somebody else answers for it: it is not raised; where it stands already, two answer."""


@dataclass(frozen=True, slots=True)
class VipView:
    """One VIP as seen on this host."""

    name: str
    present: bool | None = None
    """Whether it points here; None: that could not be told."""
    rival: str = ""
    """Who else answered when it was last asked for, by hardware address; empty: nobody."""
    asked: Instant | None = None
    """When the link was last asked who else answers for it."""
    sentence: str = ""
    """What went wrong last; empty: nothing."""

    @property
    def state(self) -> VipState:
        """The four in one word."""
        if self.rival:
            return VipState.CONFLICT
        return {True: VipState.PRESENT, False: VipState.ABSENT, None: VipState.UNKNOWN}[self.present]


class CircuitState(StrEnum):
    """The state of the circuit breaker for a DNS provider or proxy that fails repeatedly."""

    CLOSED = "closed"
    """It is asked as often as there is reason to."""
    HALF_OPEN = "half_open"
    """One question is out: on its answer depends whether it is asked on."""
    OPEN = "open"
    """It is left alone for a while."""


@dataclass(frozen=True, slots=True)
class EndpointView:
    """A DNS record or proxy that routes clients to the leader. Only the node that maintains it checks it."""

    name: str
    epoch: int | None = None
    """The epoch for which this node turns it to itself; None: it leaves it alone."""
    here: bool | None = None
    """Whether all of it points to this node; None: not known."""
    circuit: CircuitState = CircuitState.CLOSED
    sentence: str = ""
    """What is the matter; empty: nothing."""


@dataclass(frozen=True, slots=True)
class LastHookRun:
    """The last role change that was reported to this node's hooks, as stored on disk."""

    epoch: int
    role: HookRole


@dataclass(frozen=True, slots=True)
class CoordinationView:
    """This node's connection to the coordinator. `answered`: the time of the last complete read."""

    answered: Instant | None
    session: str | None = None
    lags: bool = False
    """The reading is older than this agent's own last write: nothing is concluded from it."""
    went_back: bool = False
    """A record below the highest (epoch, sequence) on disk, or another store: nobody resumes, nobody takes over."""
    since: Instant | None = None
    """Since when it is read without a gap; None: nothing was read yet."""
    heard_epoch: int = 0
    """The highest epoch that anybody alive said it has seen."""
    heard_sequence: int = 0
    """How far the record had come in it, by the same word."""


@dataclass(frozen=True, slots=True)
class LeaseView:
    """The lease key as last read. `record` is None when the key is absent or unreadable; `exists` tells which."""

    exists: bool = False
    record: LeaseRecord | None = None
    entry: Entry | None = None
    sight: ObservedLease | None = None


@dataclass(frozen=True, slots=True)
class Observation:
    """The result of this node's own probe of the leader's service."""

    node: str
    epoch: int
    """Of the lease that was read when it was asked: what it says of the service is said of the holder's time in that epoch."""
    writable: bool | None
    """True: it takes writes. False: it does not, or nothing answers. None: cannot tell."""
    asked: Instant
    since: Instant
    sentence: str


# ------------------------------------------------------------------ the others


@dataclass(frozen=True, slots=True)
class PrimarySighting:
    """A node's report that `node`, the leader of `epoch`, accepted writes `age_s` before the report."""

    node: str
    epoch: int
    age_s: float


@dataclass(frozen=True, slots=True)
class ReceiptView:
    """A former leader's fencing confirmation as stored."""

    index: int
    receipt: Receipt


@dataclass(frozen=True, slots=True)
class MemberView:
    """A node of the group as it published itself. `moved`: when its heartbeat was last seen to change (own clock)."""

    name: str
    moved: Instant
    incarnation: str
    state: ServiceState
    position: Position | None = None
    history: tuple[Branch, ...] = ()
    stopped_for_epoch: int | None = None
    upstream: str | None = None
    receiving: bool = False
    system_identifier: str | None = None
    problem: str = ""
    """Why it had better not be chosen, in its own words: only when no other member can lead; empty: nothing."""
    paused_epoch: int | None = None
    """The epoch whose pause this node has seen."""
    routes: tuple[VipView, ...] = ()
    """What follows the leader, as it is there; when it was asked about is not told."""
    signposts: tuple[EndpointView, ...] = ()
    """What sends clients there from elsewhere, as that node sees it."""
    witnessed: tuple[PrimarySighting, ...] = ()
    """Old primaries that it saw take writes lately."""
    shared: tuple[str, ...] = ()
    """The shared terms that it has and those it had before; empty: its agent is too old to say."""
    promised_epoch: int | None = None
    """A promise that it gave to the holder of this epoch is in force."""
    leader_wrote_to: Position | None = None
    """How far the holder had written when it last asked for a promise; None: the record tells more."""
    highest_epoch: int = 0
    """The highest that it ever saw of this store."""
    highest_sequence: int = 0
    """How far the lease's record had come in that epoch."""
    caution: str = ""
    """What somebody should look at there, and does not keep it from leading; empty: nothing."""
    refuses_writes: str = ""
    """Why its service takes no writes although it is a primary that answers; empty: it takes them."""
    strangers: tuple[str, ...] = ()
    """Who receives from its service and is no member."""
    streams_as: str = ""
    """The name under which its service receives; empty: that of the node, as with every agent too old to say."""
    is_reloaded: bool = False
    """Its service started from its own file of all writes."""
    is_append_only: bool = False
    """Its service keeps such a file."""
    replays_late: bool = False
    """Its service does so on purpose."""
    pending_restore: str = ""
    archive_gap: str = ""
    is_double: bool = False
    """Two agents have its name: nobody can tell whose service has what it says."""
    last_error: str = ""
    """Why it does not work, from group/last_error.py. Reported only; no rule reads it."""
    refusal_cause: str = ""
    replay_lag_bytes: int | None = None
    inventory: Inventory | None = None
    """These three are as in ServiceView."""
    is_shutting_down: bool = False
    max_lag_bytes: int | None = None
    recollection: Recollection | None = None
    consent: str = ""
    """The recovery order for which this node stays read-only and without a lease, as long as it is open."""
    diverged: Divergence | None = None
    last_write_wall_s: float | None = None
    storage: Storage | None = None
    rebuild: RebuildProgress | None = None
    version: str = ""
    """Of its agent. No rule reads it."""


@dataclass(frozen=True, slots=True)
class StandbySite:
    """The coordinator of the standby site as last read. `contact`: when the newest own heartbeat in that reading was sent."""

    name: str
    coordination: CoordinationView
    lease: LeaseView
    members: Mapping[str, MemberView]
    contact: Instant | None = None


@dataclass(frozen=True, slots=True)
class VoteView:
    """A vote as stored. It speaks only of `epoch`."""

    voter: str
    index: int
    epoch: int
    down: bool
    evidence: str = ""


@dataclass(frozen=True, slots=True)
class FormationConsent:
    """A member's bootstrap confirmation. `position` determines which member bootstraps the group."""

    node: str
    index: int
    incarnation: str
    """The agent's life that gave it."""
    position: Position | None
    system_identifier: str | None
    history: tuple[Branch, ...] = ()
    replication_id: str = ""
    took_writes: bool = False


class IntentKind(StrEnum):
    """The type of an operator's request."""

    SWITCHOVER = "switchover"
    PAUSE = "pause"
    RESUME = "resume"


@dataclass(frozen=True, slots=True)
class Intent:
    """An operator's request, with its author and reason. `seen`: when this node first saw it."""

    identity: str
    index: int
    kind: IntentKind
    node: str | None
    """The wanted leader of a switchover; None: the best."""
    epoch: int
    """The group's epoch when the intent was written: it speaks of this epoch and the next."""
    who: str
    why: str
    seen: Instant


# ------------------------------------------------------------------ commands under way, and how they ended


@dataclass(frozen=True, slots=True)
class InFlight:
    """A command that an executor is running."""

    command: Command
    since: Instant


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of the last command of one type. `failures` counts consecutive failures."""

    command: Command
    ok: bool
    ended: Instant
    sentence: str = ""
    failures: int = 0


@dataclass(frozen=True, slots=True)
class View:
    """The snapshot that one turn decides upon."""

    node: str
    incarnation: str
    group: GroupSpec
    coordination: CoordinationView
    lease: LeaseView
    tenure: Tenure | None
    service: ServiceView
    fences: FenceView
    observation: Observation | None = None
    members: Mapping[str, MemberView] = field(default_factory=dict)
    votes: Mapping[str, VoteView] = field(default_factory=dict)
    words: Mapping[str, FormationConsent] = field(default_factory=dict)
    intents: tuple[Intent, ...] = ()
    in_flight: tuple[InFlight, ...] = ()
    outcomes: Mapping[str, Outcome] = field(default_factory=dict)
    """By command class name."""
    highest_epoch: int = 0
    """The highest epoch this node ever saw or wrote, from its disk."""
    undecided_takeover_index: int | None = None
    """A takeover was sent over this index of the lease and is not yet known to have failed."""
    promise: Promise | None = None
    """What this node promised to a holder, or may have promised before it lost its state folder. It may be over by now."""
    vote_is_uncertain: bool = False
    """A vote of this node was sent and nobody knows whether it will commit: only a write that commits makes it certain."""
    routes: tuple[VipView, ...] = ()
    """What follows the leader, as it is on this host."""
    signposts: tuple[EndpointView, ...] = ()
    """What sends clients to the leader from elsewhere."""
    told: LastHookRun | None = None
    receipts: Mapping[str, ReceiptView] = field(default_factory=dict)
    """By the node that wrote it: its service is proven over in an epoch that was taken over its head."""
    forced: tuple[tuple[int, Instant], ...] = ()
    """The epochs that the record says were ended by force, each with when this node first saw it said."""
    shutdown_since: Instant | None = None
    """When this node began to leave the group because its host or its watchdog is about to stop; None: it stays."""
    orders: tuple[OpenOrder, ...] = ()
    joined_epoch: int = 0
    """The first epoch that this node saw or, if later, the last override that it has passed (divergence.py); 0: unknown."""
    seen_writing: Mapping[str, Instant] = field(default_factory=dict)
    """When this node last saw each other member accept writes, or heard from it as a leader."""
    standby_site: StandbySite | None = None
    """None unless each of two sites has its own coordinator. `orders` includes the orders in both."""
    active_at: Instant | None = None
    """When the active site was last seen to have a primary, or this node began a recovery there."""
    move_epoch: int = 0
    """The epoch of a move to the other site to which this node has consented, until that move is known to have failed."""
    is_of_standby_site: bool = False
    """The roles of the two sites are exchanged in this view (sites.for_order)."""

    @property
    def recovery(self) -> OpenOrder | None:
        """The open recovery that this node takes part in. It is obsolete once its epoch has begun. Of one in each site, the later wins."""
        if not self.orders:
            return None
        other = None if self.standby_site is None else self.standby_site.lease.record
        begun = max(self.highest_epoch, 0 if other is None else other.epoch)
        recoveries = (each for each in self.orders if each.order.request.kind is OrderKind.RECOVER)
        pending = (each for each in recoveries if begun < each.order.epoch + each.order.keeps_primary)
        return max(pending, key=lambda each: each.order.epoch, default=None)

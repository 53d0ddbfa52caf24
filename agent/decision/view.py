"""The core's entire input, as one frozen snapshot. Each decision gets the complete state, so there are no events to miss.

`GroupRuntimeState.view` builds a View and `decide` reads it. A saved View serves as a test and as a bug report. Times are Instants of this
machine's clocks; nothing here compares the clocks of two machines. `None` means unknown, never zero.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from agent.decision.command import AnyCommand, HookRole
from agent.decision.findings import WRONG_ROUTE, Finding, Source, fault
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.lease import HeldLease, LeaseRecord, ObservedLease, Position, Receipt
from agent.decision.operator.order import NO_EPOCH_STATE, Divergence, NodeEpochState, OpenOrder, OrderKind
from agent.decision.preconditions import PreconditionReport
from agent.decision.promise import Promise
from agent.decision.transaction import Entry
from agent.toolkit.instant import Instant, has_passed
from agent.toolkit.values import field_names, frequent_value

# ------------------------------------------------------------------ this node


class ServiceState(StrEnum):
    """The state of the local service, from its own responses and from its processes."""

    DOWN = "down"
    """None of its processes exists."""
    STARTING = "starting"
    """Its processes exist, but it accepts no queries, because it is starting or shutting down."""
    STANDBY = "standby"
    """It responds, and is read-only."""
    PRIMARY = "primary"
    """It responds, and accepts writes."""
    CRASHED = "crashed"
    """Its main process has exited, but other processes remain and may still commit."""
    HUNG = "hung"
    """Its processes exist and it has responded before, but it no longer responds in time."""
    UNKNOWN = "unknown"
    """It has not been polled yet, or cannot be queried, for example because of a wrong password. This alone is no reason to act."""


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
    sender_pid: int = 0
    """The primary's process that serves this standby. A new connection gets a new one, while the old one may remain for a while."""
    reply_stamp: str = ""
    """The timestamp of its last reply, by the standby's clock. It is used only to detect that a reply is new."""
    has_unflushed_wal: bool = False
    """Whether the primary has flushed WAL that the standby has not yet reported as flushed."""
    last_alive_at: Instant | None = None
    """When it last replied or had no reply due (see durability.with_signs_of_life). None if it has shown no sign of life yet."""
    streaming_since: Instant | None = None
    run_id: str = ""
    """As in ServiceView."""


BLOCKED_COMMIT_S = 3.0
"""A commit that has waited this long, for the disk or for a responsive standby, is reported as blocked."""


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

    name: str
    rules_digest: str
    login_digest: str
    logins: tuple[str, ...] | None = None
    """Such a digest of each password, or `nopass`. Empty if the user cannot log in, and None if unknown."""


@dataclass(frozen=True, slots=True)
class RedisAccess:
    """The ACL users and the modules of a Redis server."""

    digest: str = ""
    """A digest of all users, or empty if unknown."""
    users: tuple[AclUser, ...] | None = None
    """None if there are too many or, in a heartbeat, if no member reports a different digest."""
    key_id: str | None = None
    """Identifies the key of the login digests. Empty if there is no key, and None if no user has a password."""
    modules: tuple[str, ...] | None = None
    """The name and version of each module, or None if unknown."""
    problem: str = ""
    """Why the users could not be read."""


@dataclass(frozen=True, slots=True)
class LogicalSlots:
    """What a Postgres server contributes to keeping logical replication slots across a failover."""

    failover: tuple[str, ...] = ()
    """On a primary, the valid slots with the option `failover`. On a standby, the copies of them that could be used after a promotion."""
    awaited: tuple[str, ...] = ()
    """On a primary, the members that must have a change before the consumers of those slots get it."""
    is_managed: bool = False
    """Whether the member has `logical_slots: failover`."""


@dataclass(frozen=True, slots=True)
class RuleTraits:
    """What determines the effect of a rule in pg_hba.conf that only some members have."""

    host: str = ""
    """A digest of its address, if that is a single host."""
    is_reject: bool = False
    is_declared: bool = False
    """Whether it comes from quorate.yaml."""


@dataclass(frozen=True, slots=True)
class NamedFile:
    """The contents of a file that a setting names."""

    setting: str
    entries: tuple[tuple[int, str], ...]
    """The number and a digest of each certificate or line. If there are too many, one digest with the number 0 covers them all."""
    admits_clients: bool = False
    """Whether a client can be rejected for lack of an entry."""


@frequent_value
class Inventory:
    """Server objects and settings that replication does not copy, for comparing members. Rules read only `redis_release`."""

    logical_slots: tuple[str, ...] = ()
    physical_slots: tuple[str, ...] = ()
    """The physical replication slots, except quorate's own."""
    access_rules: tuple[tuple[int, str], ...] = ()
    """Line number and digest of each rule in pg_hba.conf, in order."""
    pending_restart: tuple[str, ...] = ()
    """The settings whose new value takes effect only after a restart."""
    settings_digest: str = ""
    """A digest of the settings that should be the same on every member, or empty if unknown."""
    settings: tuple[tuple[str, str], ...] | None = None
    """Those settings, by name. In a heartbeat, None if there are too many, or if no member reports a different digest."""
    redis: RedisAccess | None = None
    lowered_settings: tuple[str, ...] = ()
    """Those of `pending_restart` that are lowered, and may not be lower on a standby than on its primary."""
    has_old_binary: bool = False
    """The server's program has been replaced on disk since it started."""
    settings_warning: str = ""
    """Why the member does not have the settings of quorate.yaml, as the rest of a sentence that begins with its name."""
    has_fallen_back: bool = False
    """The server did not start with those settings, and runs with its previous ones."""
    edits_problem: str = ""
    """Why `pending_restart` does not cover every edit of the server's own files, with a remedy."""
    rule_traits: tuple[RuleTraits, ...] = ()
    """One for each of `access_rules`. Empty if there are too many or, in a heartbeat, if no member reports different rules."""
    declared_settings: tuple[str, ...] = ()
    """The settings whose value comes from quorate.yaml. A heartbeat has them only with `settings`."""
    usage: tuple[tuple[str, int], ...] = ()
    """How much of each limit among the `settings` is in use. A heartbeat has it only with them."""
    server_version: tuple[int, ...] = ()
    data_format: int = 0
    """The version of Redis's snapshots, or 0 if unknown. Only agents of 0.6.0 read it, to rank the candidates."""
    is_valkey: bool = False
    min_replicas: int = 0
    """How many replicas a Redis would need to accept writes as the primary."""
    files: tuple[NamedFile, ...] | None = None
    """The files that are in use and could be read. None if unknown."""
    disabled_commands: tuple[str, ...] | None = None
    """The commands that a Redis does not know by their usual names, or None if unknown."""

    @property
    def redis_release(self) -> tuple[int, ...]:
        """The major and minor version of a Redis, which may be unable to load the snapshots of a later one.

        It is empty for any other server. Valkey sends an older replica the format that it can load.
        """
        return () if self.redis is None or self.is_valkey else self.server_version[:2]

    @property
    def needs_restart(self) -> bool:
        return bool(self.pending_restart) or self.has_old_binary


@dataclass(frozen=True, slots=True)
class Storage:
    """The size of a member's data, and the free space for a second copy beside it."""

    data_bytes: int
    free_bytes: int
    reserve_bytes: int = 0
    """The space that a copy needs in addition to `data_bytes`."""


@dataclass(frozen=True, slots=True)
class RebuildProgress:
    """The progress of a rewind or a base backup. `total_bytes` is 0 while it is unknown."""

    phase: str
    done_bytes: int = 0
    total_bytes: int = 0


@frequent_value
class ServiceView:
    """The state of the local service. For a service that is down, it has what can be read from its files."""

    state: ServiceState
    polled_at: Instant | None = None
    since: Instant | None = None
    """When the current `state` was first seen."""
    sentence: str = ""
    initialised: bool = True
    """Whether there is any data at all."""
    position: Position | None = None
    history: tuple[Branch, ...] = ()
    system_identifier: str | None = None
    upstream: str | None = None
    """The member that this one is configured to replicate from, if any."""
    receiving: bool = False
    """Whether it is streaming from its upstream right now."""
    needs_removed_wal: bool = False
    """Whether the leader no longer has the WAL that this standby would have to receive next."""
    stopped_for_epoch: int | None = None
    """The epoch for which replication was stopped, so that `position` is final for an election in that epoch."""
    sealed: bool = False
    sync_names: tuple[str, ...] = ()
    sync_effective_lsn: int | None = None
    """An LSN that was read after `sync_names` took effect. A standby that has flushed it has everything acknowledged before then."""
    replicas: tuple[Replica, ...] = ()
    replica_peers: tuple[str, ...] = ()
    """The address and port from which each Redis replica is connected. A suspension leaves those connections open."""
    impersonated: tuple[str, ...] = ()
    """The members under whose names another client streams from this primary. Such a client can release commits in their place."""
    has_unprotected_commits: bool = False
    """Whether a commit can return, or was seen to, before it is on the disks of the primary and the synchronous standby."""
    promoted_timelines: tuple[tuple[int, int], ...] = ()
    """The (epoch, timeline) of each promotion of this node, as stored on its disk."""
    unhealthy_reason: str = ""
    """Why its health checks make another member preferable, or empty if they pass."""
    write_refusal: str = ""
    """Why this running primary rejects writes, or empty if it accepts them. Reported only; no rule reads it."""
    replication_id: str = ""
    """The Redis replication ID, or empty if it has none or no data. Positions on timeline 0 are comparable only under the same ID."""
    is_reloaded: bool = False
    """Whether it started from its own append-only file. It then has all but the last writes, and `position` is a lower bound."""
    is_append_only: bool = False
    """Whether it has an append-only file, so that a crash loses at most the last writes."""
    is_position_final: bool = False
    """Whether `position` is exact although the server is down or has reloaded its data, because it was a primary that stopped cleanly."""
    was_primary_before_bootstrap: bool = False
    """Whether it was found accepting writes before the group had its first lease, so that it has what clients wrote last."""
    is_delayed: bool = False
    """Whether it is a delayed standby. It then streams from a new leader only after replaying all the WAL that it has."""
    restart_reason: str = ""
    """Why this standby must be restarted, or empty if it need not be."""
    findings: tuple[Finding, ...] = ()
    """The problems that an operator should check, but that are no reason for a failover."""
    unknown_replicas: tuple[str, ...] = ()
    """The replication clients that are not members of the group, whatever names they use."""
    error: str = ""
    """The server's own reason for not serving: why it exited, or that it is loading. Reported only; no rule reads it."""
    refusal_cause: str = ""
    """The RefusalCause of `refuses_writes`. A string, because a newer agent may know more causes."""
    replay_lag_bytes: int | None = None
    """The WAL that a standby has received but not yet replayed. None if unknown, or if it is not a Postgres standby."""
    inventory: Inventory | None = None
    logical_slots: LogicalSlots | None = None
    is_busy: bool = False
    """Whether a hung service is still working: it reports that it is busy, or it is using the CPU."""
    is_waiting_for_disk: bool = False
    """Whether its disk hangs. A primary then cannot flush WAL. A server that is down cannot exit yet, or its files cannot be read."""
    pending_restore: str = ""
    """Describes an unfinished point-in-time restore in its data directory and what to do about it. Empty if there is none."""
    archived_timeline: int = 0
    """The latest timeline in the WAL archive, which may be that of a test restore, or 0 if unknown."""
    archive_gap: str = ""
    """Describes a known gap in the WAL archive that only a new base backup closes, or is empty. Reported only; no rule reads it."""
    last_write_wall_s: float | None = None
    """The Unix time up to which a standby is known to have the primary's writes, or None. Shown in plans; no rule reads it."""
    storage: Storage | None = None
    rebuild: RebuildProgress | None = None
    is_stopping: bool = False
    """Whether it is shutting down. Its state is then STARTING, except for a Redis primary that is still waiting for its replicas."""
    is_copying: bool = False
    """Whether a Redis replica is waiting for or receiving a full synchronisation. It is not `receiving` until that is loaded."""
    committed_lsn: int | None = None
    """On a primary, an LSN that includes every commit. Unlike `position`, it does not advance while the clients write nothing."""
    is_overloaded: bool = False
    """Whether a service in the state UNKNOWN is a primary that is still working, but too slowly for a poll. No rule reads it."""
    run_id: str = ""
    """Identifies a running Redis, for as long as it has everything that it has received or written."""
    is_cache: bool = False
    """Whether a Redis is configured to evict keys."""
    can_hold_replies: bool | None = None
    """Whether this host can hold the replies of its Redis, or None if that has not been tested."""


@dataclass(frozen=True, slots=True)
class FenceView:
    """The fencing layers that are in place on this node, and the deadline that the watchdog has acknowledged."""

    available: frozenset[FenceLayer]
    watchdog_alive: bool = False
    armed_epoch: int | None = None
    armed_deadline: Instant | None = None
    watchdog_refusal: str = ""
    """Why the watchdog refused the last deadline, or empty if it accepted it."""
    paused: bool = False
    """Whether the watchdog's deadline is paused, so that the agent can be stopped without the service being fenced."""
    kernel_epoch: int | None = None
    """The epoch for which the kernel fence opens the service's port, as read back from the kernel."""
    kernel_problem: str = ""
    """Why the kernel fence is not available. Empty if it is available or not configured."""
    watchdog_restarted_at: Instant | None = None
    """When this agent last reconnected to a watchdog that it had lost."""
    suspendable_epoch: int | None = None
    """The epoch in which the watchdog suspends the service at the deadline, instead of killing it."""
    spared_peers: tuple[str, ...] = ()
    """The `replica_peers` that the watchdog knows of."""
    is_suspended: bool = False
    """Whether this agent has begun to suspend the service, and has neither continued it nor seen it exit."""

    def suspends_at(self, now: Instant) -> bool:
        """Return whether the service is suspended at this time, by the agent or by the watchdog."""
        is_due = self.armed_deadline is not None and not self.paused and has_passed(self.armed_deadline, now)
        return self.is_suspended or (is_due and self.suspendable_epoch is not None)


class VipState(StrEnum):
    """The state of a VIP on this host."""

    PRESENT = "present"
    """It is assigned to this host, and no other host answers for it."""
    ABSENT = "absent"
    UNKNOWN = "unknown"
    """Its state could not be read."""
    CONFLICT = "conflict"
    """Another host answers for it, so it is not assigned here. If it is assigned already, both hosts answer."""


@dataclass(frozen=True, slots=True)
class VipView:
    """One VIP as seen on this host."""

    name: str
    present: bool | None = None
    """Whether it is assigned to this host, or None if that could not be determined."""
    conflicting_mac: str = ""
    """The hardware address of another host that answered the last probe, or empty if none did."""
    probed_at: Instant | None = None
    """When the network was last probed for another host that answers for it."""
    sentence: str = ""
    """The last error, if any."""

    @property
    def state(self) -> VipState:
        """Return the VIP's state: in conflict if another host answers for it, and otherwise present, absent or unknown."""
        if self.conflicting_mac:
            return VipState.CONFLICT
        return {True: VipState.PRESENT, False: VipState.ABSENT, None: VipState.UNKNOWN}[self.present]


class CircuitState(StrEnum):
    """The state of the circuit breaker for a DNS provider or proxy that fails repeatedly."""

    CLOSED = "closed"
    """Requests are sent whenever they are needed."""
    HALF_OPEN = "half_open"
    """One trial request is in flight, and its result decides whether requests resume."""
    OPEN = "open"
    """No requests are sent for a while."""


@dataclass(frozen=True, slots=True)
class EndpointView:
    """A DNS record or proxy that routes clients to the leader. Only the node that maintains it checks it."""

    name: str
    epoch: int | None = None
    """The epoch for which this node points it at itself, or None if this node does not maintain it."""
    here: bool | None = None
    """Whether it sends all its clients to this node, or None if that is unknown."""
    circuit: CircuitState = CircuitState.CLOSED
    sentence: str = ""
    """The current problem or, with `here`, a warning."""

    def as_fault(self, leader: str) -> Finding:
        """Return the finding for a route that is not `here`."""
        verb = "is not known to send" if self.here is None else "does not send"
        sentence = f"{self.name} {verb} clients to {leader}{self.sentence and f' ({self.sentence})'}"
        return fault(Source.ROUTE, WRONG_ROUTE, sentence, self.name, leader)


@dataclass(frozen=True, slots=True)
class LastHookRun:
    """The last role change that was reported to this node's hooks, as stored on disk."""

    epoch: int
    role: HookRole


@frequent_value
class CoordinationView:
    """This node's connection to the coordinator. `last_read_at` is the time of the last complete read."""

    last_read_at: Instant | None
    session: str | None = None
    is_read_stale: bool = False
    """Whether the last read is older than this agent's own last write, so that nothing may be concluded from it."""
    went_back: bool = False
    """Whether the record is older than the highest (epoch, sequence) on disk, or the store is a different one.

    The lease is then neither renewed nor taken over.
    """
    connected_since: Instant | None = None
    """Since when it has been read without a gap, or None if it has not been read yet."""
    highest_reported_epoch: int = 0
    """The highest epoch that any reachable node reports having seen."""
    highest_reported_sequence: int = 0
    """The highest sequence number in that epoch, from the same report."""
    refusal: str = ""
    """Why this agent is not admitted to the group (ownership.py), or "". To such an agent, the coordinator is unreachable."""
    leaves_service_alone: bool = False
    """Whether it is not admitted, and nothing shows that an agent has ever managed its service."""
    is_write_failing: bool = False
    """This node's last heartbeat was not written. Those of the others may be missing for the same reason. No rule reads this."""


@dataclass(frozen=True, slots=True)
class LeaseView:
    """The lease key as last read. `record` is None if the key is missing or unreadable; `exists` distinguishes the two."""

    exists: bool = False
    record: LeaseRecord | None = None
    entry: Entry | None = None
    observed_lease: ObservedLease | None = None


@dataclass(frozen=True, slots=True)
class Observation:
    """The result of this node's own probe of the leader's service."""

    node: str
    epoch: int
    """The epoch of the lease when the probe was sent. The result applies only to the leader of that epoch."""
    writable: bool | None
    """True if it accepts writes, False if it does not or does not respond, and None if that cannot be determined."""
    probed_at: Instant
    since: Instant
    sentence: str


# ------------------------------------------------------------------ the other nodes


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


@frequent_value
class MemberView:
    """A node of the group, as its last heartbeat describes it. `heartbeat_at` is when this node last saw that heartbeat change."""

    name: str
    heartbeat_at: Instant
    incarnation: str
    state: ServiceState
    position: Position | None = None
    history: tuple[Branch, ...] = ()
    stopped_for_epoch: int | None = None
    upstream: str | None = None
    receiving: bool = False
    system_identifier: str | None = None
    problem: str = ""
    """Why it reports that it should be elected only if no other member is eligible. Empty if it has no problem."""
    outdated_data: str = ""
    """Why the current or last leader can never be promoted with the data that it has, or empty."""
    paused_epoch: int | None = None
    """The epoch whose pause this node has seen."""
    vips: tuple[VipView, ...] = ()
    """The VIPs as seen on that node, without the times of their probes."""
    endpoints: tuple[EndpointView, ...] = ()
    """The DNS records and proxies as that node sees them."""
    sightings: tuple[PrimarySighting, ...] = ()
    """The former primaries that it has recently seen accept writes."""
    shared_settings: tuple[str, ...] = ()
    """The summaries of its current and previous shared settings."""
    promised_epoch: int | None = None
    """The epoch to whose leader it has given a failsafe acknowledgement that is still in force."""
    leader_wrote_to: Position | None = None
    """The leader's position in the last failsafe request that this node received, or None if the record is more recent."""
    highest_epoch: int = 0
    """The highest epoch that it has ever seen in this store."""
    highest_sequence: int = 0
    """The highest sequence number that it has seen in that epoch."""
    findings: tuple[Finding, ...] = ()
    """What is wrong with its server and its routes. Reported only; no rule reads it."""
    write_refusal: str = ""
    """Why its running primary rejects writes, or empty if it accepts them."""
    unknown_replicas: tuple[str, ...] = ()
    """The replication clients of its service that are not members of the group."""
    is_reloaded: bool = False
    """Whether its service started from its own append-only file."""
    is_position_uncertain: bool = False
    """Whether `position` is only a lower bound, because that file was not closed by a clean stop."""
    is_append_only: bool = False
    """Whether its service has an append-only file."""
    is_delayed: bool = False
    """Whether its service is a delayed standby."""
    pending_restore: str = ""
    archive_gap: str = ""
    has_duplicate_name: bool = False
    """Whether two agents use its name, so that it is unknown which service this heartbeat describes."""
    is_too_old: bool = False
    """Whether its agent is older than 0.6.0. That is its `problem`, which like any other counts only while the node is reachable."""
    last_error: str = ""
    """Why it does not work, from group/last_error.py. Reported only; no rule reads it."""
    lease_expiry: str = ""
    """What was late when its lease last ran out, from group/lease_expiry.py. Reported only; no rule reads it."""
    refusal_cause: str = ""
    replay_lag_bytes: int | None = None
    inventory: Inventory | None = None
    logical_slots: LogicalSlots | None = None
    """These three are as in ServiceView."""
    is_shutting_down: bool = False
    max_lag_bytes: int | None = None
    epoch_state: NodeEpochState = NO_EPOCH_STATE
    consent: str = ""
    """The recovery order for which this node stays read-only and without a lease, as long as it is open."""
    diverged: Divergence | None = None
    last_write_wall_s: float | None = None
    storage: Storage | None = None
    rebuild: RebuildProgress | None = None
    version: str = ""
    """The version of its agent. No rule reads it."""
    preconditions: PreconditionReport | None = None
    """None while its agent is starting."""
    addresses: tuple[str, ...] = ()
    """What the name at which it is probed resolves to there (daemon/lost_names.py). No rule reads it."""
    is_stopping: bool = False
    is_copying: bool = False
    """These two are as in ServiceView."""
    successor: str = ""
    """The member for which this leader is stopping its primary (election/handover.py)."""
    downtime_s: float | None = None
    """For how long it has seen that clients are not served: zero if they are, and None if unknown. Reported only; no rule reads it."""
    leader_required: Position | None = None
    """The required position that came with `leader_wrote_to`."""
    is_overloaded: bool = False
    """As in ServiceView."""
    outage_start_wall_s: float | None = None
    """When that outage began, by its own wall clock. Only its next agent process reads this."""
    run_id: str = ""
    is_cache: bool = False
    can_hold_replies: bool | None = None
    """These three are as in ServiceView."""
    reads_complete_servers: bool = False
    """Whether its agent knows that a Redis in the sync set can forget (replication/held_replies.py)."""


PUBLISHED_SERVICE_FIELDS = tuple(name for name in field_names(ServiceView) if name in field_names(MemberView))
"""The fields that a node copies from its service to its heartbeat. Give a field the same name in both classes to publish it."""


@dataclass(frozen=True, slots=True)
class StandbySite:
    """The standby site's coordinator as last read. `contact_at` is when the newest of this node's heartbeats in that read was sent."""

    name: str
    coordination: CoordinationView
    lease: LeaseView
    members: Mapping[str, MemberView]
    contact_at: Instant | None = None


@dataclass(frozen=True, slots=True)
class VoteView:
    """A vote as stored. It applies only to `epoch`."""

    voter: str
    index: int
    epoch: int
    down: bool
    evidence: str = ""


@dataclass(frozen=True, slots=True)
class BootstrapConfirmation:
    """A member's bootstrap confirmation. `position` determines which member bootstraps the group."""

    node: str
    index: int
    incarnation: str
    """The agent run that wrote it."""
    position: Position | None
    system_identifier: str | None
    history: tuple[Branch, ...] = ()
    replication_id: str = ""
    was_primary_before_bootstrap: bool = False


class IntentKind(StrEnum):
    """The type of an operator's request."""

    SWITCHOVER = "switchover"
    PAUSE = "pause"
    RESUME = "resume"


@dataclass(frozen=True, slots=True)
class Intent:
    """An operator's request, with its author and reason. `seen_at` is when this node first saw it."""

    identity: str
    index: int
    kind: IntentKind
    node: str | None
    """The target of a switchover, or None for the best candidate."""
    epoch: int
    """The group's epoch when the request was written. The request applies to that epoch and the next."""
    who: str
    why: str
    seen_at: Instant


# ------------------------------------------------------------------ running commands and their results


@dataclass(frozen=True, slots=True)
class InFlight:
    """A command that an executor is running."""

    command: AnyCommand
    since: Instant


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of the last command of one type. `failures` counts consecutive failures."""

    command: AnyCommand
    ok: bool
    ended_at: Instant
    sentence: str = ""
    failures: int = 0


@frequent_value
class View:
    """The snapshot on which one decision is based."""

    node: str
    incarnation: str
    group: GroupSpec
    coordination: CoordinationView
    lease: LeaseView
    held_lease: HeldLease | None
    service: ServiceView
    fences: FenceView
    observation: Observation | None = None
    members: Mapping[str, MemberView] = field(default_factory=dict)
    votes: Mapping[str, VoteView] = field(default_factory=dict)
    confirmations: Mapping[str, BootstrapConfirmation] = field(default_factory=dict)
    intents: tuple[Intent, ...] = ()
    in_flight: tuple[InFlight, ...] = ()
    outcomes: Mapping[str, Outcome] = field(default_factory=dict)
    """The last result of each type of command, by its `stored_as` name."""
    highest_epoch: int = 0
    """The highest epoch that this node has ever seen or written, as stored on its disk."""
    undecided_takeover_index: int | None = None
    """The lease index for which a takeover was sent that is not yet known to have failed."""
    promise: Promise | None = None
    """The failsafe acknowledgement that this node gave, or may have given before it lost its state directory. It may have expired."""
    vote_is_uncertain: bool = False
    """Whether this node has sent a vote that may still commit. Only a later write that commits removes the uncertainty."""
    vips: tuple[VipView, ...] = ()
    """The VIPs as seen on this host."""
    endpoints: tuple[EndpointView, ...] = ()
    """The DNS records and proxies that route clients to the leader."""
    last_hook_run: LastHookRun | None = None
    receipts: Mapping[str, ReceiptView] = field(default_factory=dict)
    """The fencing confirmations of leaders that were replaced by force, by node."""
    forced_epochs: tuple[tuple[int, Instant], ...] = ()
    """The epochs that the record lists as ended by force, each with when this node first saw it there."""
    shutdown_since: Instant | None = None
    """When this node began to leave the group because its host or its watchdog is about to stop, or None."""
    is_agent_starting: bool = False
    """Whether this agent is still loading its other services. It is slow meanwhile, and does not answer failsafe requests."""
    orders: tuple[OpenOrder, ...] = ()
    joined_epoch: int = 0
    """The first epoch that this node saw or, if later, the last override that it has passed (divergence.py). 0 if unknown."""
    seen_writing: Mapping[str, Instant] = field(default_factory=dict)
    """When this node last saw each other member accept writes, or was contacted by it as the leader."""
    standby_site: StandbySite | None = None
    """None unless each of two sites has its own coordinator. `orders` includes the orders in both."""
    active_at: Instant | None = None
    """When the active site was last seen to have a primary, or this node began a recovery there."""
    move_epoch: int = 0
    """The epoch of a move to the other site to which this node has consented, until that move is known to have failed."""
    has_swapped_sites: bool = False
    """Whether the roles of the two sites are exchanged in this view (see sites.view_for_order)."""
    inherited_outage_wall_s: float | None = None
    """The start of the outage in the last heartbeat of this node's previous agent process. Reported only; no rule reads it."""

    def is_source_of(self, leader: str, upstream: str | None) -> bool:
        """Return whether a standby of `upstream` gets the leader's WAL: directly or, during a switchover, through the successor."""
        member = self.members.get(leader)
        return upstream == leader or (member is not None and upstream == member.successor)

    def intent(self, kind: IntentKind) -> Intent | None:
        """Return the oldest pending request of this kind. Identities are random, so the coordinator's index gives the order."""
        if not self.intents:
            return None
        return min((intent for intent in self.intents if intent.kind is kind), key=lambda intent: intent.index, default=None)

    @property
    def recovery(self) -> OpenOrder | None:
        """Return the open recovery order that this node takes part in, or None if there is none.

        A recovery is obsolete once its epoch has begun. If each site has an open recovery, the one with the higher epoch is returned.
        """
        if not self.orders:
            return None
        other_record = None if self.standby_site is None else self.standby_site.lease.record
        latest_epoch = max(self.highest_epoch, 0 if other_record is None else other_record.epoch)
        recoveries = (open_order for open_order in self.orders if open_order.order.request.kind is OrderKind.RECOVER)
        pending = (open_order for open_order in recoveries if latest_epoch < open_order.order.epoch + open_order.order.keeps_primary)
        return max(pending, key=lambda open_order: open_order.order.epoch, default=None)

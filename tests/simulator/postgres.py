"""A simulated Postgres: a list of writes, branching timelines, streaming standbys, synchronous commits and a slow promotion.

It runs independently of its agent: a promotion that was requested finishes by itself. Whatever starts it, it comes up read-only if it is
sealed, and a former primary comes up writable if it is not. LSNs count writes. Everything in `log` is on disk.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import ClassVar

from agent.decision.lease import Position
from agent.decision.lease_record import Promotion
from agent.decision.view import Branch, Replica, ServiceState
from agent.group.disk.state_directory import GroupState
from tests.simulator.machine import Machine

SYSTEM_IDENTIFIER = "7000000000000000001"


@dataclass(slots=True)
class WalSender:
    """The primary's walsender for one standby."""

    pid: int
    reply_stamp: str
    flushed_lsn: int
    replied_s: float
    generation: int = 0
    """The `generation` of the standby's processes."""


@dataclass(frozen=True, slots=True)
class DiskSnapshot:
    """A member's data directory and its agent's state directory at one instant."""

    log: tuple[int, ...]
    timeline: int
    history: tuple[Branch, ...]
    state: GroupState | None


@dataclass(slots=True)
class Database:
    """The Postgres server on `host`. All fields except `promoting` survive its processes.

    The other engines subclass it, and override what differs (engines.py).
    """

    is_killed_by_fence: ClassVar[bool] = True
    """Whether a fence kills it. Otherwise a fence only removes the VIP."""
    may_lose_data_on_restart: ClassVar[bool] = False
    """Whether a restart may lose data, including the promotion that made it the primary."""
    watchdog_poll_s: ClassVar[float] = 0.075
    """How soon the watchdog notices that it has become active."""

    host: Machine
    state: ServiceState = ServiceState.STANDBY
    log: list[int] = field(default_factory=lambda: [0])
    timeline: int = 1
    history: tuple[Branch, ...] = ()
    upstream: str | None = None
    receiving: bool = False
    sync_names: tuple[str, ...] = ()
    effective_lsn: int | None = None
    sealed: bool = True
    initialised: bool = True
    is_frozen: bool = False
    is_suspended: bool = False
    """Whether its agent or its watchdog has stopped its processes."""
    has_closed_sockets: bool = False
    """Whether the watchdog has disconnected its clients and closed its listening sockets."""
    is_busy: bool = False
    """Whether it is unresponsive because of load."""
    is_stopping: bool = False
    """Whether its shutdown has begun. It accepts no new connection, but its sessions may still commit."""
    has_pending_restore: bool = False
    archive: Database | None = None
    """The server whose later timeline an ordinary start would find in the WAL archive, and follow."""
    is_delayed: bool = False
    """Whether it has a recovery_min_apply_delay."""
    is_starved: bool = False
    """Whether its link is so slow that it replies to its upstream, but receives no write."""
    is_full: bool = False
    """Whether its disk is full."""
    stalled_since_s: float | None = None
    """Since when its disk has been hanging, or None if it works."""
    is_checkpointer_busy: bool = False
    is_outdated: bool = False
    """Whether it runs with outdated settings, so that a promotion would crash it."""
    promoting: int | None = None
    """The ID of the promotion that is in progress, if any."""
    senders: dict[str, WalSender] = field(default_factory=dict)
    acknowledged_lsn: int = 0
    """How many writes of `log` have been acknowledged to clients."""
    preserved_writes: set[int] = field(default_factory=set)
    """The writes in the files that were set aside before its data was replaced."""
    is_unread: bool = False
    """Whether no client has read the writes that it had when it became the primary, which include commits that were waiting."""
    impersonated: tuple[str, ...] = ()
    """The members under whose names another client streams, and confirms every write at once."""
    generation: int = 0
    """A counter that increases whenever its processes start or are killed."""
    checkpoint: int = 1
    """The position of the last checkpoint, which is all that can be read while it is stopped."""

    @property
    def lsn(self) -> int:
        return len(self.log)

    @property
    def position(self) -> Position:
        return Position(self.timeline, self.lsn)

    @property
    def known_position(self) -> Position:
        """The position that its agent reports."""
        return self.position

    @property
    def is_running(self) -> bool:
        return self.state is not ServiceState.DOWN

    @property
    def is_stopped(self) -> bool:
        """Whether its processes do not run, because of a fault or a suspension."""
        return self.is_frozen or self.is_suspended

    @property
    def streamed_writes(self) -> list[int]:
        """The writes of a Redis replica that has received them since it started."""
        return []

    @property
    def can_write_wal(self) -> bool:
        return not self.is_full and self.stalled_since_s is None

    @property
    def is_writable(self) -> bool:
        """Whether the server accepts writes from any client that reaches it."""
        return self.state is ServiceState.PRIMARY

    @property
    def is_serving(self) -> bool:
        """Whether the server responds as the primary to a client that reaches it."""
        return self.state is ServiceState.PRIMARY and not self.is_stopped and not self.has_closed_sockets

    @property
    def seems_active(self) -> bool | None:
        """Whether the watchdog sees the server as active, or None if the watchdog cannot tell."""
        return self.state is ServiceState.PRIMARY

    @property
    def is_blank(self) -> bool:
        """Whether the server has no data that the group recognises."""
        return False

    def is_standby_of(self, leader: str) -> bool:
        """Return whether the server is a healthy standby of this leader."""
        return self.state is ServiceState.STANDBY and self.receiving and self.upstream == leader

    def describe(self) -> str:
        """Describe the server's upstream and its data, for the trace."""
        source = f" from {self.upstream}{'' if self.receiving else ' (not receiving)'}" if self.upstream else ""
        return f"{source}, timeline {self.timeline}, {self.lsn} writes"

    def probe(self) -> tuple[bool, str] | None:
        """Return the result of a probe: whether the server accepts writes, and a message.

        Return None if the server does not respond.
        """
        if not self.is_running or self.has_closed_sockets:
            return False, "it refuses connections"
        if self.is_stopped:
            return None
        if self.is_stopping:
            return False, "it is shutting down"
        return (True, "the server accepts writes") if self.state is ServiceState.PRIMARY else (False, "it is a standby")

    def probe_role(self) -> tuple[bool, str] | None:
        """Like `probe`, for a probe that does not write."""
        return Database.probe(self) if self.may_lose_data_on_restart else self.probe()

    # ------------------------------------------------------------------ processes

    def shut_down(self) -> None:
        """Write a checkpoint, as a clean shutdown does."""
        self.checkpoint = self.lsn

    def kill(self) -> None:
        """Kill all of the server's processes."""
        self.state = ServiceState.DOWN
        self.receiving = False
        self.promoting = None
        self.effective_lsn = None
        self.is_frozen = False
        self.is_suspended = False
        self.has_closed_sockets = False
        self.is_busy = False
        self.is_stopping = False
        self.senders.clear()
        self.generation += 1

    def lose_power(self) -> None:
        """Stop the server because its host has lost power."""
        self.kill()

    def start(self) -> None:
        """Start the server, read-only if it is sealed and otherwise in its previous role.

        This is the same whether the agent or something else starts it.
        """
        if self.is_running or not self.initialised or self.stalled_since_s is not None:
            return
        self.generation += 1
        self.checkpoint = self.lsn
        self.is_outdated = False
        was_primary = bool(self.history) and not self.sealed
        self.state = ServiceState.PRIMARY if was_primary else ServiceState.STANDBY
        self.acknowledged_lsn = self.lsn
        if was_primary:
            self.upstream = None
            self.is_unread = True

    def become_primary(self, timeline: int) -> None:
        """Switch to a new timeline as the primary. Standbys that streamed from it keep their walsenders."""
        self.history = (*self.history, Branch(self.timeline, self.lsn))
        self.timeline = timeline
        self.state = ServiceState.PRIMARY
        self.promoting = None
        self.effective_lsn = self.lsn
        self.upstream = None
        self.receiving = False
        self.acknowledged_lsn = self.checkpoint = self.lsn
        self.is_unread = True

    def end_promotion(self, timeline: int, *, is_requester_running: bool) -> str:
        """Finish a promotion, and return a message for the trace.

        The server is sealed again only if the agent that requested the promotion is still running.
        """
        self.become_primary(timeline)
        self.sealed = is_requester_running
        return f"to timeline {timeline}"

    def set_up_as_existing_cluster(self, primary: str) -> None:
        """Set the server up as part of a cluster that existed before the agents were installed.

        On the host named `primary` it becomes a primary that was promoted once. On any other host it becomes a standby of that primary.
        """
        self.timeline = 2
        self.history = (Branch(1, 1),)
        self.log = [0, 0]
        if self.host.name == primary:
            self.state = ServiceState.PRIMARY
            self.sealed = False
            self.acknowledged_lsn = self.lsn
        else:
            self.upstream = primary

    # ------------------------------------------------------------------ streaming

    @property
    def can_send_wal(self) -> bool:
        """Whether a standby can stream from this server."""
        return self.is_running and not self.is_stopped

    def has_diverged_from(self, promotions: Iterable[Promotion]) -> bool:
        """Return whether it has writes past the point at which the newest timeline, or an ancestor of it, began."""
        by_timeline = {promotion.timeline: promotion for promotion in promotions if not promotion.is_reserved}
        ancestor = by_timeline.pop(max(by_timeline, default=0), None)
        while ancestor is not None and ancestor.timeline > self.known_position.timeline:
            if self.lsn > ancestor.switch_lsn:
                return True
            ancestor = by_timeline.pop(ancestor.parent_timeline, None)
        return False

    def is_prefix_of(self, other: Database) -> bool:
        return other.lsn >= self.lsn and other.log[: self.lsn] == self.log

    def accepts_standby(self, standby: Database) -> bool:
        """Return whether a walsender would serve the standby.

        The standby must be on the same timeline number, or on an ancestor, and not past its end. Like Postgres, this does not compare the
        writes themselves.
        """
        if standby.timeline == self.timeline:
            return standby.lsn <= self.lsn
        return any(branch.timeline == standby.timeline and standby.lsn <= branch.switch_lsn for branch in self.history)

    def copy_from(self, source: Database) -> None:
        """Replace this server's data with a full copy of the data of `source`."""
        self.log = list(source.log)
        self.timeline = source.timeline
        self.history = source.history
        self.initialised = True
        self.checkpoint = self.lsn

    def receive_from(self, source: Database) -> None:
        """Receive all the WAL that the server `source` has."""
        self.log = list(source.log)
        self.timeline = source.timeline
        self.history = source.history

    def replicas(self) -> Iterator[Replica]:
        """Yield this server's standbys as pg_stat_replication shows them.

        A standby that is gone may still be listed.
        """
        for name, sender in self.senders.items():
            is_sync = name in self.sync_names
            yield Replica(
                name,
                streaming=True,
                flushed_lsn=sender.flushed_lsn,
                is_sync=is_sync,
                sender_pid=sender.pid,
                reply_stamp=sender.reply_stamp,
                has_unflushed_wal=False,
            )

    def acknowledgeable_lsn(self) -> int:
        """Return the position that all synchronous standbys have flushed."""
        awaited = [name for name in self.sync_names if name not in self.impersonated]
        if not all(name in self.senders for name in awaited):
            return self.acknowledged_lsn
        return min([self.lsn, *(self.senders[name].flushed_lsn for name in awaited)])

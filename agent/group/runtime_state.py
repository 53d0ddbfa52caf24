"""The agent's runtime state for one group: the only mutable state between decisions, from which each View is built.

Several tasks of one event loop add coordinator reads, service facts and command outcomes. `view()` freezes them. No decision is made here.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from agent import __version__
from agent.coordination.coordinator import Snapshot
from agent.coordination.heartbeat import Heartbeat
from agent.coordination.orders import close_operation
from agent.coordination.reading import EMPTY_READING, GroupReading, ObservedTimes, read_group
from agent.decision import failsafe
from agent.decision.command import Command, IntentOutcome, RunHooks
from agent.decision.election.quorum import FRESH_PERIODS, is_fresh
from agent.decision.election.veto import primaries_to_watch
from agent.decision.findings import STARTING, Finding
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.high_water_mark import INITIAL_MARK, HighWaterMark
from agent.decision.lease import HeldLease, LeaseRecord, LeaseState, Position, reconcile
from agent.decision.operator.order import Divergence, NodeEpochState, OpenOrder
from agent.decision.ownership import Credential
from agent.decision.preconditions import PreconditionReport
from agent.decision.promise import Promise, PromiseRequest
from agent.decision.replication.divergence import timelines_to_compare
from agent.decision.replication.durability import SyncWait, with_signs_of_life, write_refusal
from agent.decision.replication.recent_history import MAX_BRANCHES, recent_history
from agent.decision.settings import for_heartbeat
from agent.decision.sites import is_move
from agent.decision.transaction import Operation
from agent.decision.view import (
    PUBLISHED_SERVICE_FIELDS,
    CoordinationView,
    EndpointView,
    FenceView,
    InFlight,
    LastHookRun,
    LeaseView,
    MemberView,
    Observation,
    Outcome,
    PrimarySighting,
    ServiceState,
    ServiceView,
    View,
    VipView,
)
from agent.engines.rules import ENGINES
from agent.group.changes import has_changes, urgent_heartbeat_fields
from agent.group.disk.state_directory import SentVote
from agent.group.last_error import Failure, after_poll, last_error
from agent.group.site_reading import SiteReading
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.instant import Instant, has_passed, observer_elapsed_s


@dataclass(frozen=True, slots=True)
class LeaderPositionReport:
    """The write position that the leader of an epoch reported, and when the report arrived."""

    epoch: int
    wrote_to: Position
    received_at: Instant
    required: Position | None = None


MAX_PREVIOUS_SETTINGS = 3
"""The number of previous shared settings that a node reports. An edit may need a second attempt before it reaches the leader."""


@dataclass(slots=True)
class GroupRuntimeState:
    """One group as this node knows it."""

    node: str
    incarnation: str
    group: GroupSpec
    highest_seen: HighWaterMark
    session: str | None = None
    is_foreign_store: bool = False
    """The coordinator is a different store from the one that this node used before."""
    went_back: bool = False
    reads_since: Instant | None = None
    highest_reported: HighWaterMark = INITIAL_MARK
    """The highest mark that any live node has reported in its heartbeat."""
    reading: GroupReading | None = None
    observed_times: ObservedTimes = field(default_factory=ObservedTimes)
    has_changes: bool = True
    """A reading since the last iteration showed more than routine progress."""
    committed_index: int = 0
    """The index of this agent's newest committed write. A reading below it that was requested earlier is stale, not a restore."""
    previous_shared_settings: tuple[str, ...] = ()
    """The summaries of the shared settings before the last reloads that changed them, newest first."""
    former_leader_probes: dict[str, Observation] = field(default_factory=dict)
    """The last probe of each former leader that has a pending fencing wait."""
    held_lease: HeldLease | None = None
    service: ServiceView = field(default_factory=lambda: ServiceView(ServiceState.UNKNOWN))
    stopped_for_epoch: int | None = None
    last_final_epoch: int | None = None
    """The last `stopped_for_epoch`, until a heartbeat without it is known to be stored."""
    stopped_at: Position | None = None
    """The replay position when replication stopped. Later reports would include a partly received last WAL record."""
    is_stranded: bool = False
    """The last attempt to follow found that the leader no longer has the WAL that is needed. Cleared once the service streams."""
    fences: FenceView = field(default_factory=lambda: FenceView(frozenset()))
    suspension_retry_at: Instant | None = None
    """When to ask the watchdog again to allow a suspension, after it has refused."""
    continued_at: Instant | None = None
    """When the last suspension ended."""
    observation: Observation | None = None
    in_flight: dict[int, InFlight] = field(default_factory=dict)
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    undecided_takeover_index: int | None = None
    own_vote: SentVote | None = None
    """The last vote that was sent, or is about to be. It is set before the disk write; failsafe_voter.py explains why."""
    promise: Promise | None = None
    """The promise that was given to a leader, or is about to be. It is set before the disk write, and may have expired."""
    leader_report: LeaderPositionReport | None = None
    """The position that the leader reported in its last failsafe request."""
    lost_since: Instant | None = None
    """When this agent started without its saved state. Earlier votes, takeovers and promises may still count."""
    has_read_lease_since_loss: bool = False
    """The lease has been read since the state was lost. Any earlier takeover expects at most the index that was read then."""
    voted_out_since: Instant | None = None
    """Since when a quorum has voted `down` against a leader that has no pending fencing wait."""
    own_timelines: tuple[tuple[int, int], ...] = ()
    took_writes: bool = False
    sync_wait: SyncWait | None = None
    """The unresponsive standbys for which the local service's commits are waiting, as of the last iteration."""
    outdated_data: str = ""
    """Why the data of this current or last leader rules out its promotion, as of the last iteration."""
    successor: str = ""
    """The member for which this leader is stopping its primary, as of the last iteration."""
    restart_reason: str = ""
    """Why this standby's service must be restarted, or "" if no restart is requested."""
    is_agent_starting: bool = False
    shutdown_since: Instant | None = None
    vips: tuple[VipView, ...] = ()
    endpoints: tuple[EndpointView, ...] = ()
    route_faults: Callable[[], tuple[Finding, ...]] = tuple
    """Returns the lasting problems of DNS records and proxies, which degrade the group."""
    downtime_s: Callable[[Instant], float | None] = lambda _now: None
    outage_start_wall_s: Callable[[], float | None] = lambda: None
    """These return the length and the start of the current outage, as in MemberView."""
    credential: Callable[[], Credential | None] = lambda: None
    refusal: Callable[[], str] = str
    """These return what the heartbeat says about the agent's installation, and why the agent is not admitted (node/ownership.py)."""
    inherited_outage_wall_s: float | None = None
    last_hook_run: LastHookRun | None = None
    preconditions: PreconditionReport | None = None
    addresses: tuple[str, ...] = ()
    beat: int = 0
    host: str = ""
    """The host and process of this agent, for display."""
    failure: Failure | None = None
    lease_expiry: str = ""
    coordinator_errors: Mapping[str, str] = field(default_factory=dict)
    """The error of the last request of each kind, until a request of that kind succeeds."""
    store: str | None = None
    """The identity of the coordinator in use."""
    last_record: LeaseRecord | None = None
    """The last record that was trusted. It outlives the loss of the coordinator."""
    saved_timeline: int = 0
    """The highest timeline that the state directory showed as used or reserved when the agent started."""
    joined_epoch: int = 0
    diverged: Divergence | None = None
    """How the local data has diverged, as of the last iteration."""
    consent: str = ""
    """The recovery order for which this node stays read-only and without a lease, as long as it is open."""
    closed_order: str = ""
    """The last order that this node closed, which a reading may still show as open."""
    seen_writing: Mapping[str, Instant] = field(default_factory=dict)
    standby_site: SiteReading | None = None
    active_at: Instant | None = None
    move_epoch: int = 0
    """See `View.active_at` and `View.move_epoch`."""
    published_branches: int = MAX_BRANCHES
    """The simulator lowers it, because its runs have few promotions."""

    # ------------------------------------------------------------------ inputs

    def apply_snapshot(self, snapshot: Snapshot, min_index: int, received_at: Instant) -> bool:
        """Apply a read of the group's keys. Return False, and ignore it, if it predates a write that this agent has since committed.

        `min_index` is the value of `committed_index` when the request was sent. A response below it means that the store has lost writes.
        """
        min_index = min(min_index, self.committed_index)  # a recovery may have reset it since the request was sent
        if min_index <= snapshot.index < self.committed_index:
            return False
        previous = self.reading
        last_read_at = self.observed_times.last_read_at
        self.reading, self.observed_times = read_group(self.group.name, snapshot, self.observed_times, received_at, previous)
        if previous is None and (own := self.reading.members.get(self.node)) is not None:
            self.inherited_outage_wall_s = own.outage_start_wall_s
        since = None if self._detect_reopened_order(self.reading) else self.reads_since
        self.reads_since = self._reads_since(since, previous, last_read_at, snapshot, received_at)
        # A decision may be waiting for their heartbeats.
        is_awaiting_peers = observer_elapsed_s(self.reads_since, received_at) < self.group.terms.takeover_wait_s
        self.has_changes = self.has_changes or is_awaiting_peers or has_changes(previous, self.reading, self._gap_s)
        self._note_reported_epochs(self.reading, received_at)
        self._update_trust(self.reading.lease.record, is_behind=snapshot.index < min_index)
        self._expire_consent()
        self._settle_attempts(self.reading.lease)
        self._settle_takeover(self.reading.lease)
        self._settle_votes_and_promise(self.reading, received_at)
        return True

    @property
    def _gap_s(self) -> float:
        """The longest time between two reads of the coordinator before other nodes may have treated this node as unreachable."""
        return min(self.group.terms.ttl_s / 2, FRESH_PERIODS * self.group.renew_s)

    def _reads_since(
        self, since: Instant | None, previous: GroupReading | None, last_read_at: Instant | None, snapshot: Snapshot, received_at: Instant
    ) -> Instant:
        had_gap = last_read_at is None or observer_elapsed_s(last_read_at, received_at) >= self._gap_s
        is_earlier = previous is not None and snapshot.index < previous.index  # the store was restored, so values that look new are old
        return received_at if had_gap or is_earlier or since is None else since

    def _update_trust(self, record: LeaseRecord | None, *, is_behind: bool = False) -> None:
        self.went_back = self.is_foreign_store or is_behind
        if record is not None:
            self.went_back = self.went_back or self.is_outdated(record)
            if not self.went_back:
                self.highest_seen = max(self.highest_seen, HighWaterMark(record.epoch, record.sequence))
                self.last_record = record

    def is_outdated(self, record: LeaseRecord) -> bool:
        """Return whether this node has already seen a lease that replaces `record`."""
        return self.highest_seen > HighWaterMark(record.epoch, record.sequence) or self._is_lost_takeover(record)

    def _is_lost_takeover(self, record: LeaseRecord) -> bool:
        """Return whether `record` gives this node an epoch that it saw another node win. Only a restored coordinator commits both."""
        seen = self.last_record
        return record.holder == self.node and seen is not None and seen.epoch == record.epoch and seen.holder != self.node

    def _expire_consent(self) -> None:
        if self.consent and not any(pending.order.identity == self.consent for pending in self.orders):
            self.consent = ""

    def _note_reported_epochs(self, reading: GroupReading, received_at: Instant) -> None:
        """Remember the highest lease epoch and sequence that any live node reports in its heartbeat.

        A node that was offline has no other way to detect that the coordinator was restored.
        """
        for member in reading.members.values():
            if is_fresh(member, self.group.renew_s, received_at):
                self.highest_reported = max(self.highest_reported, HighWaterMark(member.highest_epoch, member.highest_sequence))

    def _settle_attempts(self, lease: LeaseView) -> None:
        """Use the lease that was just read to determine which of this node's unconfirmed lease writes have committed.

        If the key is missing or unreadable, they stay unconfirmed and the current deadline still applies.
        """
        if self.held_lease is None or lease.record is None or lease.entry is None or self.went_back:
            return
        self.held_lease = reconcile(self.held_lease, lease.record, lease.entry.index)
        if self.held_lease is not None and self.held_lease.record.state is LeaseState.VACATED:
            self.held_lease = None

    def _settle_takeover(self, lease: LeaseView) -> None:
        """Forget this node's pending takeover once the lease key has a newer index than the takeover expected.

        The takeover has then either committed or never will.
        """
        expected_index = self.undecided_takeover_index
        if expected_index is not None and lease.entry is not None and lease.entry.index > expected_index and not self.went_back:
            self.undecided_takeover_index = None

    def _settle_votes_and_promise(self, reading: GroupReading, received_at: Instant) -> None:
        """Update three facts from a new read: the local vote, the local failsafe acknowledgement, and whether the leader is voted out."""
        lease = reading.lease
        read_vote = reading.votes.get(self.node)
        sent_vote = self.own_vote
        if self.went_back:
            return
        if read_vote is not None and (sent_vote is None or read_vote.index > sent_vote.over_index):
            # A vote that expected an older index has failed. One sent before the state was lost may expect this index, and still commit.
            self.own_vote = SentVote(
                read_vote.epoch, read_vote.down, read_vote.index, settled=sent_vote is not None or self.lost_since is None
            )
        if lease.record is None or lease.entry is None:
            return
        receipts = {name: receipt_view.receipt for name, receipt_view in reading.receipts.items()}
        if self.promise is not None and failsafe.is_ended_by(self.promise, lease.record, self.node, receipts):
            self.promise = None
        if self.lost_since is not None and not self.has_read_lease_since_loss:
            self.has_read_lease_since_loss = True
            self.undecided_takeover_index = lease.entry.index  # an earlier takeover may be outstanding, expecting at most this index
        down_votes = sum(
            vote.down and vote.epoch == lease.record.epoch and name in lease.record.voters for name, vote in reading.votes.items()
        )
        is_voted_out = not lease.record.debts and down_votes >= lease.record.votes_needed
        self.voted_out_since = (self.voted_out_since or received_at) if is_voted_out else None

    @property
    def election_state(self) -> tuple[object, ...]:
        """The election state that a read of the coordinator may change.

        It consists of this node's lease, vote, failsafe acknowledgement and pending takeover, and whether it trusts the coordinator.
        """
        return self.held_lease, self.own_vote, self.promise, self.undecided_takeover_index, self.went_back

    def is_vote_outstanding(self, epoch: int) -> bool:
        """Return whether this node has a vote against `epoch` that is stored or may still commit."""
        vote = self.own_vote
        return vote is not None and (not vote.settled or (vote.down and vote.epoch == epoch))

    @property
    def vote_is_uncertain(self) -> bool:
        """Whether this node does not know which of its votes is stored in the coordinator.

        The uncertainty lasts until another of its writes commits.
        """
        return self.lost_since is not None if self.own_vote is None else not self.own_vote.settled

    def can_clear_lost_mark(self, now: Instant) -> bool:
        """Return whether no failsafe acknowledgement, vote or takeover from before the loss of the state directory can count any more."""
        if (
            self.lost_since is None
            or not self.has_read_lease_since_loss
            or self.undecided_takeover_index is not None
            or self.vote_is_uncertain
        ):
            return False
        record = None if self.reading is None else self.reading.lease.record
        wait_s = 0.0 if record is None else record.longest_wait_s
        return observer_elapsed_s(self.lost_since, now) >= max(wait_s, self.group.terms.takeover_wait_s)

    def set_endpoints(self, endpoints: tuple[EndpointView, ...]) -> None:
        """Record the state of the DNS records and proxies. This needs no new decision, and is published with the next heartbeat."""
        self.endpoints = endpoints

    def apply_service_poll(self, observed: ServiceView, now: Instant) -> bool:
        """Apply a poll of the local service. Return whether a change must be published immediately."""
        previous = self.service
        if observed.state is not ServiceState.STANDBY or observed.receiving or observed.is_copying:
            self.stopped_for_epoch = None
        self.is_stranded = self.is_stranded and not observed.receiving
        if observed.state is ServiceState.DOWN:
            self.restart_reason = ""
            self.fences = replace(self.fences, suspendable_epoch=None, is_suspended=False)
        since = previous.since if observed.state is previous.state else now
        final_position = None if self.stopped_for_epoch is None else self.stopped_at
        if final_position is not None and observed.position is not None and observed.position.timeline == final_position.timeline:
            observed = replace(observed, position=final_position)
        observed = with_signs_of_life(previous, observed, now)
        self.failure = after_poll(self.failure, previous, observed, now, replicates=ENGINES[self.group.engine].has_data)
        self.service = replace(
            observed,
            restart_reason=observed.restart_reason or self.restart_reason,
            polled_at=now,
            since=since,
            was_primary_before_bootstrap=self.took_writes,
            stopped_for_epoch=self.stopped_for_epoch,
            needs_removed_wal=self.is_stranded,
            promoted_timelines=self.own_timelines,
        )
        return urgent_heartbeat_fields(previous) != urgent_heartbeat_fields(self.service)

    def despite_suspension(self, observed: ServiceView, started_at: Instant, now: Instant) -> ServiceView:
        """Return what a poll shows if it overlapped a suspension. The closed sockets of a suspended server are no sign of a crash."""
        has_overlapped = self.fences.suspends_at(now) or (self.continued_at is not None and has_passed(started_at, self.continued_at))
        if not has_overlapped or observed.state in (ServiceState.DOWN, ServiceState.PRIMARY):
            return observed
        return self._suspended_service()

    def _suspended_service(self) -> ServiceView:
        last = self.service
        return ServiceView(
            ServiceState.HUNG,
            sentence="it is suspended because its lease expired",
            sealed=last.sealed,
            is_append_only=last.is_append_only,
            is_cache=last.is_cache,
            can_hold_replies=last.can_hold_replies,
        )

    def note_suspended(self, now: Instant) -> None:
        if self.service.state is not ServiceState.DOWN:
            self.apply_service_poll(self._suspended_service(), now)

    def note_continued(self, deadline: Instant, now: Instant) -> None:
        """Record the end of a suspension. The time for which the service or its standbys have not responded counts from now."""
        self.fences = replace(self.fences, armed_deadline=deadline, watchdog_refusal="", is_suspended=False)
        self.service = replace(self.service, since=now, replicas=())
        self.continued_at = now

    def note_outcome(self, command: Command, ok: bool, ended: Instant, sentence: str) -> None:
        """Record a command's outcome and count consecutive failures. For hooks, only failures of the same event are consecutive."""
        name = command.stored_as
        previous = self.outcomes.get(name)
        is_consecutive = previous is not None and (not isinstance(command, RunHooks) or command == previous.command)
        failures = 0 if ok else 1 + (previous.failures if previous is not None and is_consecutive else 0)
        self.outcomes[name] = Outcome(command, ok, ended, sentence, failures)

    def note_request(self, kind: str, error: str = "") -> None:
        """Remember how the last request of this kind to the coordinator ended."""
        if error or kind in self.coordinator_errors:
            errors = {**self.coordinator_errors, kind: error}
            self.coordinator_errors = {name: text for name, text in errors.items() if text}

    # ------------------------------------------------------------------ two sites

    def apply_standby_snapshot(self, snapshot: Snapshot, received_at: Instant) -> GroupReading:
        site = self.standby_site
        assert site is not None
        previous = site.reading
        last_read_at = site.observed_times.last_read_at
        site.reading, site.observed_times = read_group(self.group.name, snapshot, site.observed_times, received_at, previous)
        may_be_late = self._shows_closed_order(previous)  # in this coordinator, a reading may be older than this node's own write
        since = None if not may_be_late and self._detect_reopened_order(site.reading) else site.reads_since
        site.reads_since = self._reads_since(since, previous, last_read_at, snapshot, received_at)
        site.update_contact_time()
        self._expire_consent()
        return site.reading

    def note_active(self, node: str, probed_at: Instant) -> None:
        """Record that the leader `node` was the primary at some time after `probed_at`."""
        if self.standby_site is not None and node in self.group.voters:
            self.active_at = probed_at

    def move(self) -> None:
        """Exchange the roles of the two sites. No lease, vote or index of one coordinator means anything in the other."""
        site = self.standby_site
        former_site = self.group.active_site
        assert site is not None
        assert former_site is not None
        self.standby_site = SiteReading(former_site, self.reading, self.observed_times, self.reads_since, self.session)
        self.reading = site.reading
        self.observed_times = site.observed_times
        self.reads_since = site.reads_since
        self.session = site.session
        self.set_group(self.group, site.name)
        self.held_lease = None
        self.own_vote = None
        self.undecided_takeover_index = None
        self.observation = None
        self.active_at = None
        self.store = None
        self.committed_index = 0
        self.is_foreign_store = False
        self.has_read_lease_since_loss = False
        self.coordinator_errors = {}
        self._update_trust(None if self.reading is None else self.reading.lease.record)

    # ------------------------------------------------------------------ orders

    @property
    def orders(self) -> tuple[OpenOrder, ...]:
        orders = () if self.reading is None else self.reading.orders
        if self.standby_site is not None and self.standby_site.reading is not None:
            orders += tuple(pending for pending in self.standby_site.reading.orders if is_move(self.group, pending.order.request))
        return orders and tuple(pending for pending in orders if pending.order.identity != self.closed_order)

    def _shows_closed_order(self, reading: GroupReading | None) -> bool:
        return reading is not None and any(pending.order.identity == self.closed_order for pending in reading.orders)

    def _detect_reopened_order(self, reading: GroupReading) -> bool:
        """Return whether a restore of the coordinator has reopened the operator's order that this node last closed.

        If so, the order counts as open from now on, so that it is closed again. The caller treats the restore like a loss of contact with
        the coordinator, which keeps the order from being carried out a second time.
        """
        is_reopened = self._shows_closed_order(reading)
        if is_reopened:
            self.closed_order = ""
        return is_reopened

    def open_order(self, identity: str) -> OpenOrder:
        """Return the open order with this ID. Raises `CoordinationRefused` if it was closed after the decision."""
        pending = next((pending for pending in self.orders if pending.order.identity == identity), None)
        if pending is None:
            raise CoordinationRefused("the order is no longer open")
        return pending

    def close_order_operation(self, identity: str, outcome: IntentOutcome, sentence: str) -> Operation:
        pending = self.open_order(identity)
        return close_operation(self.group.name, pending.order, pending.index, outcome, sentence)

    def _valid_consent(self) -> str:
        """Return the ID of the recovery to which this node has consented, or "" if there is none or the consent no longer holds.

        A late reply or a restarted watchdog may have given this node its lease back, which voids the consent unless the recovery keeps the
        primary.
        """
        if not self.consent or self.held_lease is None:
            return self.consent
        return self.consent if any(pending.order.keeps_primary for pending in self.orders) else ""

    def _epoch_state(self) -> NodeEpochState:
        service = self.service
        record = self.last_record
        held_lease = self.held_lease
        epoch = max(self.highest_seen.epoch, self.highest_reported.epoch)
        timelines = [self.saved_timeline, service.archived_timeline, 0 if service.position is None else service.position.timeline]
        timelines += [timeline for _, timeline in self.own_timelines[-1:]]
        timelines += [] if record is None else [record.last_timeline]
        record_of_epoch = record if record is not None and record.epoch == epoch else None
        acknowledged = None if record_of_epoch is None or record_of_epoch.holder != self.node else record_of_epoch.acknowledged
        was_promoted = bool(self.own_timelines) and self.own_timelines[-1][0] == epoch
        return NodeEpochState(
            epoch,
            max(timelines),
            self.group.nodes if record is None else tuple(sorted({*self.group.nodes, *record.voters})),
            wrote_to=None if record_of_epoch is None else record_of_epoch.wrote_to,
            was_primary=was_promoted or (acknowledged is not None and acknowledged.node == self.node),
            leads=held_lease is not None and held_lease.epoch == epoch and not held_lease.record.paused,
            went_back=self.went_back,
            is_empty=not service.initialised and ENGINES[self.group.engine].has_data,
        )

    def note_writing(self, node: str, now: Instant) -> None:
        if node in self.group.members:
            self.seen_writing = {**self.seen_writing, node: now}

    def members_to_probe(self, now: Instant) -> tuple[str, ...]:
        """Return the members whose agents are unreachable, if there is no trusted lease. Any of them could then be a primary."""
        if self.trusted_record is not None:
            return ()
        members = (self.reading or EMPTY_READING).members
        return tuple(name for name in self.group.members if name != self.node and not is_fresh(members.get(name), self.group.renew_s, now))

    # ------------------------------------------------------------------ outputs

    def build_heartbeat(self, now: Instant) -> Heartbeat:
        """Return the heartbeat that this node would publish now."""
        member = self._own_member_view(now)
        others = (self.reading or EMPTY_READING).members
        readers = [others.get(name) for name in self.group.members if name != self.node]
        present = (reader for reader in readers if reader is not None and is_fresh(reader, self.group.renew_s, now))
        history = recent_history(member.history, self.published_branches, timelines_to_compare(present, self.trusted_record))
        member = member if history is member.history else replace(member, history=history)
        armed_fences = tuple(sorted(layer.value for layer in self.fences.available))
        return Heartbeat(self.beat, member, armed_fences, self.host, self.credential())

    def _own_member_view(self, now: Instant) -> MemberView:
        """Return this node's view of itself, as the other nodes will see it."""
        service = self.service
        duplicate_warning = self.duplicate_names(now).get(self.node, "")
        record = self.reading.lease.record if self.reading is not None else None
        others = () if self.reading is None else (member for name, member in self.reading.members.items() if name != self.node)
        shutdown_message = "" if self.shutdown_since is None else "shutting down"
        data_problem = service.pending_restore or self.outdated_data
        report = self._unrecorded_leader_report()
        copied = {name: getattr(service, name) for name in PUBLISHED_SERVICE_FIELDS}
        copied["refusal_cause"], copied["write_refusal"] = write_refusal(service, self.sync_wait)
        copied["unknown_replicas"] = self._unknown_replicas(now)
        copied["inventory"] = for_heartbeat(service.inventory, others)
        copied["findings"] = (*self.route_faults(), *service.findings, *([STARTING] if self.is_agent_starting else []))
        return MemberView(
            self.node,
            now,
            self.incarnation,
            **copied,
            problem=duplicate_warning or shutdown_message or data_problem or service.unhealthy_reason or self._fencing_problem(),
            outdated_data=self.outdated_data,
            paused_epoch=record.epoch if record is not None and record.paused else None,
            vips=tuple(VipView(vip.name, vip.present, vip.conflicting_mac, sentence=vip.sentence) for vip in self.vips),
            endpoints=self.endpoints,
            sightings=self._primary_sightings(now),
            shared_settings=(self.group.shared_settings, *self.previous_shared_settings),
            promised_epoch=self._promised_epoch(now),
            leader_wrote_to=None if report is None else report.wrote_to,
            leader_required=None if report is None else report.required,
            highest_epoch=0 if self.is_foreign_store else self.highest_seen.epoch,  # marks from another store are meaningless here
            highest_sequence=0 if self.is_foreign_store else self.highest_seen.sequence,
            has_duplicate_name=bool(duplicate_warning),
            version=__version__,
            preconditions=self.preconditions,
            addresses=self.addresses,
            is_shutting_down=bool(shutdown_message),
            max_lag_bytes=self.group.max_lag_bytes,
            epoch_state=self._epoch_state(),
            consent=self._valid_consent(),
            diverged=self.diverged,
            successor=self.successor,
            lease_expiry=self.lease_expiry,
            downtime_s=self.downtime_s(now),
            outage_start_wall_s=self.outage_start_wall_s(),
            last_error=last_error(self.failure, service, next(iter(self.coordinator_errors.values()), "")),
            reads_complete_servers=True,
            is_position_uncertain=service.is_reloaded and not service.is_position_final,
        )

    def _unknown_replicas(self, now: Instant) -> tuple[str, ...]:
        """Return the replicas that stream from this node but are not members.

        A member behind NAT also looks unknown. They are therefore reported only if they outnumber the members that report streaming from
        this node but were not recognised.
        """
        members = {} if self.reading is None else self.reading.members
        receiving = {
            name
            for name, member in members.items()
            if member.upstream == self.node and (member.receiving or member.is_copying) and is_fresh(member, self.group.renew_s, now)
        }
        unmatched = receiving - {replica.name for replica in self.service.replicas}
        return self.service.unknown_replicas if len(self.service.unknown_replicas) > len(unmatched) else ()

    def duplicate_names(self, now: Instant) -> Mapping[str, str]:
        """Return a warning for each node name that two agents are using."""
        return {
            name: sentence
            for name, heartbeat in sorted(self.observed_times.heartbeats.items())
            if (sentence := heartbeat.duplicate_name_warning(now))
        }

    def _fencing_problem(self) -> str:
        """Return a message if this member cannot lead because a required fence is unavailable, or "" otherwise."""
        missing = sorted(layer.value for layer in self.group.required_fences - self.fences.available if layer is not FenceLayer.SEAL)
        return f"required fencing is unavailable ({', '.join(missing)})" if missing and self.node in self.group.members else ""

    @property
    def is_unmanaged_primary(self) -> bool:
        """Whether the service may accept writes although this node has never seen a lease. It belongs to the operator until the bootstrap.

        Sealed data does not count. It was promoted by a previous run of this agent, whose saved state has been lost.
        """
        is_managed = self.service.sealed and ENGINES[self.group.engine].has_data
        is_idle = self.service.polled_at is None or self.service.state in (ServiceState.DOWN, ServiceState.STANDBY)
        return self.highest_seen.epoch == 0 and not is_idle and not is_managed

    @property
    def leaves_service_alone(self) -> bool:
        """Whether the service belongs to the operator in any state, because this agent is not admitted and has never managed it."""
        if self.highest_seen.epoch or self.fences.armed_epoch is not None or not self.refusal():
            return False
        return self.service.state is not ServiceState.PRIMARY or self.is_unmanaged_primary

    def primaries_seen(self, now: Instant) -> frozenset[tuple[str, int]]:
        """Return the nodes and epochs that this node reports as accepting writes. A change must be published immediately."""
        return frozenset((sighting.node, sighting.epoch) for sighting in self._primary_sightings(now))

    def _primary_sightings(self, now: Instant) -> tuple[PrimarySighting, ...]:
        """Return the leader and the former leaders whose services this node has recently seen accept writes.

        Only former leaders with a pending fencing wait are considered. Other nodes are observed by probes. The local service counts if it
        is a primary without a lease.
        """
        record = self.reading.lease.record if self.reading is not None else None
        if record is None:
            return ()
        seen = ((node, epoch, self._last_seen_writable(node)) for node, epoch in primaries_to_watch(record))
        aged = ((node, epoch, observer_elapsed_s(at, now)) for node, epoch, at in seen if at is not None)
        return tuple(
            PrimarySighting(node, epoch, max(0.0, age_s)) for node, epoch, age_s in aged if age_s <= FRESH_PERIODS * self.group.renew_s
        )

    def _last_seen_writable(self, node: str) -> Instant | None:
        """Return when the service on `node` was last seen to accept writes, or None if the latest probe or poll did not show that."""
        if node == self.node:
            return self.service.polled_at if self.held_lease is None and self.service.state is ServiceState.PRIMARY else None
        probes = (self.observation, self.former_leader_probes.get(node))
        return next((probe.probed_at for probe in probes if probe is not None and probe.node == node and probe.writable is True), None)

    def _promised_epoch(self, now: Instant) -> int | None:
        """Return the epoch for which this node's failsafe acknowledgement is in force, or None if there is none.

        After a loss of the state directory the epoch is unknown, so the current epoch is assumed.
        """
        record = self.reading.lease.record if self.reading is not None else None
        if self.promise is None or not failsafe.is_in_force(self.promise, self.group.terms, record, now):
            return None
        return record.epoch if self.promise.epoch is None and record is not None else self.promise.epoch

    def note_failsafe_request(self, request: PromiseRequest, now: Instant) -> None:
        """Record the leader's position from a failsafe request, to pass it on to the nodes that the leader cannot reach."""
        self.note_writing(request.holder, now)
        if request.epoch >= self.highest_seen.epoch and request.wrote_to is not None:
            self.leader_report = LeaderPositionReport(request.epoch, request.wrote_to, now, request.required)

    def _unrecorded_leader_report(self) -> LeaderPositionReport | None:
        """Return the positions from the leader's last failsafe request, unless a renewal has recorded newer ones since."""
        lease = None if self.reading is None else self.reading.lease
        report = self.leader_report
        if report is None or lease is None or lease.record is None or lease.observed_lease is None or lease.record.epoch != report.epoch:
            return None
        return report if observer_elapsed_s(lease.observed_lease.since, report.received_at) > 0 else None

    @property
    def trusted_record(self) -> LeaseRecord | None:
        """The lease record as last read, or None if there is none or the coordinator was restored to an earlier state."""
        return None if self.reading is None or self.went_back else self.reading.lease.record

    def live_standbys(self, now: Instant) -> frozenset[str]:
        """Return the standbys that may lead and have a fresh heartbeat."""
        members = {} if self.reading is None else self.reading.members
        return frozenset(
            name
            for name, candidacy in self.group.members.items()
            if candidacy.may_lead and is_fresh(members.get(name), self.group.renew_s, now) and members[name].state is ServiceState.STANDBY
        )

    def set_group(self, group: GroupSpec, active_site: str | None = None) -> None:
        """Apply a changed specification of the group. The previous shared settings are still published alongside the new ones."""
        group = group.with_active_site(active_site or self.group.active_site)
        if group.shared_settings != self.group.shared_settings:
            self.previous_shared_settings = (self.group.shared_settings, *self.previous_shared_settings)[:MAX_PREVIOUS_SETTINGS]
        self.group = group

    def note_former_leader_probe(self, node: str, writable: bool | None, sentence: str, probed_at: Instant) -> None:
        """Record a probe of a former leader, and forget those that no longer have a pending fencing wait."""
        epoch = 0 if self.reading is None or self.reading.lease.record is None else self.reading.lease.record.epoch
        self.former_leader_probes[node] = Observation(node, epoch, writable, probed_at, probed_at, sentence)
        self.former_leader_probes = {
            name: probe for name, probe in self.former_leader_probes.items() if name in self.awaited_former_leaders()
        }

    def awaited_former_leaders(self) -> tuple[str, ...]:
        """Return the other nodes for which the lease record has a pending fencing wait."""
        record = self.reading.lease.record if self.reading is not None else None
        return () if record is None else tuple(sorted({debt.node for debt in record.debts} - {self.node}))

    def view(self, now: Instant) -> View:
        """Return an immutable snapshot for the decision core. It has this node's current state rather than its last heartbeat.

        A reading is never modified in place, so the view can share it.
        """
        reading = self.reading or EMPTY_READING
        return View(
            coordination=CoordinationView(
                last_read_at=self.observed_times.last_read_at,
                session=self.session,
                is_read_stale=self.reading is not None and self.reading.index < self.committed_index,
                went_back=self.went_back,
                connected_since=self.reads_since,
                highest_reported_epoch=self.highest_reported.epoch,
                highest_reported_sequence=self.highest_reported.sequence,
                refusal=self.refusal(),
                leaves_service_alone=self.leaves_service_alone,
                is_write_failing="heartbeat" in self.coordinator_errors,
            ),
            members={**reading.members, self.node: self._own_member_view(now)},
            in_flight=tuple(self.in_flight.values()),
            outcomes=dict(self.outcomes),
            highest_epoch=self.highest_seen.epoch,
            vote_is_uncertain=self.vote_is_uncertain,
            forced_epochs=self.observed_times.forced_epochs,
            standby_site=None if self.standby_site is None else self.standby_site.view(),
            node=self.node,
            incarnation=self.incarnation,
            group=self.group,
            held_lease=self.held_lease,
            service=self.service,
            fences=self.fences,
            observation=self.observation,
            undecided_takeover_index=self.undecided_takeover_index,
            promise=self.promise,
            shutdown_since=self.shutdown_since,
            is_agent_starting=self.is_agent_starting,
            vips=self.vips,
            endpoints=self.endpoints,
            last_hook_run=self.last_hook_run,
            joined_epoch=self.joined_epoch,
            seen_writing=self.seen_writing,
            active_at=self.active_at,
            move_epoch=self.move_epoch,
            inherited_outage_wall_s=self.inherited_outage_wall_s,
            orders=self.orders,
            lease=reading.lease,
            votes=reading.votes,
            confirmations=reading.confirmations,
            intents=reading.intents,
            receipts=reading.receipts,
        )

"""The agent's runtime state for one group: the only mutable state between decisions, from which each View is built.

Several tasks of one event loop add coordinator reads, service facts and command outcomes. `view()` freezes them. No decision is made here.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from agent import __version__
from agent.coordination.coordinator import Snapshot
from agent.coordination.orders import closing
from agent.coordination.reading import NOTHING, GroupReading, Sightings, published, read_group
from agent.coordination.values import MemberValue
from agent.decision import failsafe
from agent.decision.command import Command, IntentOutcome, RunHooks
from agent.decision.durability import SyncWait, refusal_of, with_signs_of_life
from agent.decision.failsafe import Promise, Question
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.high_water_mark import NOWHERE, HighWaterMark
from agent.decision.lease import LeaseRecord, LeaseState, Position, Tenure, settle
from agent.decision.order import Divergence, OpenOrder, Recollection
from agent.decision.quorum import FRESH_PERIODS, is_fresh
from agent.decision.settings import for_heartbeat
from agent.decision.sites import is_move
from agent.decision.transaction import Operation
from agent.decision.veto import subjects
from agent.decision.view import (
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
from agent.group.changes import is_told_at_once, tells_news
from agent.group.disk.state_folder import SentVote
from agent.group.last_error import Failure, after_poll, last_error
from agent.group.site_reading import SiteReading
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.instant import Instant, observer_elapsed_s


@dataclass(frozen=True, slots=True)
class LeaderWord:
    """The write position that the leader of an epoch reported, and when the report arrived."""

    epoch: int
    wrote_to: Position
    heard: Instant


KEPT_TERMS = 3
"""The number of previous shared settings that a node reports. An edit may need a second attempt before it reaches the leader."""


@dataclass(slots=True)
class GroupRuntimeState:
    """One group as this node knows it."""

    node: str
    incarnation: str
    group: GroupSpec
    high: HighWaterMark
    session: str | None = None
    foreign_store: bool = False
    """The coordinator is a different store from the one that this node used before."""
    went_back: bool = False
    reads_since: Instant | None = None
    heard: HighWaterMark = NOWHERE
    """The highest mark that any live node has reported in its heartbeat."""
    reading: GroupReading | None = None
    sightings: Sightings = field(default_factory=Sightings)
    is_news: bool = True
    """A reading since the last iteration showed more than routine progress."""
    committed_index: int = 0
    """The index of this agent's newest committed write. A reading below it that was requested earlier is stale, not a restore."""
    shared_before: tuple[str, ...] = ()
    """The summaries of the shared settings before the last reloads that changed them, newest first."""
    seen_debtors: dict[str, Observation] = field(default_factory=dict)
    """The last probe of each former leader that has a pending fencing wait."""
    tenure: Tenure | None = None
    service: ServiceView = field(default_factory=lambda: ServiceView(ServiceState.UNKNOWN))
    stopped_for_epoch: int | None = None
    stopped_at: Position | None = None
    """The replay position when replication stopped. Later reports would include a partly received last WAL record."""
    is_stranded: bool = False
    """The last attempt to follow found that the leader no longer has the WAL that is needed. Cleared once the service streams."""
    fences: FenceView = field(default_factory=lambda: FenceView(frozenset()))
    observation: Observation | None = None
    in_flight: dict[int, InFlight] = field(default_factory=dict)
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    undecided_takeover_index: int | None = None
    own_vote: SentVote | None = None
    """The last vote that was sent, or is about to be. It is set before the disk write; failsafe_voter.py explains why."""
    promise: Promise | None = None
    """The promise that was given to a leader, or is about to be. It is set before the disk write, and may have expired."""
    leader_word: LeaderWord | None = None
    """The position that the leader reported in its last failsafe request."""
    lost_since: Instant | None = None
    """When this agent started without its saved state. Earlier votes, takeovers and promises may still count."""
    is_loss_seen: bool = False
    """The lease has been read since the state was lost. Any earlier takeover expects at most the index that was read then."""
    called_unusable_since: Instant | None = None
    """Since when a quorum has voted `down` against a leader that has no pending fencing wait."""
    own_timelines: tuple[tuple[int, int], ...] = ()
    took_writes: bool = False
    sync_wait: SyncWait | None = None
    """The unresponsive standbys for which the local service's commits are waiting, as of the last iteration."""
    loss: str = ""
    """Why this leader's data rules out its promotion, as of the last iteration."""
    restart_wanted: str = ""
    """Why this standby's service must be restarted, or "" if no restart is requested."""
    shutdown_since: Instant | None = None
    routes: tuple[VipView, ...] = ()
    signposts: tuple[EndpointView, ...] = ()
    told: LastHookRun | None = None
    beat: int = 0
    host: str = ""
    """The host and process of this agent, for display."""
    failure: Failure | None = None
    coordinator_errors: Mapping[str, str] = field(default_factory=dict)
    """The error of the last request of each kind, until a request of that kind succeeds."""
    store: str | None = None
    """The identity of the coordinator in use."""
    last_record: LeaseRecord | None = None
    """The last record that was trusted. It outlives the loss of the coordinator."""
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

    # ------------------------------------------------------------------ inputs

    def take_snapshot(self, snapshot: Snapshot, floor: int, arrived: Instant) -> bool:
        """Apply a read of the group's keys. Return False, and ignore it, if it predates a write that this agent has since committed.

        `min_index` is the value of `committed_index` when the request was sent. A response below it means that the store has lost writes.
        """
        floor = min(floor, self.committed_index)  # a recovery may have reset it since the request was sent
        if floor <= snapshot.index < self.committed_index:
            return False
        before = self.reading
        answered = self.sightings.answered
        self.reading, self.sightings = read_group(self.group.name, snapshot, self.sightings, arrived, before)
        since = None if self._take_reopened_order(self.reading) else self.reads_since
        self.reads_since = self._reads_since(since, before, answered, snapshot, arrived)
        # A decision may be waiting for their heartbeats.
        hears_others = observer_elapsed_s(self.reads_since, arrived) < self.group.terms.takeover_wait_s
        self.is_news = self.is_news or hears_others or tells_news(before, self.reading, self._gap_s)
        self._hear_epochs(self.reading, arrived)
        self._trust(self.reading.lease.record, is_behind=snapshot.index < floor)
        self._end_consent()
        self._settle(self.reading.lease)
        self._settle_takeover(self.reading.lease)
        self._settle_promise(self.reading, arrived)
        return True

    @property
    def _gap_s(self) -> float:
        """The gap between readings after which other nodes may have treated this one as unreachable."""
        return min(self.group.terms.ttl_s / 2, FRESH_PERIODS * self.group.renew_s)

    def _reads_since(
        self, since: Instant | None, before: GroupReading | None, answered: Instant | None, snapshot: Snapshot, arrived: Instant
    ) -> Instant:
        was_away = answered is None or observer_elapsed_s(answered, arrived) >= self._gap_s
        is_earlier = before is not None and snapshot.index < before.index  # the store was restored, so values that look new are old
        return arrived if was_away or is_earlier or since is None else since

    def _trust(self, record: LeaseRecord | None, *, is_behind: bool = False) -> None:
        self.went_back = self.foreign_store or is_behind
        if record is not None:
            self.went_back = self.went_back or self.high > HighWaterMark(record.epoch, record.sequence)
            if not self.went_back:
                self.high = max(self.high, HighWaterMark(record.epoch, record.sequence))
                self.last_record = record

    def _end_consent(self) -> None:
        if self.consent and not any(each.order.identity == self.consent for each in self.orders):
            self.consent = ""

    def _hear_epochs(self, reading: GroupReading, arrived: Instant) -> None:
        """Remember the highest mark that a live node reports. A node that was offline has no other way to detect a restore."""
        for member in reading.members.values():
            if is_fresh(member, self.group.renew_s, arrived):
                self.heard = max(self.heard, HighWaterMark(member.highest_epoch, member.highest_sequence))

    def _settle(self, lease: LeaseView) -> None:
        """Resolve this node's lease writes against the reading. An unreadable or missing key resolves nothing; the deadline applies."""
        if self.tenure is None or lease.record is None or lease.entry is None or self.went_back:
            return
        self.tenure = settle(self.tenure, lease.record, lease.entry.index)
        if self.tenure is not None and self.tenure.record.state is LeaseState.VACATED:
            self.tenure = None

    def _settle_takeover(self, lease: LeaseView) -> None:
        """Clear a pending takeover once the lease has a newer index than it expected. It has then committed, or it never will."""
        sent_over = self.undecided_takeover_index
        if sent_over is not None and lease.entry is not None and lease.entry.index > sent_over and not self.went_back:
            self.undecided_takeover_index = None

    def _settle_promise(self, reading: GroupReading, arrived: Instant) -> None:
        """Update this node's vote, its promise, and whether a quorum votes against the leader, from the reading."""
        lease = reading.lease
        read = reading.votes.get(self.node)
        sent = self.own_vote
        if self.went_back:
            return
        if read is not None and (sent is None or read.index > sent.over_index):
            # A vote that expected an older index has failed. One sent before the state was lost may expect this index, and still commit.
            self.own_vote = SentVote(read.epoch, read.down, read.index, settled=sent is not None or self.lost_since is None)
        if lease.record is None or lease.entry is None:
            return
        receipts = {name: written.receipt for name, written in reading.receipts.items()}
        if self.promise is not None and failsafe.is_freed_by(self.promise, lease.record, self.node, receipts):
            self.promise = None
        if self.lost_since is not None and not self.is_loss_seen:
            self.is_loss_seen = True
            self.undecided_takeover_index = lease.entry.index  # an earlier takeover may be outstanding, expecting at most this index
        down = sum(v.down and v.epoch == lease.record.epoch and name in lease.record.voters for name, v in reading.votes.items())
        is_called = not lease.record.debts and down >= lease.record.votes_needed
        self.called_unusable_since = (self.called_unusable_since or arrived) if is_called else None

    @property
    def own_affairs(self) -> tuple[object, ...]:
        """This node's lease, vote, promise, pending takeover and trust in the store, any of which a reading may change."""
        return self.tenure, self.own_vote, self.promise, self.undecided_takeover_index, self.went_back

    def vote_is_out(self, epoch: int) -> bool:
        """Return whether this node has a vote against `epoch` that is stored or may still commit."""
        vote = self.own_vote
        return vote is not None and (not vote.settled or (vote.down and vote.epoch == epoch))

    @property
    def vote_is_uncertain(self) -> bool:
        """Whether this node's stored vote is unknown until another of its writes commits."""
        return self.lost_since is not None if self.own_vote is None else not self.own_vote.settled

    def loss_is_over(self, now: Instant) -> bool:
        """Return whether no promise, vote or takeover from before the loss of the state directory can count any more."""
        if self.lost_since is None or not self.is_loss_seen or self.undecided_takeover_index is not None or self.vote_is_uncertain:
            return False
        record = None if self.reading is None else self.reading.lease.record
        wait_s = 0.0 if record is None else record.longest_wait_s
        return observer_elapsed_s(self.lost_since, now) >= max(wait_s, self.group.terms.takeover_wait_s)

    def take_signposts(self, signposts: tuple[EndpointView, ...]) -> None:
        """Record the state of the DNS records and proxies. This needs no new decision, and is published with the next heartbeat."""
        self.signposts = signposts

    def take_service(self, seen: ServiceView, now: Instant) -> bool:
        """Apply a poll of the local service. Return whether a change must be published immediately."""
        before = self.service
        if seen.state is not ServiceState.STANDBY or seen.receiving:
            self.stopped_for_epoch = None
        self.is_stranded = self.is_stranded and not seen.receiving
        if seen.state is ServiceState.DOWN:
            self.restart_wanted = ""
        since = before.since if seen.state is before.state else now
        final = None if self.stopped_for_epoch is None else self.stopped_at
        if final is not None and seen.position is not None and seen.position.timeline == final.timeline:
            seen = replace(seen, position=final)
        seen = with_signs_of_life(before, seen, now)
        self.failure = after_poll(self.failure, before, seen, now, replicates=ENGINES[self.group.engine].has_data)
        seen = replace(seen, must_restart=seen.must_restart or self.restart_wanted)
        self.service = replace(
            seen,
            seen=now,
            since=since,
            took_writes=self.took_writes,
            stopped_for_epoch=self.stopped_for_epoch,
            is_stranded=self.is_stranded,
            own_timelines=self.own_timelines,
        )
        return is_told_at_once(before) != is_told_at_once(self.service)

    def note_outcome(self, command: Command, ok: bool, ended: Instant, sentence: str) -> None:
        """Record a command's outcome and count consecutive failures. For hooks, only failures of the same event are consecutive."""
        name = command.stored_as
        before = self.outcomes.get(name)
        in_a_row = before is not None and (not isinstance(command, RunHooks) or command == before.command)
        failures = 0 if ok else 1 + (before.failures if before is not None and in_a_row else 0)
        self.outcomes[name] = Outcome(command, ok, ended, sentence, failures)

    def note_request(self, kind: str, error: str = "") -> None:
        """Remember how the last request of this kind to the coordinator ended."""
        if error or kind in self.coordinator_errors:
            errors = {**self.coordinator_errors, kind: error}
            self.coordinator_errors = {name: text for name, text in errors.items() if text}

    # ------------------------------------------------------------------ two sites

    def take_standby_snapshot(self, snapshot: Snapshot, arrived: Instant) -> GroupReading:
        site = self.standby_site
        assert site is not None
        before = site.reading
        answered = site.sightings.answered
        site.reading, site.sightings = read_group(self.group.name, snapshot, site.sightings, arrived, before)
        may_be_late = self._shows_closed_order(before)  # in this coordinator, a reading may be older than this node's own write
        since = None if not may_be_late and self._take_reopened_order(site.reading) else site.reads_since
        site.reads_since = self._reads_since(since, before, answered, snapshot, arrived)
        site.date_contact()
        self._end_consent()
        return site.reading

    def note_active(self, node: str, asked: Instant) -> None:
        """Record that the leader `node` was the primary at some time after `probed_at`."""
        if self.standby_site is not None and node in self.group.voters:
            self.active_at = asked

    def move(self) -> None:
        """Exchange the roles of the two sites. No lease, vote or index of one coordinator means anything in the other."""
        site = self.standby_site
        left = self.group.active_site
        assert site is not None
        assert left is not None
        self.standby_site = SiteReading(left, self.reading, self.sightings, self.reads_since, self.session)
        self.reading = site.reading
        self.sightings = site.sightings
        self.reads_since = site.reads_since
        self.session = site.session
        self.take_group(self.group, site.name)
        self.tenure = None
        self.own_vote = None
        self.undecided_takeover_index = None
        self.observation = None
        self.active_at = None
        self.store = None
        self.committed_index = 0
        self.foreign_store = False
        self.is_loss_seen = False
        self.coordinator_errors = {}
        self._trust(None if self.reading is None else self.reading.lease.record)

    # ------------------------------------------------------------------ orders

    @property
    def orders(self) -> tuple[OpenOrder, ...]:
        orders = () if self.reading is None else self.reading.orders
        if self.standby_site is not None and self.standby_site.reading is not None:
            orders += tuple(each for each in self.standby_site.reading.orders if is_move(self.group, each.order.request))
        return orders and tuple(each for each in orders if each.order.identity != self.closed_order)

    def _shows_closed_order(self, reading: GroupReading | None) -> bool:
        return reading is not None and any(each.order.identity == self.closed_order for each in reading.orders)

    def _take_reopened_order(self, reading: GroupReading) -> bool:
        """If a restore has brought back the order that this node closed, count it as open, so that it is closed again, and return True.

        The caller treats the restore as a gap in reading, which keeps the order from being carried out a second time.
        """
        is_back = self._shows_closed_order(reading)
        if is_back:
            self.closed_order = ""
        return is_back

    def open_order(self, identity: str) -> OpenOrder:
        """Return the open order with this ID. Raises `CoordinationRefused` if it was closed after the decision."""
        found = next((each for each in self.orders if each.order.identity == identity), None)
        if found is None:
            raise CoordinationRefused("the order is no longer open")
        return found

    def closing(self, identity: str, outcome: IntentOutcome, sentence: str) -> Operation:
        found = self.open_order(identity)
        return closing(self.group.name, found.order, found.index, outcome, sentence)

    def _valid_consent(self) -> str:
        """Return this node's consent, or "" if it no longer holds. A late reply or a restarted watchdog may have restored its lease."""
        if not self.consent or self.tenure is None:
            return self.consent
        return self.consent if any(each.order.keeps_primary for each in self.orders) else ""

    def _recollection(self) -> Recollection:
        service = self.service
        record = self.last_record
        tenure = self.tenure
        epoch = max(self.high.epoch, self.heard.epoch)
        timelines = [service.archived_timeline, 0 if service.position is None else service.position.timeline]
        timelines += [timeline for _, timeline in self.own_timelines[-1:]]
        timelines += [] if record is None else [promotion.timeline for promotion in record.promotions]
        return Recollection(
            epoch,
            max(timelines),
            self.group.nodes if record is None else tuple(sorted({*self.group.nodes, *record.voters})),
            wrote_to=record.wrote_to if record is not None and record.epoch == epoch else None,
            was_primary=bool(self.own_timelines) and self.own_timelines[-1][0] == epoch,
            leads=tenure is not None and tenure.epoch == epoch and not tenure.record.paused,
            went_back=self.went_back,
            is_empty=not service.initialised and ENGINES[self.group.engine].has_data,
        )

    def note_writing(self, node: str, now: Instant) -> None:
        if node in self.group.members:
            self.seen_writing = {**self.seen_writing, node: now}

    def suspects(self, now: Instant) -> tuple[str, ...]:
        """Return the members whose agents are unreachable, if there is no trusted lease. Any of them could then be a primary."""
        if self.reading is None or self.trusted_record is not None:
            return ()
        members = self.reading.members
        return tuple(name for name in self.group.members if name != self.node and not is_fresh(members.get(name), self.group.renew_s, now))

    # ------------------------------------------------------------------ outputs

    def member_value(self, now: Instant) -> MemberValue:
        """Return the heartbeat that this node would publish now."""
        return published(self._own_member(now), self.beat, tuple(sorted(layer.value for layer in self.fences.standing)), self.host)

    def _own_member(self, now: Instant) -> MemberView:
        """Return this node's view of itself, as the other nodes will see it."""
        service = self.service
        namesakes = self.namesakes(now).get(self.node, "")
        record = self.reading.lease.record if self.reading is not None else None
        cause, refusal = refusal_of(service, self.sync_wait)
        others = () if self.reading is None else (member for name, member in self.reading.members.items() if name != self.node)
        shutdown = "" if self.shutdown_since is None else "shutting down"
        return MemberView(
            name=self.node,
            moved=now,
            incarnation=self.incarnation,
            problem=namesakes or shutdown or service.pending_restore or self.loss or service.unwell or self._unfit(),
            paused_epoch=record.epoch if record is not None and record.paused else None,
            routes=tuple(VipView(route.name, route.present, route.rival, sentence=route.sentence) for route in self.routes),
            signposts=self.signposts,
            witnessed=self._witnessed(now),
            shared=(self.group.shared, *self.shared_before),
            promised_epoch=self._promised_epoch(now),
            leader_wrote_to=self._leader_wrote_to(),
            highest_epoch=0 if self.foreign_store else self.high.epoch,  # marks from another store are meaningless here
            highest_sequence=0 if self.foreign_store else self.high.sequence,
            refuses_writes=refusal,
            refusal_cause=cause,
            strangers=self._strangers(now),
            is_double=bool(namesakes),
            version=__version__,
            is_shutting_down=bool(shutdown),
            max_lag_bytes=self.group.max_lag_bytes,
            recollection=self._recollection(),
            consent=self._valid_consent(),
            diverged=self.diverged,
            last_error=last_error(self.failure, service, next(iter(self.coordinator_errors.values()), "")),
            inventory=for_heartbeat(service.inventory, others),
            state=service.state,
            position=service.position,
            history=service.history,
            system_identifier=service.system_identifier,
            upstream=service.upstream,
            receiving=service.receiving,
            stopped_for_epoch=service.stopped_for_epoch,
            is_reloaded=service.is_reloaded,
            is_append_only=service.is_append_only,
            replays_late=service.replays_late,
            caution=service.caution,
            streams_as=service.streams_as,
            replay_lag_bytes=service.replay_lag_bytes,
            pending_restore=service.pending_restore,
            archive_gap=service.archive_gap,
            last_write_wall_s=service.last_write_wall_s,
            storage=service.storage,
            rebuild=service.rebuild,
        )

    def _strangers(self, now: Instant) -> tuple[str, ...]:
        """Return the replicas that stream from this node but are not members.

        A member behind NAT also looks unknown. They are therefore reported only if they outnumber the members that report streaming from
        this node but were not recognised.
        """
        members = {} if self.reading is None else self.reading.members
        receiving = {
            name for name, m in members.items() if m.upstream == self.node and m.receiving and is_fresh(m, self.group.renew_s, now)
        }
        unseen = receiving - {replica.name for replica in self.service.replicas}
        return self.service.strangers if len(self.service.strangers) > len(unseen) else ()

    def namesakes(self, now: Instant) -> Mapping[str, str]:
        """Return a warning for each node name that two agents are using."""
        return {name: sentence for name, heard in sorted(self.sightings.moved.items()) if (sentence := heard.namesakes(now))}

    def _unfit(self) -> str:
        """Return a message if this member cannot lead because a required fence is unavailable, or "" otherwise."""
        missing = sorted(layer.value for layer in self.group.required_fences - self.fences.standing if layer is not FenceLayer.SEAL)
        return f"required fencing is unavailable ({', '.join(missing)})" if missing and self.node in self.group.members else ""

    @property
    def ran_before(self) -> bool:
        """Whether the service may accept writes although this node has never seen a lease. It belongs to the operator until the bootstrap.

        Sealed data does not count. It was promoted by a previous run of this agent, whose saved state has been lost.
        """
        is_ours = self.service.sealed and ENGINES[self.group.engine].has_data
        is_idle = self.service.seen is None or self.service.state in (ServiceState.DOWN, ServiceState.STANDBY)
        return self.high.epoch == 0 and not is_idle and not is_ours

    def witnessed(self, now: Instant) -> frozenset[tuple[str, int]]:
        """Return the nodes and epochs that this node reports as accepting writes. A change must be published immediately."""
        return frozenset((witness.node, witness.epoch) for witness in self._witnessed(now))

    def _witnessed(self, now: Instant) -> tuple[PrimarySighting, ...]:
        """Return the recent sightings of writable services, among the leader and the former leaders with a pending fencing wait.

        Other nodes are seen by probes. The local service counts if it is a primary without a lease.
        """
        record = self.reading.lease.record if self.reading is not None else None
        if record is None:
            return ()
        seen = ((node, epoch, self._seen_writing(node)) for node, epoch in subjects(record))
        aged = ((node, epoch, observer_elapsed_s(at, now)) for node, epoch, at in seen if at is not None)
        return tuple(
            PrimarySighting(node, epoch, max(0.0, age_s)) for node, epoch, age_s in aged if age_s <= FRESH_PERIODS * self.group.renew_s
        )

    def _seen_writing(self, node: str) -> Instant | None:
        """Return when this node last saw that node's service accept writes, or None if the last probe or poll did not show that."""
        if node == self.node:
            return self.service.seen if self.tenure is None and self.service.state is ServiceState.PRIMARY else None
        looks = (self.observation, self.seen_debtors.get(node))
        return next((look.asked for look in looks if look is not None and look.node == node and look.writable is True), None)

    def _promised_epoch(self, now: Instant) -> int | None:
        """Return the epoch of the promise that is in force, or None. One that may predate a state loss applies to the current epoch."""
        record = self.reading.lease.record if self.reading is not None else None
        if self.promise is None or not failsafe.is_in_force(self.promise, self.group.terms, record, now):
            return None
        return record.epoch if self.promise.epoch is None and record is not None else self.promise.epoch

    def hear_leader(self, question: Question, now: Instant) -> None:
        """Record the leader's position from a failsafe request, to pass it on to the nodes that the leader cannot reach."""
        self.note_writing(question.holder, now)
        if question.epoch >= self.high.epoch and question.wrote_to is not None:
            self.leader_word = LeaderWord(question.epoch, question.wrote_to, now)

    def _leader_wrote_to(self) -> Position | None:
        """Return the position from the leader's last failsafe request, unless a renewal has recorded a newer one since."""
        lease = None if self.reading is None else self.reading.lease
        word = self.leader_word
        if word is None or lease is None or lease.record is None or lease.sight is None or lease.record.epoch != word.epoch:
            return None
        return word.wrote_to if observer_elapsed_s(lease.sight.since, word.heard) > 0 else None

    @property
    def trusted_record(self) -> LeaseRecord | None:
        """The record as last read, unless the coordinator went back in time."""
        return None if self.reading is None or self.went_back else self.reading.lease.record

    @property
    def streams(self) -> Mapping[str, str]:
        """The replication name of each other node that has polled its service. It is "" if that agent is too old to report it."""
        members = {} if self.reading is None else self.reading.members
        looked = (member for name, member in members.items() if name != self.node and member.state is not ServiceState.UNKNOWN)
        return {member.name: member.streams_as for member in looked}

    def standbys(self, now: Instant) -> frozenset[str]:
        """Return the standbys that may lead and have a fresh heartbeat."""
        members = {} if self.reading is None else self.reading.members
        return frozenset(
            name
            for name, candidacy in self.group.members.items()
            if candidacy.may_lead and is_fresh(members.get(name), self.group.renew_s, now) and members[name].state is ServiceState.STANDBY
        )

    def take_group(self, group: GroupSpec, active_site: str | None = None) -> None:
        """Apply a changed specification of the group. The previous shared settings are still published alongside the new ones."""
        group = group.with_active_site(active_site or self.group.active_site)
        if group.shared != self.group.shared:
            self.shared_before = (self.group.shared, *self.shared_before)[:KEPT_TERMS]
        self.group = group

    def note_debtor(self, node: str, writable: bool | None, sentence: str, asked: Instant) -> None:
        """Record a probe of a former leader, and forget those that no longer have a pending fencing wait."""
        epoch = 0 if self.reading is None or self.reading.lease.record is None else self.reading.lease.record.epoch
        self.seen_debtors[node] = Observation(node, epoch, writable, asked, asked, sentence)
        self.seen_debtors = {name: look for name, look in self.seen_debtors.items() if name in self.debtors()}

    def debtors(self) -> tuple[str, ...]:
        """Return the other nodes for which the lease record has a pending fencing wait."""
        record = self.reading.lease.record if self.reading is not None else None
        return () if record is None else tuple(sorted({d.node for d in record.debts} - {self.node}))

    def view(self, now: Instant) -> View:
        """Return an immutable snapshot for the decision core. It has this node's current state rather than its last heartbeat.

        A reading is never modified in place, so the view can share it.
        """
        reading = self.reading or NOTHING
        return View(
            coordination=CoordinationView(
                answered=self.sightings.answered,
                session=self.session,
                lags=self.reading is not None and self.reading.index < self.committed_index,
                went_back=self.went_back,
                since=self.reads_since,
                heard_epoch=self.heard.epoch,
                heard_sequence=self.heard.sequence,
            ),
            members={**reading.members, self.node: self._own_member(now)},
            in_flight=tuple(self.in_flight.values()),
            outcomes=dict(self.outcomes),
            highest_epoch=self.high.epoch,
            vote_is_uncertain=self.vote_is_uncertain,
            forced=self.sightings.forced,
            standby_site=None if self.standby_site is None else self.standby_site.view(),
            node=self.node,
            incarnation=self.incarnation,
            group=self.group,
            tenure=self.tenure,
            service=self.service,
            fences=self.fences,
            observation=self.observation,
            undecided_takeover_index=self.undecided_takeover_index,
            promise=self.promise,
            shutdown_since=self.shutdown_since,
            routes=self.routes,
            signposts=self.signposts,
            told=self.told,
            joined_epoch=self.joined_epoch,
            seen_writing=self.seen_writing,
            active_at=self.active_at,
            move_epoch=self.move_epoch,
            orders=self.orders,
            lease=reading.lease,
            votes=reading.votes,
            words=reading.words,
            intents=reading.intents,
            receipts=reading.receipts,
        )

"""The agent's current knowledge of one group: the only mutable state between decisions, from which each View is built.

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
"""Earlier shared terms that a node remembers: an edit may take a second try before it reaches the leader."""


@dataclass(slots=True)
class GroupRuntimeState:
    """One group as this node knows it."""

    node: str
    incarnation: str
    group: GroupSpec
    high: HighWaterMark
    session: str | None = None
    foreign_store: bool = False
    """The coordinator is not the store that this node knew before."""
    went_back: bool = False
    reads_since: Instant | None = None
    heard: HighWaterMark = NOWHERE
    """The highest that anybody alive said it has seen."""
    reading: GroupReading | None = None
    sightings: Sightings = field(default_factory=Sightings)
    is_news: bool = True
    """What was read since the last turn says more than that everybody goes on as before."""
    committed_index: int = 0
    """The index of this agent's newest committed write: an older reading is stale, not the past restored."""
    shared_before: tuple[str, ...] = ()
    """The shared terms of before the last reloads that changed them, the newest first."""
    seen_debtors: dict[str, Observation] = field(default_factory=dict)
    """What this node sees of predecessors that the record still waits for."""
    tenure: Tenure | None = None
    service: ServiceView = field(default_factory=lambda: ServiceView(ServiceState.UNKNOWN))
    stopped_for_epoch: int | None = None
    stopped_at: Position | None = None
    """Where it had replayed to then: what it says later counts the half of a record that it received last."""
    is_stranded: bool = False
    """The last try to follow found that the leader no longer has what comes next; until it follows again."""
    fences: FenceView = field(default_factory=lambda: FenceView(frozenset()))
    observation: Observation | None = None
    in_flight: dict[int, InFlight] = field(default_factory=dict)
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    undecided_takeover_index: int | None = None
    own_vote: SentVote | None = None
    """The last vote that was sent, or is about to be; marked before it is on disk (group/failsafe_voter.py says why)."""
    promise: Promise | None = None
    """What was promised to a holder, or is about to be; marked before it is on disk. It may be over by now."""
    leader_word: LeaderWord | None = None
    """What the holder last said of itself as it asked for a promise."""
    lost_since: Instant | None = None
    """The state folder was lost, and this agent started then: what was said before may still count."""
    is_loss_seen: bool = False
    """The lease was read since: a takeover of before can only be built upon what was there then."""
    called_unusable_since: Instant | None = None
    """Since when a quorum, as read, calls the service of the holder down, which is allowed to act."""
    own_timelines: tuple[tuple[int, int], ...] = ()
    took_writes: bool = False
    sync_wait: SyncWait | None = None
    """For whom the commits of this node's service wait in vain, as the last turn found."""
    loss: str = ""
    """Why this holder's data rules out its promotion, as the last turn found."""
    restart_wanted: str = ""
    """Who wants this standby's service to be started anew; empty: nobody (any more)."""
    shutdown_since: Instant | None = None
    routes: tuple[VipView, ...] = ()
    signposts: tuple[EndpointView, ...] = ()
    told: LastHookRun | None = None
    beat: int = 0
    host: str = ""
    """Where this agent runs, for people."""
    failure: Failure | None = None
    coordinator_errors: Mapping[str, str] = field(default_factory=dict)
    """By kind of request, the error of the last one, until one succeeds."""
    store: str | None = None
    """The identity of the coordinator in use."""
    last_record: LeaseRecord | None = None
    """The last record that was trusted. It outlives the loss of the coordinator."""
    joined_epoch: int = 0
    diverged: Divergence | None = None
    """As the last turn found."""
    consent: str = ""
    """The recovery order for which this node stays read-only and without a lease, as long as it is open."""
    closed_order: str = ""
    """The last order that this node closed, which a reading may still show as open."""
    seen_writing: Mapping[str, Instant] = field(default_factory=dict)
    standby_site: SiteReading | None = None
    active_at: Instant | None = None
    move_epoch: int = 0
    """These two are as in View."""

    # ------------------------------------------------------------------ what comes in

    def take_snapshot(self, snapshot: Snapshot, floor: int, arrived: Instant) -> bool:
        """Take a reading of the group's folder; False when it was older than what this agent already wrote.

        `floor` is `committed_index` when the question was asked: an answer below it means that the store lost writes.
        """
        floor = min(floor, self.committed_index)  # a recovery has reset it since the question was asked
        if floor <= snapshot.index < self.committed_index:
            return False
        before = self.reading
        answered = self.sightings.answered
        self.reading, self.sightings = read_group(self.group.name, snapshot, self.sightings, arrived, before)
        since = None if self._take_reopened_order(self.reading) else self.reads_since
        self.reads_since = self._reads_since(since, before, answered, snapshot, arrived)
        hears_others = observer_elapsed_s(self.reads_since, arrived) < self.group.terms.takeover_wait_s  # their words may be waited for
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
        """After this long without a reading, a node that is back may have counted as gone."""
        return min(self.group.terms.ttl_s / 2, FRESH_PERIODS * self.group.renew_s)

    def _reads_since(
        self, since: Instant | None, before: GroupReading | None, answered: Instant | None, snapshot: Snapshot, arrived: Instant
    ) -> Instant:
        was_away = answered is None or observer_elapsed_s(answered, arrived) >= self._gap_s
        is_earlier = before is not None and snapshot.index < before.index  # restored in between: what is new there was said long ago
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
        """A node that was away cannot know by itself that the store was restored meanwhile. What it has heard it does not forget."""
        for member in reading.members.values():
            if is_fresh(member, self.group.renew_s, arrived):
                self.heard = max(self.heard, HighWaterMark(member.highest_epoch, member.highest_sequence))

    def _settle(self, lease: LeaseView) -> None:
        """Judge the own attempts by what was read. An unreadable or missing key decides nothing: the deadline does."""
        if self.tenure is None or lease.record is None or lease.entry is None or self.went_back:
            return
        self.tenure = settle(self.tenure, lease.record, lease.entry.index)
        if self.tenure is not None and self.tenure.record.state is LeaseState.VACATED:
            self.tenure = None

    def _settle_takeover(self, lease: LeaseView) -> None:
        """A takeover was built upon one index of the lease: once that is gone it has happened, or it never will."""
        sent_over = self.undecided_takeover_index
        if sent_over is not None and lease.entry is not None and lease.entry.index > sent_over and not self.went_back:
            self.undecided_takeover_index = None

    def _settle_promise(self, reading: GroupReading, arrived: Instant) -> None:
        """What the reading says of the own vote, of the promise given and of what other voters call the holder's service."""
        lease = reading.lease
        read = reading.votes.get(self.node)
        sent = self.own_vote
        if self.went_back:
            return
        if read is not None and (sent is None or read.index > sent.over_index):
            # What was sent over an older index has failed; what a forgotten life sent over this one may yet come.
            self.own_vote = SentVote(read.epoch, read.down, read.index, settled=sent is not None or self.lost_since is None)
        if lease.record is None or lease.entry is None:
            return
        receipts = {name: written.receipt for name, written in reading.receipts.items()}
        if self.promise is not None and failsafe.is_freed_by(self.promise, lease.record, self.node, receipts):
            self.promise = None
        if self.lost_since is not None and not self.is_loss_seen:
            self.is_loss_seen = True
            self.undecided_takeover_index = lease.entry.index  # one may be out, over what is there now at the latest
        down = sum(v.down and v.epoch == lease.record.epoch and name in lease.record.voters for name, v in reading.votes.items())
        is_called = not lease.record.debts and down >= lease.record.votes_needed
        self.called_unusable_since = (self.called_unusable_since or arrived) if is_called else None

    @property
    def own_affairs(self) -> tuple[object, ...]:
        """What a reading may settle of this node's own doings."""
        return self.tenure, self.own_vote, self.promise, self.undecided_takeover_index, self.went_back

    def vote_is_out(self, epoch: int) -> bool:
        """Whether a vote of this node against `epoch` stands, or one may yet commit."""
        vote = self.own_vote
        return vote is not None and (not vote.settled or (vote.down and vote.epoch == epoch))

    @property
    def vote_is_uncertain(self) -> bool:
        """Whether only a write that commits can tell what the own vote is."""
        return self.lost_since is not None if self.own_vote is None else not self.own_vote.settled

    def loss_is_over(self, now: Instant) -> bool:
        """After a lost state folder: nothing that an earlier life promised, voted or sent to take over can count any more."""
        if self.lost_since is None or not self.is_loss_seen or self.undecided_takeover_index is not None or self.vote_is_uncertain:
            return False
        record = None if self.reading is None else self.reading.lease.record
        wait_s = 0.0 if record is None else record.longest_wait_s
        return observer_elapsed_s(self.lost_since, now) >= max(wait_s, self.group.terms.takeover_wait_s)

    def take_signposts(self, signposts: tuple[EndpointView, ...]) -> None:
        """Take how everything stands that sends clients here from elsewhere. It is no reason for a turn; heartbeats tell it."""
        self.signposts = signposts

    def take_service(self, seen: ServiceView, now: Instant) -> bool:
        """Take facts of the local service; True when something that others should know of at once has changed."""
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
        own = {"stopped_for_epoch": self.stopped_for_epoch, "is_stranded": self.is_stranded, "own_timelines": self.own_timelines}
        self.service = replace(seen, seen=now, since=since, took_writes=self.took_writes, **own)  # type: ignore[arg-type]
        return is_told_at_once(before) != is_told_at_once(self.service)

    def note_outcome(self, command: Command, ok: bool, ended: Instant, sentence: str) -> None:
        """Remember how a command ended; failures in a row are counted, of hooks those of one occasion."""
        name = command.stored_as
        before = self.outcomes.get(name)
        in_a_row = before is not None and (not isinstance(command, RunHooks) or command == before.command)
        failures = 0 if ok else 1 + (before.failures if before is not None and in_a_row else 0)
        self.outcomes[name] = Outcome(command, ok, ended, sentence, failures)

    def note_request(self, kind: str, error: str = "") -> None:
        """Remember how the last request of this kind to the coordinator ended."""
        if error or kind in self.coordinator_errors:
            self.coordinator_errors = {name: text for name, text in {**self.coordinator_errors, kind: error}.items() if text}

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
        """The leader `node` was the primary at some time after `asked`."""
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
        self.tenure = self.own_vote = self.undecided_takeover_index = self.observation = self.active_at = self.store = None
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
        """Raises `CoordinationRefused` if it has been closed since the decision."""
        found = next((each for each in self.orders if each.order.identity == identity), None)
        if found is None:
            raise CoordinationRefused("the order is no longer open")
        return found

    def closing(self, identity: str, outcome: IntentOutcome, sentence: str) -> Operation:
        found = self.open_order(identity)
        return closing(self.group.name, found.order, found.index, outcome, sentence)

    def _valid_consent(self) -> str:
        """A late reply or a restarted watchdog may have given this node a lease again."""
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
        """The members to probe while no trusted lease says who may be the primary: those whose agents are not heard."""
        if self.reading is None or self.trusted_record is not None:
            return ()
        members = self.reading.members
        return tuple(name for name in self.group.members if name != self.node and not is_fresh(members.get(name), self.group.renew_s, now))

    # ------------------------------------------------------------------ what goes out

    def member_value(self, now: Instant) -> MemberValue:
        """What this node publishes of itself at this moment."""
        return published(self._own_member(now), self.beat, tuple(sorted(layer.value for layer in self.fences.standing)), self.host)

    def _own_member(self, now: Instant) -> MemberView:
        """This node as the others will see it."""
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
            highest_epoch=0 if self.foreign_store else self.high.epoch,  # of another store's it says nothing here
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
        """Who receives from here and is no member. A member behind a translated address looks like one, and says that it receives."""
        members = {} if self.reading is None else self.reading.members
        receiving = {
            name for name, m in members.items() if m.upstream == self.node and m.receiving and is_fresh(m, self.group.renew_s, now)
        }
        unseen = receiving - {replica.name for replica in self.service.replicas}
        return self.service.strangers if len(self.service.strangers) > len(unseen) else ()

    def namesakes(self, now: Instant) -> Mapping[str, str]:
        """Which nodes' names two agents have, each with where they are."""
        return {name: sentence for name, heard in sorted(self.sightings.moved.items()) if (sentence := heard.namesakes(now))}

    def _unfit(self) -> str:
        """Why this node could not lead whatever its service is like; empty: it could."""
        missing = sorted(layer.value for layer in self.group.required_fences - self.fences.standing if layer is not FenceLayer.SEAL)
        return f"required fencing is unavailable ({', '.join(missing)})" if missing and self.node in self.group.members else ""

    @property
    def ran_before(self) -> bool:
        """The service may take writes, and nobody here ever knew of a lease: it is its operator's until the group is formed.

        Data that is sealed was promoted by an earlier life of this agent, which has lost its memory.
        """
        is_ours = self.service.sealed and ENGINES[self.group.engine].has_data
        is_idle = self.service.seen is None or self.service.state in (ServiceState.DOWN, ServiceState.STANDBY)
        return self.high.epoch == 0 and not is_idle and not is_ours

    def witnessed(self, now: Instant) -> frozenset[tuple[str, int]]:
        """Which old primaries it says that it saw take writes: what the others should hear of at once when it changes."""
        return frozenset((witness.node, witness.epoch) for witness in self._witnessed(now))

    def _witnessed(self, now: Instant) -> tuple[PrimarySighting, ...]:
        """The holder, and whom the record still waits for: seen from outside, or the own service when it has no lease (any more)."""
        record = self.reading.lease.record if self.reading is not None else None
        if record is None:
            return ()
        seen = ((node, epoch, self._seen_writing(node)) for node, epoch in subjects(record))
        aged = ((node, epoch, observer_elapsed_s(at, now)) for node, epoch, at in seen if at is not None)
        return tuple(
            PrimarySighting(node, epoch, max(0.0, age_s)) for node, epoch, age_s in aged if age_s <= FRESH_PERIODS * self.group.renew_s
        )

    def _seen_writing(self, node: str) -> Instant | None:
        """When this node last saw that one's service take writes, if it did at the last look."""
        if node == self.node:
            return self.service.seen if self.tenure is None and self.service.state is ServiceState.PRIMARY else None
        looks = (self.observation, self.seen_debtors.get(node))
        return next((look.asked for look in looks if look is not None and look.node == node and look.writable is True), None)

    def _promised_epoch(self, now: Instant) -> int | None:
        """Whom it promised to let nobody take over; what a forgotten life may have promised speaks of the epoch that is read."""
        record = self.reading.lease.record if self.reading is not None else None
        if self.promise is None or not failsafe.is_in_force(self.promise, self.group.terms, record, now):
            return None
        return record.epoch if self.promise.epoch is None and record is not None else self.promise.epoch

    def hear_leader(self, question: Question, now: Instant) -> None:
        """Keep how far the leader has written, for those that it does not reach."""
        self.note_writing(question.holder, now)
        if question.epoch >= self.high.epoch and question.wrote_to is not None:
            self.leader_word = LeaderWord(question.epoch, question.wrote_to, now)

    def _leader_wrote_to(self) -> Position | None:
        """As long as the record has not moved since: each renewal says it itself."""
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
        """Under which name each other node's service receives, as it says once it has looked; empty: its agent is too old to say."""
        members = {} if self.reading is None else self.reading.members
        looked = (member for name, member in members.items() if name != self.node and member.state is not ServiceState.UNKNOWN)
        return {member.name: member.streams_as for member in looked}

    def standbys(self, now: Instant) -> frozenset[str]:
        """Who stands by, could lead, and is heard through the coordinator."""
        members = {} if self.reading is None else self.reading.members
        return frozenset(
            name
            for name, candidacy in self.group.members.items()
            if candidacy.may_lead and is_fresh(members.get(name), self.group.renew_s, now) and members[name].state is ServiceState.STANDBY
        )

    def take_group(self, group: GroupSpec, active_site: str | None = None) -> None:
        """Take a changed specification of the group. Its shared terms of before go on being said beside the new ones."""
        group = group.with_active_site(active_site or self.group.active_site)
        if group.shared != self.group.shared:
            self.shared_before = (self.group.shared, *self.shared_before)[:KEPT_TERMS]
        self.group = group

    def note_debtor(self, node: str, writable: bool | None, sentence: str, asked: Instant) -> None:
        """What this node sees of a predecessor; those that the record waits for no more are forgotten."""
        epoch = 0 if self.reading is None or self.reading.lease.record is None else self.reading.lease.record.epoch
        self.seen_debtors[node] = Observation(node, epoch, writable, asked, asked, sentence)
        self.seen_debtors = {name: look for name, look in self.seen_debtors.items() if name in self.debtors()}

    def debtors(self) -> tuple[str, ...]:
        """Other nodes that the record still waits for."""
        record = self.reading.lease.record if self.reading is not None else None
        return () if record is None else tuple(sorted({d.node for d in record.debts} - {self.node}))

    def view(self, now: Instant) -> View:
        """Freeze everything into the snapshot that the core decides upon. The own member is shown as it is, not as published.

        A reading is never changed in place, so the view may share it.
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

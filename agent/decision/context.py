"""Facts derived from a view at one moment, in which the rules are written. Pure; each is computed at most once per turn."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final, cast

from agent.decision import acknowledged, candidate, cooldown, divergence, durability, failsafe, quorum, sites, veto
from agent.decision.candidate import Ranking
from agent.decision.command import Command, FenceService, PromoteService, Resource
from agent.decision.cooldown import Hold
from agent.decision.durability import SyncPlan, SyncWait
from agent.decision.engine_contract import Engine, Loss, Rejoin
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.lease import MAX_DEBTS, CountedVote, Debt, LeaseRecord, LeaseState, Override, Tenure, is_expired, is_same_boot
from agent.decision.memory import Memory
from agent.decision.once import once
from agent.decision.order import Divergence, OpenOrder
from agent.decision.veto import Veto
from agent.decision.view import Intent, IntentKind, MemberView, ServiceState, View
from agent.toolkit.instant import Instant, has_passed, observer_elapsed_s

BLIND_PERIODS = 3
"""Without a complete reading for this many renew periods a node calls itself blind."""
BACKOFF_S = 0.2
"""Pause after the first failure of a command; doubled by each further one."""
BACKOFF_MAX_S = 10.0
INTENT_TIMEOUT_S = 60.0
"""An intent that could not be carried out ends after this time."""
REPLAY_WAIT_S = 30.0
"""How long a switchover waits for a standby's replay backlog before it is refused."""


WITHOUT_MEMORY = frozenset(
    {
        *("is_blind", "deadline", "is_suspended", "has_time", "is_bound", "missing_fences", "is_expired", "has_stood_still"),
        *("votes", "calls", "hold", "vetoes", "ranking", "prospects", "rejoin", "loss"),
        *("is_member", "never_formed", "is_live", "is_late", "is_holder_by_record", "is_led_by_other", "may_be_writable", "is_called"),
        *("own_receipt_due", "lease_silence_s", "diverged", "recovery", "is_site_active"),
    }
)
"""What can be said of a context whatever its memory is (a test holds them to it)."""


class Context:
    """A view, the time, the memory and the engine, with all facts derived from them. Immutable."""

    def __init__(self, view: View, memory: Memory, engine: Engine, now: Instant) -> None:
        self.view: Final = view
        self.memory: Final = memory
        self.engine: Final = engine
        self.now: Final = now
        self.group: Final[GroupSpec] = view.group  # what almost every rule asks for, at hand
        self.record: Final[LeaseRecord | None] = view.lease.record
        self.tenure: Final[Tenure | None] = view.tenure
        self.state: Final[ServiceState] = view.service.state

    def with_memory(self, memory: Memory) -> Context:
        """The same view at the same moment with another memory: what does not depend on it is not worked out again."""
        if memory is self.memory:
            return self
        other = Context(self.view, memory, self.engine, self.now)
        other.__dict__.update((name, said) for name, said in self.__dict__.items() if name in WITHOUT_MEMORY)
        return other

    @once
    def is_member(self) -> bool:
        """Whether this node runs the service (a witness does not)."""
        return self.view.node in self.group.members

    @property
    def is_shutting_down(self) -> bool:
        return self.view.shutdown_since is not None

    # -------------------------------------------------------------- coordination

    @once
    def is_blind(self) -> bool:
        answered = self.view.coordination.answered
        return answered is None or observer_elapsed_s(answered, self.now) > BLIND_PERIODS * self.group.renew_s

    @once
    def never_formed(self) -> bool:
        """There is no lease and, as far as this node's disk and the last heartbeat of each other know, there never was one.

        Who has forgotten a lease must not begin anew beside a member that has not: that one may have the newest data, or lead, also where
        this node's file does not list it any more. A witness has no data, and remembers for ever.
        """
        return not self.is_blind and self.knows_of_no_lease

    @property
    def knows_of_no_lease(self) -> bool:
        """The same as it was when this node could last read; while it cannot, there may be one by now."""
        if self.view.lease.exists or self.view.highest_epoch:
            return False
        return not any(node.highest_epoch for name, node in self.view.members.items() if name not in self.group.witnesses)

    # -------------------------------------------------------------- the own lease

    @once
    def deadline(self) -> Instant | None:
        """Until when this node may act as holder: its own deadline, or the one the watchdog acknowledged when that is earlier."""
        own = None if self.tenure is None else self.tenure.deadline
        if self.tenure is None or own is None or self.is_suspended:  # suspended: the watchdog's clock stands still, too
            return own
        armed = self.view.fences.armed_deadline
        if armed is not None and self.must_stand(FenceLayer.WATCHDOG) and self.view.fences.armed_epoch == self.tenure.epoch:
            return own.earlier(armed)
        return own

    @once
    def is_suspended(self) -> bool:
        """The own lease is paused for certain: it expires for nobody, its holder included."""
        return self.tenure is not None and self.tenure.stays_paused

    @property
    def is_disarmed(self) -> bool:
        """The watchdog is suspended for a pause, or the group has none."""
        return self.view.fences.suspended or not self.must_stand(FenceLayer.WATCHDOG)

    @once
    def has_time(self) -> bool:
        """The own deadline is known and not over, by the clock alone."""
        return self.deadline is not None and not has_passed(self.deadline, self.now)

    @once
    def is_live(self) -> bool:
        """This node holds the lease and its time is not over."""
        return self.has_time or self.is_suspended

    @once
    def is_late(self) -> bool:
        """This node held the lease and its time is over."""
        return self.deadline is not None and not self.is_live

    @once
    def is_holder_by_record(self) -> bool:
        return self.record is not None and self.record.holder == self.view.node and self.record.state is LeaseState.HELD

    @once
    def is_led_by_other(self) -> bool:
        return self.record is not None and self.record.holder != self.view.node and self.record.state is LeaseState.HELD

    # -------------------------------------------------------------- promises

    @once
    def is_bound(self) -> bool:
        """A promise that this node gave, or may have given, is in force."""
        promise = self.view.promise
        return promise is not None and failsafe.is_in_force(promise, self.group.terms, self.record, self.now)

    @property
    def is_promised_to_holder(self) -> bool:
        """It forbids to vote against the epoch that is read, and to take it over. A give-up of that epoch has ended it already."""
        promise = self.view.promise
        record = self.record
        return self.is_bound and promise is not None and record is not None and failsafe.speaks_of(promise, record.epoch)

    @property
    def is_promised_to_predecessor(self) -> bool:
        """It forbids to promote in the own epoch: whoever it was given to may still take writes."""
        promise = self.view.promise
        tenure = self.tenure
        return self.is_bound and promise is not None and tenure is not None and (promise.epoch is None or promise.epoch < tenure.epoch)

    # -------------------------------------------------------------- the service

    @once
    def may_be_writable(self) -> bool:
        """Whether the local service takes writes, or might: everything but a proven no. A promotion under way counts."""
        return self.in_flight(PromoteService) or self.state not in (ServiceState.DOWN, ServiceState.STANDBY)

    @property
    def fenced_since_crash(self) -> bool:
        """A fence succeeded after the service was first seen as it is now."""
        outcome = self.view.outcomes.get("FenceService")
        since = self.view.service.since
        return outcome is not None and outcome.ok and since is not None and observer_elapsed_s(since, outcome.ended) >= 0

    def must_stand(self, layer: FenceLayer) -> bool:
        return layer in self.group.required_fences

    @once
    def missing_fences(self) -> tuple[str, ...]:
        """The required layers that do not stand on this node right now."""
        missing = self.group.required_fences - self.view.fences.standing
        return tuple(sorted(layer.value for layer in missing)) if missing else ()

    @property
    def is_armed(self) -> bool:
        """The watchdog holds a deadline of this very epoch and its clock runs, or none has to."""
        if not self.must_stand(FenceLayer.WATCHDOG):
            return True
        fences = self.view.fences
        holds = fences.watchdog_alive and not fences.suspended
        return holds and self.tenure is not None and fences.armed_epoch == self.tenure.epoch

    @property
    def is_port_leased(self) -> bool:
        """The kernel lets clients in for this very epoch only, or the layer is not there and need not be."""
        if FenceLayer.KERNEL not in self.group.required_fences | self.view.fences.standing:
            return True
        return self.tenure is not None and self.view.fences.kernel_epoch == self.tenure.epoch

    @once
    def loss(self) -> Loss | None:
        """What the holder's service, which was started anew, has lost; None: nothing, or it takes writes."""
        if self.tenure is None or self.state not in (ServiceState.STANDBY, ServiceState.DOWN):
            return None
        record = self.tenure.record
        candidates = () if self.record is None else self.prospects.order
        override = self.own_override(record)
        position = self.view.service.position
        if position is None and not candidates:
            return None  # it is restarted, and compared then
        if override is not None and position is not None and self.state is ServiceState.STANDBY:
            if position < override.position:
                return Loss("it has less data than when the operator chose it", may_pass=True)
            if self.engine.survives_a_crash or position == override.position:
                return None  # the operator has accepted this loss
        by_crash = self.engine.loss(self.view.service, quorum.last_words(self.view, self.now), record)
        return by_crash or acknowledged.loss(self.view, record, candidates, self.engine, self.now)

    def own_override(self, record: LeaseRecord) -> Override | None:
        """The override that chose this node, until a promotion is recorded."""
        if not record.overrides or not self.engine.has_data or (last := record.overrides[-1]).node != self.view.node:
            return None
        return None if any(p.epoch >= last.epoch and not p.is_reserved for p in record.promotions) else last

    @once
    def diverged(self) -> Divergence | None:
        """Why the local data is kept for the operator."""
        if self.record is None or self.view.coordination.went_back or not self.is_member or not self.engine.has_data:
            return None
        return divergence.held(self.view, self.record)

    @property
    def may_have_diverged(self) -> bool:
        """Whether the local data may be the only copy of some writes, so that a start must not apply other WAL."""
        if self.record is None or not self.engine.has_data:
            return False
        if divergence.pending(self.view, self.record):
            return True
        return self.group.holds_diverged and (divergence.was_primary(self.view.service) or self.diverged is not None)

    @once
    def recovery(self) -> OpenOrder | None:
        return self.view.recovery

    @once
    def is_site_active(self) -> bool:
        """Whether a member may take the lease and be promoted, as far as the other site is concerned."""
        return sites.is_active(self.view, self.now)

    # -------------------------------------------------------------- the vacancy

    @property
    def was_given_up(self) -> bool:
        return self.record is not None and self.record.state is LeaseState.VACATED

    @once
    def is_expired(self) -> bool:
        """The holder must have stopped: unchanged for takeover_wait by both clocks. Never while the record says paused."""
        record = self.record
        return record is not None and not record.paused and not record.is_vacant and self.has_stood_still

    @once
    def has_stood_still(self) -> bool:
        """Nobody has written the lease for takeover_wait, as this node saw it by both clocks, whatever its record says."""
        sight = self.view.lease.sight
        return sight is not None and is_expired(sight, self.group.terms, self.now)

    @once
    def votes(self) -> tuple[CountedVote, ...]:
        """The votes `down` that a takeover could count now."""
        return () if self.record is None else quorum.counted_votes(self.record, self.view, self.now)

    @property
    def is_restored(self) -> bool:
        """The store tells of a past that this node, or anybody alive, has left: nobody takes over."""
        coordination = self.view.coordination
        record = self.record
        heard = (coordination.heard_epoch, coordination.heard_sequence)
        return coordination.went_back or (record is not None and heard > (record.epoch, record.sequence))

    @once
    def has_heard_the_others(self) -> bool:
        """Whether each other voter has spoken since this node can read without a gap, or was silent for takeover_wait.

        A restored store tells of a lease that stands still. Whoever knows better says so with its next heartbeat. So many silent ones as
        can carry a lease by their promises may do just that, out of this node's sight; unless its own record says that nobody else was
        ever eligible.
        """
        since = self.view.coordination.since
        record = self.record
        members = self.view.members
        if since is None or record is None:
            return False
        others = [voter for voter in record.voters if voter != self.view.node]
        silent = sum(not quorum.has_spoken(members.get(voter), since) for voter in others)
        if not silent:
            return True
        few = silent < failsafe.promises_needed(len(record.voters), record.votes_needed)
        return (few or self.was_alone) and observer_elapsed_s(since, self.now) >= self.group.terms.takeover_wait_s

    @property
    def was_alone(self) -> bool:
        """The lease is this node's own, of this boot, and names no standby that might have been elected after it."""
        is_own = self.record is not None and self.record.sync_set == () and {*self.record.had_all} <= {self.view.node}
        return is_own and self.is_holder_by_record and self.is_of_this_boot

    @property
    def is_of_this_boot(self) -> bool:
        """Whether the record was written on this machine since it started: an incarnation begins with the name of its boot."""
        record = self.record
        return record is not None and record.incarnation.partition("-")[0] == self.view.incarnation.partition("-")[0]

    @property
    def may_be_overtaken(self) -> bool:
        """The own lease is from before a gap in the readings, and not everybody was heard since.

        A renewal that was on its way commits in a restored store as if nothing had happened, and would give a lease back that is over.
        """
        since = self.view.coordination.since
        began = None if self.tenure is None else self.tenure.began
        is_older = since is not None and began is not None and observer_elapsed_s(began, since) > 0
        return is_older and self.record is not None and not self.has_heard_the_others

    @property
    def has_quorum(self) -> bool:
        return self.record is not None and len(self.votes) >= self.record.votes_needed

    @once
    def is_vacancy(self) -> bool:
        """Somebody may take the lease now: it was given up, or a quorum says the service is down and it ran out, or is to be forced.

        Given up with a debt: the holder is proven over, its predecessor is not. That takes its time, but no votes.
        """
        if self.record is None or self.view.coordination.went_back or self.view.coordination.lags or self.record.paused:
            return False
        return self.record.is_vacant or (self.is_expired and (self.was_given_up or self.has_quorum)) or self.is_forceable

    @once
    def vacancy_began(self) -> Instant | None:
        """Since when this node has seen that somebody may take the lease."""
        sight = self.view.lease.sight
        if sight is None or self.record is None:
            return None
        return sight.since if self.record.is_vacant else self.memory.vacancy_since

    # -------------------------------------------------------------- force

    @once
    def calls(self) -> tuple[CountedVote, ...]:
        """The votes `down` of others against a holder that has not given up, in the epoch that is read."""
        record = self.record
        if record is None or not self.votes or record.state is not LeaseState.HELD or record.paused:
            return ()
        if self.is_blind or self.view.coordination.went_back:
            return ()
        return tuple(vote for vote in self.votes if vote.voter != record.holder)

    @once
    def is_called(self) -> bool:
        """A quorum calls the holder's service unusable, whether or not its lease moves."""
        return self.record is not None and bool(self.calls) and len(self.calls) >= quorum.votes_to_force(self.record)

    @once
    def hold(self) -> Hold | None:
        """What forbids, for the sake of peace alone, to end an epoch by force; None: nothing."""
        return cooldown.hold(self.group, self.view.forced, self.now)

    @property
    def force_wait_s(self) -> float:
        """How long a holder that is called has to step down, and how long it is waited for when it did not."""
        sight = self.view.lease.sight
        record = self.record
        waits_s = [self.group.terms.takeover_wait_s]
        waits_s += [] if sight is None else [sight.wait_s]
        waits_s += [] if record is None else [record.longest_wait_s]
        return max(waits_s)

    @once
    def is_forceable(self) -> bool:
        """The holder renews, was called unusable for long enough, and did not step down: its lease may be taken over its head."""
        record = self.record
        since = self.memory.called_since
        if record is None or since is None or not self.is_called or not self.is_led_by_other or self.hold is not None:
            return False
        moves = self.lease_silence_s < self.group.terms.ttl_s / 2 and not self.view.coordination.lags
        may_owe = len(self.debts) < MAX_DEBTS and not self.vetoes
        return moves and may_owe and observer_elapsed_s(since, self.now) >= self.force_wait_s

    # -------------------------------------------------------------- predecessors that are not proven over

    @once
    def debts(self) -> tuple[Debt, ...]:
        """What the record that is read owes and no receipt has ended; nothing to the own service, which is known."""
        return () if self.record is None else tuple(d for d in self.record.debts if d.node != self.view.node and not self.is_receipted(d))

    def is_receipted(self, debt: Debt) -> bool:
        """Whether that node itself wrote that it is over."""
        written = self.view.receipts.get(debt.node)
        return written is not None and written.receipt.proves(debt)

    @once
    def own_debts(self) -> tuple[Debt, ...]:
        """For a holder: predecessors that it still has to wait for. One that is seen to take writes is not over, clock or not."""
        tenure = self.tenure
        if tenure is None or not tenure.record.debts:
            return ()
        seen = {(veto.node, veto.epoch) for veto in self.vetoes}
        return tuple(d for d in tenure.record.debts if (d.node, d.epoch) in seen or not self._is_waited_for(d))

    def _is_waited_for(self, debt: Debt) -> bool:
        """By its receipt; else from the moment this node saw its own takeover committed."""
        began = None if self.tenure is None else self.tenure.began
        return self.is_receipted(debt) or (began is not None and observer_elapsed_s(began, self.now) >= debt.wait_s)

    @once
    def vetoes(self) -> tuple[Veto, ...]:
        """Old primaries whose lease is over, or is owed a wait, and that somebody sees take writes. Never the own service."""
        record = self.record if self.tenure is None else self.tenure.record
        over = self.tenure is None and self.is_expired
        if record is None or not (over or record.debts):
            return ()
        watched = [s for s in veto.subjects(record) if s[0] != self.view.node and (over or s != (record.holder, record.epoch))]
        return veto.vetoes(record, tuple(watched), self.view.members, self.group.renew_s, self.now)

    @once
    def is_vetoed(self) -> bool:
        """Somebody could take over, or promote, if no old primary were seen to take writes."""
        if not self.vetoes or self.record is None or self.view.coordination.went_back or self.is_blind:
            return False
        if self.tenure is None:
            return self.is_expired and not self.may_go_on_by_promises
        seen = {(veto.node, veto.epoch) for veto in self.vetoes}
        return any((d.node, d.epoch) in seen and self._is_waited_for(d) for d in self.tenure.record.debts)

    @property
    def may_go_on_by_promises(self) -> bool:
        """So few voters are known to be free of a promise to this holder that it may well lead on without the coordinator."""
        return self.record is not None and quorum.may_be_promised(self.record, self.view, self.now)

    @once
    def own_receipt_due(self) -> tuple[Debt, ...]:
        """What the record that is read says of this node's own service, and no receipt of it has ended: its lease was taken by force.

        Not what it says of another boot: that service ended with it, and a receipt of today would prove nothing to anybody.
        """
        record = self.record
        if record is None or not record.debts or self.tenure is not None or self.is_holder_by_record or self.view.coordination.went_back:
            return ()
        own = (d for d in record.debts if d.node == self.view.node and d.nonce and is_same_boot(d.incarnation, self.view.incarnation))
        return tuple(d for d in own if not self.is_receipted(d))

    @property
    def is_proven_over(self) -> bool:
        """A fence succeeded since the record was first seen to wait for this node, and nothing was started since."""
        since = self.memory.owed_since
        outcome = self.view.outcomes.get(FenceService.stored_as)
        fenced = since is not None and outcome is not None and outcome.ok and observer_elapsed_s(since, outcome.ended) >= 0
        return fenced and not self.may_be_writable and not self.is_busy(Resource.SERVICE)

    @once
    def lease_silence_s(self) -> float:
        """How long the lease has not moved, as this node saw it."""
        sight = self.view.lease.sight
        return 0.0 if sight is None else observer_elapsed_s(sight.since, self.now)

    @once
    def ranking(self) -> Ranking:
        assert self.record is not None
        return candidate.rank(self.group, self.record, self.view.members, self.engine, self.now)

    @once
    def prospects(self) -> Ranking:
        """Who could take over if this node gave up now."""
        assert self.record is not None
        replicas = self.view.service.replicas if self.tenure is not None else ()
        record = candidate.as_given_up(self.record, self.view.node, self.view.service)
        return candidate.prospects(self.group, record, self.members_before_fence, replicas, self.engine, self.now)

    @property
    def members_before_fence(self) -> Mapping[str, MemberView]:
        """The members, with the position that this node's service had when it was fenced for having too little data."""
        members = self.view.members
        if self.state is not ServiceState.DOWN or self.view.service.position is not None or not self.fenced_since_crash:
            return members
        fence = cast("FenceService", self.view.outcomes[FenceService.stored_as].command)
        return {**members, self.view.node: replace(members[self.view.node], position=fence.position)}

    @property
    def is_outranked(self) -> bool:
        """This node leads a group that prefers its first member, and one of higher priority could take over."""
        if self.group.preempt_after_s is None or self.tenure is None or self.record is None:
            return False
        own = self.group.members.get(self.view.node)
        return own is not None and any(self.group.members[name].priority > own.priority for name in self.prospects.order)

    # -------------------------------------------------------------- following

    @property
    def leader(self) -> MemberView | None:
        """The record's holder as it published itself."""
        return None if self.record is None else self.view.members.get(self.record.holder)

    @once
    def rejoin(self) -> Rejoin:
        if self.record is None or self.leader is None or not quorum.is_fresh(self.leader, self.group.renew_s, self.now):
            return Rejoin.WAIT
        return self.engine.rejoin(self.view.service, self.leader, self.record, self.view.node)

    # -------------------------------------------------------------- durability, operators, commands

    @once
    def sync_plan(self) -> SyncPlan:
        """For a holder. By the record that is known to have committed: the one read last may be older."""
        assert self.tenure is not None
        fresh = (m for m in self.view.members.values() if quorum.is_fresh(m, self.group.renew_s, self.now))
        starting = {m.name for m in fresh if m.state in candidate.ENDED and m.name not in self.view.service.sync_names}
        group = durability.without_delayed(candidate.with_one_heir(self.group, self.heir_to_catch_up), self.view.members, starting)
        leaving = {name for name, m in self.view.members.items() if m.is_shutting_down and quorum.is_fresh(m, group.renew_s, self.now)}
        return durability.plan_without(leaving, group, self.tenure.record, self.view.service, self.memory.sync_missing_since)

    @once
    def heir_to_catch_up(self) -> str | None:
        """Whom a switchover names that streams, and lacks nothing but a place in the sync set: it gets that first."""
        intent = self.intent(IntentKind.SWITCHOVER)
        record = self.record
        if intent is None or intent.node is None or record is None or intent.epoch != record.epoch or record.paused:
            return None
        if candidate.has_replay_backlog(self.view.members.get(intent.node)):
            return None
        return intent.node if candidate.lacks_only_its_place(intent.node, self.prospects, self.view.service.replicas) else None

    @once
    def sync_wait(self) -> SyncWait | None:
        """For whom the commits of this holder's service wait in vain; None: for nobody."""
        if self.tenure is None or self.state is not ServiceState.PRIMARY:
            return None
        group = durability.without_delayed(self.group, self.view.members)
        return durability.wait(group, self.tenure.record, self.view.service, self.memory.sync_missing_since)

    def intent(self, kind: IntentKind) -> Intent | None:
        """The oldest pending intent of this kind. Identities are random; the coordinator's index tells which was written first."""
        if not self.view.intents:
            return None
        return min((i for i in self.view.intents if i.kind is kind), key=lambda i: i.index, default=None)

    @once
    def pause_intent(self) -> Intent | None:
        """The newest pending intent to pause or to resume: only it counts; the others were overtaken by it. None once it is too old."""
        if not self.view.intents:
            return None
        wishes = (i for i in self.view.intents if i.kind in (IntentKind.PAUSE, IntentKind.RESUME))
        newest = max(wishes, key=lambda i: i.index, default=None)
        return None if newest is None or observer_elapsed_s(newest.seen, self.now) >= INTENT_TIMEOUT_S else newest

    def is_busy(self, resource: Resource) -> bool:
        for flight in self.view.in_flight:  # noqa: SIM110 - asked for each row; `any` costs more than the whole answer
            if flight.command.resource is resource:
                return True
        return False

    def in_flight(self, kind: type[Command]) -> bool:
        for flight in self.view.in_flight:  # noqa: SIM110 - the same
            if isinstance(flight.command, kind):
                return True
        return False

    def may_try(self, kind: type[Command]) -> bool:
        """Whether enough time has gone by since the last failure of this kind of command."""
        retry = self.retry_at(kind)
        return retry is None or observer_elapsed_s(retry, self.now) >= 0

    def retry_at(self, kind: type[Command]) -> Instant | None:
        """When a command that failed may be tried again; None: at once."""
        outcome = self.view.outcomes.get(kind.stored_as)
        if outcome is None or outcome.ok:
            return None
        return outcome.ended.after(min(BACKOFF_MAX_S, BACKOFF_S * 2 ** min(outcome.failures - 1, 10)))

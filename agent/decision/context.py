"""Facts derived from a view at one moment, in terms of which the rules are written. Pure; each is computed at most once per decision."""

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
"""The coordinator counts as unreachable after this many renewal periods without a complete read."""
BACKOFF_S = 0.2
"""The delay before a command is retried after its first failure. It doubles with each further failure."""
BACKOFF_MAX_S = 10.0
INTENT_TIMEOUT_S = 60.0
"""An operator's request that could not be carried out expires after this time."""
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
"""The cached properties that do not depend on the memory, so that `with_memory` can copy them. A test verifies this."""


class Context:
    """A view, the time, the memory and the engine, with all facts derived from them. Immutable."""

    def __init__(self, view: View, memory: Memory, engine: Engine, now: Instant) -> None:
        self.view: Final = view
        self.memory: Final = memory
        self.engine: Final = engine
        self.now: Final = now
        self.group: Final[GroupSpec] = view.group  # shortcuts to what almost every rule reads
        self.record: Final[LeaseRecord | None] = view.lease.record
        self.tenure: Final[Tenure | None] = view.tenure
        self.state: Final[ServiceState] = view.service.state

    def with_memory(self, memory: Memory) -> Context:
        """Return a context for the same view and time with another memory, reusing the cached facts that do not depend on the memory."""
        if memory is self.memory:
            return self
        other = Context(self.view, memory, self.engine, self.now)
        other.__dict__.update((name, said) for name, said in self.__dict__.items() if name in WITHOUT_MEMORY)
        return other

    @once
    def is_member(self) -> bool:
        """Return whether this node runs the service. A witness does not."""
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
        """Return whether there is no lease and, according to this node's disk and the other members' last heartbeats, there never was one.

        A node that has forgotten a lease must not bootstrap the group again beside a member that remembers it. That member may have the
        newest data or be the primary, even if this node's configuration no longer lists it. Witnesses do not count, because they have no
        data and never forget an epoch.
        """
        return not self.is_blind and self.knows_of_no_lease

    @property
    def knows_of_no_lease(self) -> bool:
        """Return whether the last read showed no trace of any lease. While the coordinator is unreachable, one may have been created."""
        if self.view.lease.exists or self.view.highest_epoch:
            return False
        return not any(node.highest_epoch for name, node in self.view.members.items() if name not in self.group.witnesses)

    # -------------------------------------------------------------- this node's lease

    @once
    def deadline(self) -> Instant | None:
        """Return until when this node may act as the leader: its own deadline, or the watchdog's if that is earlier."""
        own = None if self.tenure is None else self.tenure.deadline
        if self.tenure is None or own is None or self.is_suspended:  # in a pause, the watchdog's deadline is suspended too
            return own
        armed = self.view.fences.armed_deadline
        if armed is not None and self.must_stand(FenceLayer.WATCHDOG) and self.view.fences.armed_epoch == self.tenure.epoch:
            return own.earlier(armed)
        return own

    @once
    def is_suspended(self) -> bool:
        """Return whether this node's lease is certainly paused, so that it does not expire for any node, including this one."""
        return self.tenure is not None and self.tenure.stays_paused

    @property
    def is_disarmed(self) -> bool:
        """Return whether the watchdog is suspended for a pause, or the group does not require one."""
        return self.view.fences.suspended or not self.must_stand(FenceLayer.WATCHDOG)

    @once
    def has_time(self) -> bool:
        """Return whether this node's deadline is known and has not passed, regardless of any pause."""
        return self.deadline is not None and not has_passed(self.deadline, self.now)

    @once
    def is_live(self) -> bool:
        """Return whether this node holds the lease, and the lease is either unexpired or paused."""
        return self.has_time or self.is_suspended

    @once
    def is_late(self) -> bool:
        """Return whether this node held the lease and its deadline has passed."""
        return self.deadline is not None and not self.is_live

    @once
    def is_holder_by_record(self) -> bool:
        return self.record is not None and self.record.holder == self.view.node and self.record.state is LeaseState.HELD

    @once
    def is_led_by_other(self) -> bool:
        return self.record is not None and self.record.holder != self.view.node and self.record.state is LeaseState.HELD

    # -------------------------------------------------------------- failsafe acknowledgements

    @once
    def is_bound(self) -> bool:
        """Return whether a failsafe acknowledgement that this node gave, or may have given, is still binding."""
        promise = self.view.promise
        return promise is not None and failsafe.is_in_force(promise, self.group.terms, self.record, self.now)

    @property
    def is_promised_to_holder(self) -> bool:
        """Return whether an acknowledgement forbids this node to vote against the recorded epoch or to take it over.

        A release of that epoch would already have ended the acknowledgement.
        """
        promise = self.view.promise
        record = self.record
        return self.is_bound and promise is not None and record is not None and failsafe.speaks_of(promise, record.epoch)

    @property
    def is_promised_to_predecessor(self) -> bool:
        """Return whether an acknowledgement to an earlier leader forbids this node to promote. That leader may still accept writes."""
        promise = self.view.promise
        tenure = self.tenure
        return self.is_bound and promise is not None and tenure is not None and (promise.epoch is None or promise.epoch < tenure.epoch)

    # -------------------------------------------------------------- the service

    @once
    def may_be_writable(self) -> bool:
        """Return whether the local service accepts writes or might, which includes a promotion that is in progress."""
        return self.in_flight(PromoteService) or self.state not in (ServiceState.DOWN, ServiceState.STANDBY)

    @property
    def fenced_since_crash(self) -> bool:
        """Return whether a fence has succeeded since the service was first seen in its current state."""
        outcome = self.view.outcomes.get("FenceService")
        since = self.view.service.since
        return outcome is not None and outcome.ok and since is not None and observer_elapsed_s(since, outcome.ended) >= 0

    def must_stand(self, layer: FenceLayer) -> bool:
        return layer in self.group.required_fences

    @once
    def missing_fences(self) -> tuple[str, ...]:
        """Return the required fencing layers that are not available on this node."""
        missing = self.group.required_fences - self.view.fences.standing
        return tuple(sorted(layer.value for layer in missing)) if missing else ()

    @property
    def is_armed(self) -> bool:
        """Return whether the watchdog enforces a deadline of this node's current epoch, or no watchdog is required."""
        if not self.must_stand(FenceLayer.WATCHDOG):
            return True
        fences = self.view.fences
        holds = fences.watchdog_alive and not fences.suspended
        return holds and self.tenure is not None and fences.armed_epoch == self.tenure.epoch

    @property
    def is_port_leased(self) -> bool:
        """Return whether the kernel opens the service's port for this node's current epoch, or that layer is neither used nor required."""
        if FenceLayer.KERNEL not in self.group.required_fences | self.view.fences.standing:
            return True
        return self.tenure is not None and self.view.fences.kernel_epoch == self.tenure.epoch

    @once
    def loss(self) -> Loss | None:
        """Return what the leader's restarted service has lost, or None if it has lost nothing or already accepts writes."""
        if self.tenure is None or self.state not in (ServiceState.STANDBY, ServiceState.DOWN):
            return None
        record = self.tenure.record
        candidates = () if self.record is None else self.prospects.order
        override = self.own_override(record)
        position = self.view.service.position
        if position is None and not candidates:
            return None  # the service is restarted first, and compared then
        if override is not None and position is not None and self.state is ServiceState.STANDBY:
            if position < override.position:
                return Loss("it has less data than when the operator chose it", may_pass=True)
            if self.engine.survives_a_crash or position == override.position:
                return None  # the operator has accepted this loss
        by_crash = self.engine.loss(self.view.service, quorum.last_words(self.view, self.now), record)
        return by_crash or acknowledged.loss(self.view, record, candidates, self.engine, self.now)

    def own_override(self, record: LeaseRecord) -> Override | None:
        """Return the operator's override that chose this node, until a promotion is recorded for it."""
        if not record.overrides or not self.engine.has_data:
            return None
        last = record.overrides[-1]
        if last.node != self.view.node:
            return None
        was_promoted = any(p.epoch >= last.epoch and not p.is_reserved for p in record.promotions)
        return None if was_promoted else last

    @once
    def diverged(self) -> Divergence | None:
        """Return why the local data is kept read-only for an operator, or None if it is not."""
        if self.record is None or self.view.coordination.went_back or not self.is_member or not self.engine.has_data:
            return None
        return divergence.held(self.view, self.record)

    @property
    def may_have_diverged(self) -> bool:
        """Return whether the local data may be the only copy of some writes, so that a start must not apply other WAL."""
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
        """Return whether a member may take the lease and be promoted, as far as the other site is concerned."""
        return sites.is_active(self.view, self.now)

    # -------------------------------------------------------------- a free lease

    @property
    def was_given_up(self) -> bool:
        return self.record is not None and self.record.state is LeaseState.VACATED

    @once
    def is_expired(self) -> bool:
        """Return whether the leader must have stopped, because the lease has not changed for takeover_wait by both clocks.

        A paused lease never expires, because its leader's fences are disarmed.
        """
        record = self.record
        return record is not None and not record.paused and not record.is_vacant and self.has_stood_still

    @once
    def has_stood_still(self) -> bool:
        """Return whether this node has seen no write of the lease for takeover_wait by both clocks, whatever the record contains."""
        sight = self.view.lease.sight
        return sight is not None and is_expired(sight, self.group.terms, self.now)

    @once
    def votes(self) -> tuple[CountedVote, ...]:
        """Return the `down` votes that a takeover could count now."""
        return () if self.record is None else quorum.counted_votes(self.record, self.view, self.now)

    @property
    def is_restored(self) -> bool:
        """Return whether the stored record is older than one that this node or any reachable node has seen. No takeover is then allowed."""
        coordination = self.view.coordination
        record = self.record
        heard = (coordination.heard_epoch, coordination.heard_sequence)
        return coordination.went_back or (record is not None and heard > (record.epoch, record.sequence))

    @once
    def has_heard_the_others(self) -> bool:
        """Return whether every other voter has sent a heartbeat since the last gap in this node's reads, or has been waited for.

        A restored coordinator shows a lease that does not change, and a voter that knows a later one reports it in its next heartbeat.
        Unreachable voters are waited for until takeover_wait has elapsed. They must also be too few to extend another node's lease in
        failsafe mode without this node noticing, unless this node's own record shows that no other member was ever eligible.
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
        """Return whether this node wrote the lease during this boot, and it names no standby that could have been elected since."""
        is_own = self.record is not None and self.record.sync_set == () and {*self.record.had_all} <= {self.view.node}
        return is_own and self.is_holder_by_record and self.is_of_this_boot

    @property
    def is_of_this_boot(self) -> bool:
        """Return whether the record was written on this machine during this boot. An incarnation begins with the boot ID."""
        record = self.record
        return record is not None and record.incarnation.partition("-")[0] == self.view.incarnation.partition("-")[0]

    @property
    def may_be_overtaken(self) -> bool:
        """Return whether this node's lease predates a gap in its reads, and not all other voters have been seen since.

        A renewal that was in flight commits in a restored coordinator as if nothing had happened, and would revive a lease that has ended.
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
        """Return whether a candidate may take the lease now.

        That is so if it was released, if it has expired and a quorum reports the primary down, or if a forced takeover is due. A lease that
        was released with a pending fencing wait must expire first, because its holder is fenced but an earlier leader may not be. It needs
        no votes.
        """
        if self.record is None or self.view.coordination.went_back or self.view.coordination.lags or self.record.paused:
            return False
        return self.record.is_vacant or (self.is_expired and (self.was_given_up or self.has_quorum)) or self.is_forceable

    @once
    def vacancy_began(self) -> Instant | None:
        """Return since when this node has seen the lease as free."""
        sight = self.view.lease.sight
        if sight is None or self.record is None:
            return None
        return sight.since if self.record.is_vacant else self.memory.vacancy_since

    # -------------------------------------------------------------- forced takeover

    @once
    def calls(self) -> tuple[CountedVote, ...]:
        """Return the other voters' `down` votes against a leader that still holds the lease in the recorded epoch."""
        record = self.record
        if record is None or not self.votes or record.state is not LeaseState.HELD or record.paused:
            return ()
        if self.is_blind or self.view.coordination.went_back:
            return ()
        return tuple(vote for vote in self.votes if vote.voter != record.holder)

    @once
    def is_called(self) -> bool:
        """Return whether a quorum reports the leader's service as unusable, whether or not its lease is being renewed."""
        return self.record is not None and bool(self.calls) and len(self.calls) >= quorum.votes_to_force(self.record)

    @once
    def hold(self) -> Hold | None:
        """Return the cooldown that suspends forced takeovers, or None. It prevents flapping and is not needed for safety."""
        return cooldown.hold(self.group, self.view.forced, self.now)

    @property
    def force_wait_s(self) -> float:
        """Return how long a leader that is voted out has to step down, and how long its successor waits for it if it does not."""
        sight = self.view.lease.sight
        record = self.record
        waits_s = [self.group.terms.takeover_wait_s]
        waits_s += [] if sight is None else [sight.wait_s]
        waits_s += [] if record is None else [record.longest_wait_s]
        return max(waits_s)

    @once
    def is_forceable(self) -> bool:
        """Return whether the lease may be taken by force: its leader was voted out, still renews, and has not stepped down in time."""
        record = self.record
        since = self.memory.called_since
        if record is None or since is None or not self.is_called or not self.is_led_by_other or self.hold is not None:
            return False
        moves = self.lease_silence_s < self.group.terms.ttl_s / 2 and not self.view.coordination.lags
        may_owe = len(self.debts) < MAX_DEBTS and not self.vetoes
        return moves and may_owe and observer_elapsed_s(since, self.now) >= self.force_wait_s

    # -------------------------------------------------------------- previous leaders that are not known to be fenced

    @once
    def debts(self) -> tuple[Debt, ...]:
        """Return the record's pending fencing waits that no confirmation has ended, except for the local service, whose state is known."""
        return () if self.record is None else tuple(d for d in self.record.debts if d.node != self.view.node and not self.is_receipted(d))

    def is_receipted(self, debt: Debt) -> bool:
        """Return whether the node that this wait is for has confirmed that it is fenced."""
        written = self.view.receipts.get(debt.node)
        return written is not None and written.receipt.proves(debt)

    @once
    def own_debts(self) -> tuple[Debt, ...]:
        """Return the fencing waits that still keep this leader from promoting.

        A wait does not end while its node is seen to accept writes, however much time has passed.
        """
        tenure = self.tenure
        if tenure is None or not tenure.record.debts:
            return ()
        seen = {(veto.node, veto.epoch) for veto in self.vetoes}
        return tuple(d for d in tenure.record.debts if (d.node, d.epoch) in seen or not self._is_waited_for(d))

    def _is_waited_for(self, debt: Debt) -> bool:
        """Return whether a confirmation has ended this wait, or its time has elapsed since this node saw its own takeover commit."""
        began = None if self.tenure is None else self.tenure.began
        return self.is_receipted(debt) or (began is not None and observer_elapsed_s(began, self.now) >= debt.wait_s)

    @once
    def vetoes(self) -> tuple[Veto, ...]:
        """Return the former primaries that a voter sees accept writes although their lease has expired or was taken by force.

        The local service is never included.
        """
        record = self.record if self.tenure is None else self.tenure.record
        over = self.tenure is None and self.is_expired
        if record is None or not (over or record.debts):
            return ()
        holder = (record.holder, record.epoch)
        others = (primary for primary in veto.subjects(record) if primary[0] != self.view.node)
        watched = tuple(primary for primary in others if over or primary != holder)
        return veto.vetoes(record, watched, self.view.members, self.group.renew_s, self.now)

    @once
    def is_vetoed(self) -> bool:
        """Return whether a takeover or promotion would be possible now, if a former primary were not seen to accept writes."""
        if not self.vetoes or self.record is None or self.view.coordination.went_back or self.is_blind:
            return False
        if self.tenure is None:
            return self.is_expired and not self.may_go_on_by_promises
        seen = {(veto.node, veto.epoch) for veto in self.vetoes}
        return any((d.node, d.epoch) in seen and self._is_waited_for(d) for d in self.tenure.record.debts)

    @property
    def may_go_on_by_promises(self) -> bool:
        """Return whether the leader may be extending its lease in failsafe mode, because too few voters are known not to support it."""
        return self.record is not None and quorum.may_be_promised(self.record, self.view, self.now)

    @once
    def own_receipt_due(self) -> tuple[Debt, ...]:
        """Return the record's fencing waits for this node that it has not confirmed yet. They exist if its lease was taken by force.

        Waits from another boot are left out. That service ended with its boot, and a confirmation from this one would prove nothing.
        """
        record = self.record
        if record is None or not record.debts or self.tenure is not None or self.is_holder_by_record or self.view.coordination.went_back:
            return ()
        own = (d for d in record.debts if d.node == self.view.node and d.nonce and is_same_boot(d.incarnation, self.view.incarnation))
        return tuple(d for d in own if not self.is_receipted(d))

    @property
    def is_proven_over(self) -> bool:
        """Return whether a fence has succeeded since the record was first seen to wait for this node, and nothing was started since."""
        since = self.memory.owed_since
        outcome = self.view.outcomes.get(FenceService.stored_as)
        fenced = since is not None and outcome is not None and outcome.ok and observer_elapsed_s(since, outcome.ended) >= 0
        return fenced and not self.may_be_writable and not self.is_busy(Resource.SERVICE)

    @once
    def lease_silence_s(self) -> float:
        """Return for how long this node has seen no change of the lease."""
        sight = self.view.lease.sight
        return 0.0 if sight is None else observer_elapsed_s(sight.since, self.now)

    @once
    def ranking(self) -> Ranking:
        assert self.record is not None
        return candidate.rank(self.group, self.record, self.view.members, self.engine, self.now)

    @once
    def prospects(self) -> Ranking:
        """Return the ranking of the members that could take over if the leader released the lease now."""
        assert self.record is not None
        replicas = self.view.service.replicas if self.tenure is not None else ()
        record = candidate.as_given_up(self.record, self.view.node, self.view.service)
        return candidate.prospects(self.group, record, self.members_before_fence, replicas, self.engine, self.now)

    @property
    def members_before_fence(self) -> Mapping[str, MemberView]:
        """Return the members, with the position that the local service had when it was fenced for having outdated data."""
        members = self.view.members
        if self.state is not ServiceState.DOWN or self.view.service.position is not None or not self.fenced_since_crash:
            return members
        fence = cast("FenceService", self.view.outcomes[FenceService.stored_as].command)
        return {**members, self.view.node: replace(members[self.view.node], position=fence.position)}

    @property
    def is_outranked(self) -> bool:
        """Return whether this node leads a group with preemption, and a member with a higher priority could take over."""
        if self.group.preempt_after_s is None or self.tenure is None or self.record is None:
            return False
        own = self.group.members.get(self.view.node)
        return own is not None and any(self.group.members[name].priority > own.priority for name in self.prospects.order)

    # -------------------------------------------------------------- following the leader

    @property
    def leader(self) -> MemberView | None:
        """Return the last heartbeat of the record's holder."""
        return None if self.record is None else self.view.members.get(self.record.holder)

    @once
    def rejoin(self) -> Rejoin:
        if self.record is None or self.leader is None or not quorum.is_fresh(self.leader, self.group.renew_s, self.now):
            return Rejoin.WAIT
        return self.engine.rejoin(self.view.service, self.leader, self.record, self.view.node)

    # -------------------------------------------------------------- durability, operator requests and commands

    @once
    def sync_plan(self) -> SyncPlan:
        """Return the leader's next change to synchronous replication.

        It is based on the record that is known to have committed, because the one that was read last may be older.
        """
        assert self.tenure is not None
        fresh = (m for m in self.view.members.values() if quorum.is_fresh(m, self.group.renew_s, self.now))
        starting = {m.name for m in fresh if m.state in candidate.ENDED and m.name not in self.view.service.sync_names}
        group = durability.without_delayed(candidate.with_one_heir(self.group, self.heir_to_catch_up), self.view.members, starting)
        leaving = {name for name, m in self.view.members.items() if m.is_shutting_down and quorum.is_fresh(m, group.renew_s, self.now)}
        return durability.plan_without(leaving, group, self.tenure.record, self.view.service, self.memory.sync_missing_since)

    @once
    def heir_to_catch_up(self) -> str | None:
        """Return the target of a switchover if it is streaming and only needs to join the sync set. It is then added to the set first."""
        intent = self.intent(IntentKind.SWITCHOVER)
        record = self.record
        if intent is None or intent.node is None or record is None or intent.epoch != record.epoch or record.paused:
            return None
        if candidate.has_replay_backlog(self.view.members.get(intent.node)):
            return None
        return intent.node if candidate.lacks_only_its_place(intent.node, self.prospects, self.view.service.replicas) else None

    @once
    def sync_wait(self) -> SyncWait | None:
        """Return the unresponsive standbys that this leader's commits wait for, or None if commits are not blocked."""
        if self.tenure is None or self.state is not ServiceState.PRIMARY:
            return None
        group = durability.without_delayed(self.group, self.view.members)
        return durability.wait(group, self.tenure.record, self.view.service, self.memory.sync_missing_since)

    def intent(self, kind: IntentKind) -> Intent | None:
        """Return the oldest pending request of this kind. Identities are random, so the coordinator's index gives the order."""
        if not self.view.intents:
            return None
        return min((i for i in self.view.intents if i.kind is kind), key=lambda i: i.index, default=None)

    @once
    def pause_intent(self) -> Intent | None:
        """Return the newest pending pause or resume request, which supersedes the others, or None if it has timed out."""
        if not self.view.intents:
            return None
        wishes = (i for i in self.view.intents if i.kind in (IntentKind.PAUSE, IntentKind.RESUME))
        newest = max(wishes, key=lambda i: i.index, default=None)
        return None if newest is None or observer_elapsed_s(newest.seen, self.now) >= INTENT_TIMEOUT_S else newest

    def is_busy(self, resource: Resource) -> bool:
        for flight in self.view.in_flight:  # noqa: SIM110 - called for every rule, and a loop is much faster than `any`
            if flight.command.resource is resource:
                return True
        return False

    def in_flight(self, kind: type[Command]) -> bool:
        for flight in self.view.in_flight:  # noqa: SIM110 - as in is_busy
            if isinstance(flight.command, kind):
                return True
        return False

    def may_try(self, kind: type[Command]) -> bool:
        """Return whether the back-off after the last failure of this type of command has elapsed."""
        retry = self.retry_at(kind)
        return retry is None or observer_elapsed_s(retry, self.now) >= 0

    def retry_at(self, kind: type[Command]) -> Instant | None:
        """Return when a failed command of this type may be retried, or None if it may run at once."""
        outcome = self.view.outcomes.get(kind.stored_as)
        if outcome is None or outcome.ok:
            return None
        return outcome.ended.after(min(BACKOFF_MAX_S, BACKOFF_S * 2 ** min(outcome.failures - 1, 10)))

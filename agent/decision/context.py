"""Facts derived from a view at one moment, in terms of which the rules are written. Pure; each is computed at most once per decision."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from typing import Final, cast

from agent.decision import failsafe, sites
from agent.decision.command import Command, FenceService, PromoteService, Resource, StopService
from agent.decision.election import candidate, confirmed_writes, cooldown, fitness, quorum, recent_positions, veto
from agent.decision.election.candidate import Ranking
from agent.decision.election.cooldown import Cooldown
from agent.decision.election.veto import Veto
from agent.decision.engine_contract import Engine, Loss, RejoinStep, has_durable_data
from agent.decision.findings import Finding
from agent.decision.group import Durability, FenceLayer, GroupSpec
from agent.decision.lease import MAX_DEBTS, CountedVote, Debt, HeldLease, LeaseRecord, LeaseState, Override, is_expired, is_same_boot
from agent.decision.memory import Memory
from agent.decision.operator.order import Divergence, OpenOrder
from agent.decision.replication import acknowledged, divergence, durability, held_replies, required
from agent.decision.replication.durability import SyncPlan, SyncWait
from agent.decision.view import Intent, IntentKind, MemberView, Outcome, Replica, ServiceState, View
from agent.toolkit.instant import Instant, has_passed, observer_elapsed_s

UNREACHABLE_AFTER_PERIODS = 3
"""The coordinator counts as unreachable after this many renewal periods without a complete read."""
BACKOFF_S = 0.2
"""The delay before a command is retried after its first failure. It doubles with each further failure."""
BACKOFF_MAX_S = 10.0
INTENT_TIMEOUT_S = 60.0
"""An operator's request that could not be carried out expires after this time."""
REPLAY_WAIT_S = 30.0
"""How long a switchover waits for a standby's replay backlog before it is refused."""


MEMORY_INDEPENDENT_PROPERTIES = frozenset(
    {
        "active_cooldown",
        "data_loss",
        "deadline",
        "debts_to_confirm",
        "demoted_for",
        "diverged",
        "down_votes",
        "forecast_ranking",
        "has_active_promise",
        "has_takeover_wait_elapsed",
        "has_valid_lease",
        "is_before_deadline",
        "is_coordinator_unreachable",
        "is_expired",
        "is_holder_by_record",
        "is_lease_paused",
        "is_led_by_other",
        "is_member",
        "is_past_deadline",
        "is_site_active",
        "is_sync",
        "is_voted_out",
        "last_fence",
        "lease_unchanged_s",
        "may_be_writable",
        "missing_fences",
        "needs_bootstrap",
        "ranking",
        "recovery",
        "rejoin_step",
        "vetoes",
        "votes_against_leader",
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
        self.held_lease: Final[HeldLease | None] = view.held_lease
        self.state: Final[ServiceState] = view.service.state

    def with_memory(self, memory: Memory) -> Context:
        """Return a context for the same view and time with another memory, reusing the cached facts that do not depend on the memory."""
        if memory is self.memory:
            return self
        other = Context(self.view, memory, self.engine, self.now)
        other.__dict__.update((name, value) for name, value in self.__dict__.items() if name in MEMORY_INDEPENDENT_PROPERTIES)
        return other

    @cached_property
    def is_member(self) -> bool:
        """Return whether this node runs the service. A witness does not."""
        return self.view.node in self.group.members

    @property
    def is_shutting_down(self) -> bool:
        return self.view.shutdown_since is not None

    # -------------------------------------------------------------- coordination

    @cached_property
    def is_coordinator_unreachable(self) -> bool:
        last_read_at = self.view.coordination.last_read_at
        return last_read_at is None or observer_elapsed_s(last_read_at, self.now) > UNREACHABLE_AFTER_PERIODS * self.group.renew_s

    @cached_property
    def needs_bootstrap(self) -> bool:
        """Return whether there is no lease and, according to this node's disk and the other members' last heartbeats, there never was one.

        A node that has forgotten a lease must not bootstrap the group again beside a member that remembers it. That member may have the
        newest data or be the primary, even if this node's configuration no longer lists it. Witnesses do not count, because they have no
        data and never forget an epoch.
        """
        return not self.is_coordinator_unreachable and self.knows_of_no_lease

    @property
    def knows_of_no_lease(self) -> bool:
        """Return whether the last read showed no trace of any lease. While the coordinator is unreachable, one may have been created."""
        if self.view.lease.exists or self.view.highest_epoch:
            return False
        return not any(node.highest_epoch for name, node in self.view.members.items() if name not in self.group.witnesses)

    # -------------------------------------------------------------- this node's lease

    @cached_property
    def deadline(self) -> Instant | None:
        """Return the time until which this node may act as the leader: the lease's deadline, or the watchdog's if that is earlier."""
        lease_deadline = None if self.held_lease is None else self.held_lease.deadline
        if self.held_lease is None or lease_deadline is None or self.is_lease_paused:
            return lease_deadline  # in a pause, the watchdog's deadline does not apply either
        armed_deadline = self.view.fences.armed_deadline
        if (
            armed_deadline is not None
            and self.is_fence_required(FenceLayer.WATCHDOG)
            and self.view.fences.armed_epoch == self.held_lease.epoch
        ):
            return lease_deadline.earlier(armed_deadline)
        return lease_deadline

    @cached_property
    def is_lease_paused(self) -> bool:
        """Return whether this node's lease is certainly paused, so that it does not expire for any node, including this one."""
        return self.held_lease is not None and self.held_lease.stays_paused

    @property
    def is_watchdog_disarmed(self) -> bool:
        """Return whether the watchdog is paused, or the group does not require one."""
        return self.view.fences.paused or not self.is_fence_required(FenceLayer.WATCHDOG)

    @cached_property
    def is_before_deadline(self) -> bool:
        """Return whether this node's deadline is known and has not passed, regardless of any pause."""
        return self.deadline is not None and not has_passed(self.deadline, self.now)

    @cached_property
    def has_valid_lease(self) -> bool:
        """Return whether this node holds the lease, and the lease is either unexpired or paused."""
        return self.is_before_deadline or self.is_lease_paused

    @cached_property
    def is_past_deadline(self) -> bool:
        """Return whether this node held the lease and its deadline has passed."""
        return self.deadline is not None and not self.has_valid_lease

    @cached_property
    def is_holder_by_record(self) -> bool:
        return self.record is not None and self.record.holder == self.view.node and self.record.state is LeaseState.HELD

    @cached_property
    def is_led_by_other(self) -> bool:
        return self.record is not None and self.record.holder != self.view.node and self.record.state is LeaseState.HELD

    # -------------------------------------------------------------- failsafe acknowledgements

    @cached_property
    def has_active_promise(self) -> bool:
        """Return whether a failsafe acknowledgement that this node gave, or may have given, is still binding."""
        promise = self.view.promise
        return promise is not None and failsafe.is_in_force(promise, self.group.terms, self.record, self.now)

    @property
    def is_promised_to_holder(self) -> bool:
        """Return whether a failsafe acknowledgement that this node gave forbids it to vote against the current leader or take its lease.

        The acknowledgement would already have ended if that leader had released the lease.
        """
        promise = self.view.promise
        record = self.record
        return self.has_active_promise and promise is not None and record is not None and failsafe.covers_epoch(promise, record.epoch)

    @property
    def is_promised_to_predecessor(self) -> bool:
        """Return whether this node must not promote, because a failsafe acknowledgement that it gave to an earlier leader still applies.

        That leader may still accept writes.
        """
        promise = self.view.promise
        held_lease = self.held_lease
        return (
            self.has_active_promise
            and promise is not None
            and held_lease is not None
            and (promise.epoch is None or promise.epoch < held_lease.epoch)
        )

    # -------------------------------------------------------------- the service

    @cached_property
    def may_be_writable(self) -> bool:
        """Return whether the local service accepts writes or might, which includes a promotion that is in progress."""
        return self.in_flight(PromoteService) or self.state not in (ServiceState.DOWN, ServiceState.STANDBY)

    @cached_property
    def last_fence(self) -> Outcome | None:
        """Return the outcome of the last fence, or of a later stop in which a sealed primary completed its shutdown.

        Such a stop counts as a fence: it has verified that no process can write, and any restart is read-only.
        """
        fence = self.view.outcomes.get(FenceService.stored_as)
        stop = self.view.outcomes.get(StopService.stored_as)
        service = self.view.service
        if stop is None or not stop.ok or (fence is not None and observer_elapsed_s(stop.ended_at, fence.ended_at) >= 0):
            return fence
        is_shut_down = has_durable_data(self.engine) and self.state is ServiceState.DOWN and service.is_position_final and service.sealed
        return stop if is_shut_down else fence

    @property
    def is_fenced_since_crash(self) -> bool:
        """Return whether a fence has succeeded since the service was first seen in its current state."""
        outcome = self.last_fence
        since = self.view.service.since
        return outcome is not None and outcome.ok and since is not None and observer_elapsed_s(since, outcome.ended_at) >= 0

    @property
    def completed_fence(self) -> FenceService | None:
        """Return the command with which the service was killed, if it has been down ever since."""
        outcome = self.last_fence if self.state is ServiceState.DOWN and self.is_fenced_since_crash else None
        return outcome.command if outcome is not None and isinstance(outcome.command, FenceService) else None

    @cached_property
    def demoted_for(self) -> str:
        """Return the successor for which this leader has demoted its primary in this epoch, or an empty string.

        The service must have been a standby ever since, and no promotion may have been attempted, because that could still complete.
        """
        stop = self.view.outcomes.get(StopService.stored_as)
        since = self.view.service.since
        if stop is None or since is None or self.held_lease is None or self.state is not ServiceState.STANDBY or self.may_be_writable:
            return ""
        promotion = self.view.outcomes.get(PromoteService.stored_as)
        has_changed = any(observer_elapsed_s(at, stop.ended_at) < 0 for at in (since, *([promotion.ended_at] if promotion else [])))
        is_demoted = stop.ok and stop.command.epoch == self.held_lease.epoch and not has_changed
        return cast("StopService", stop.command).successor if is_demoted else ""

    def is_fence_required(self, layer: FenceLayer) -> bool:
        return layer in self.group.required_fences

    @cached_property
    def missing_fences(self) -> tuple[str, ...]:
        """Return the required fencing layers that are not available on this node."""
        missing = self.group.required_fences - self.view.fences.available
        return tuple(sorted(layer.value for layer in missing)) if missing else ()

    @property
    def is_watchdog_armed(self) -> bool:
        """Return whether the watchdog enforces a deadline of this node's current epoch, or no watchdog is required."""
        if not self.is_fence_required(FenceLayer.WATCHDOG):
            return True
        fences = self.view.fences
        is_enforcing = fences.watchdog_alive and not fences.paused
        return is_enforcing and self.held_lease is not None and fences.armed_epoch == self.held_lease.epoch

    @property
    def is_kernel_fence_armed(self) -> bool:
        """Return whether the packet filter holds the service's port open under a deadline of this node's current epoch.

        The result is also True if the kernel fence is neither available nor required.
        """
        if FenceLayer.KERNEL not in self.group.required_fences | self.view.fences.available:
            return True
        return self.held_lease is not None and self.view.fences.kernel_epoch == self.held_lease.epoch

    @cached_property
    def data_loss(self) -> Loss | None:
        """Return what the leader's restarted service has lost, or None if it has lost nothing or already accepts writes."""
        return None if self.held_lease is None else self._data_loss_under(self.held_lease.record)

    @cached_property
    def outdated_data(self) -> str:
        """Return why the local data can never be promoted under the lease that this node holds or has released, or an empty string."""
        loss = self.data_loss
        record = self.record
        if record is not None and self.was_released and record.holder == self.view.node and self.state is ServiceState.STANDBY:
            loss = self._data_loss_under(record)
        return "" if loss is None or loss.is_inconclusive else loss.sentence

    def _data_loss_under(self, record: LeaseRecord) -> Loss | None:
        if self.state not in (ServiceState.STANDBY, ServiceState.DOWN) or self.demoted_for:
            return None
        candidates = () if self.record is None else self.forecast_ranking.order
        override = self.pending_override(record)
        position = self.view.service.position
        if position is None and not candidates:
            return None  # the service is restarted first, and compared then
        if override is not None and position is not None and self.state is ServiceState.STANDBY:
            if position < override.position:
                may_be_replaying = self.engine.survives_a_crash and self.view.service.stopped_for_epoch is None
                return Loss("it has less data than when the operator chose it", is_inconclusive=may_be_replaying)
            if self.engine.survives_a_crash or position == override.position:
                return None  # the operator has accepted this loss
        acquired_at = None if self.held_lease is None else self.held_lease.acquired_at
        held_s = math.inf if acquired_at is None else observer_elapsed_s(acquired_at, self.now)
        heartbeats = quorum.last_heartbeats(self.view, self.now)
        released = self.record_for_release(record)
        has_best_data = held_replies.has_best_data(self.view, released, self.now)
        loss = None if has_best_data else self.engine.loss(self.view.service, heartbeats, record, held_s)
        loss = loss or acknowledged.data_loss(self.view, record, candidates, self.engine, self.now)
        if loss is not None or override is not None:
            return loss
        loss = held_replies.data_loss(self.view, released, self.engine, self.now)
        loss = loss or confirmed_writes.unchecked_loss(self.view, record, self.now)
        return loss or confirmed_writes.loss_since_election(self.view, record, self.engine, self.now)

    @property
    def keeps_sync_set(self) -> bool:
        """Return whether this leader's Postgres is read-only, and a sync set from before its restart may still be in force."""
        held_lease = self.held_lease
        if held_lease is None or self.state is not ServiceState.STANDBY or not self.engine.survives_a_crash:
            return False
        return bool(held_lease.record.sync_set) or any(attempt.record.sync_set for attempt in held_lease.attempts)

    def pending_override(self, record: LeaseRecord) -> Override | None:
        """Return the operator's `failover` or `recover` that chose this node, or None if there is none or its promotion is recorded."""
        if not record.overrides or not self.engine.has_data:
            return None
        last = record.overrides[-1]
        if last.node != self.view.node:
            return None
        was_promoted = any(p.epoch >= last.epoch and not p.is_reserved for p in record.promotions)
        return None if was_promoted else last

    @cached_property
    def diverged(self) -> Divergence | None:
        """Return why the local data is kept read-only for an operator, or None if it is not."""
        if self.record is None or self.view.coordination.went_back or not self.is_member or not self.engine.has_data:
            return None
        return divergence.reason_to_hold(self.view, self.record, self.engine)

    @property
    def may_have_diverged(self) -> bool:
        """Return whether the local data may be the only copy of some writes, so that a start must not apply other WAL."""
        if self.record is None or not self.engine.has_data:
            return False
        return divergence.may_be_held(self.view, self.record, self.engine, is_held=self.diverged is not None)

    @cached_property
    def recovery(self) -> OpenOrder | None:
        return self.view.recovery

    @cached_property
    def is_site_active(self) -> bool:
        """Return whether this site is known to be the active site, so that a member here may take the lease and be promoted."""
        return sites.is_active(self.view, self.now)

    # -------------------------------------------------------------- a free lease

    @property
    def was_released(self) -> bool:
        return self.record is not None and self.record.state is LeaseState.VACATED

    @cached_property
    def is_expired(self) -> bool:
        """Return whether the lease has expired, because it has not changed for takeover_wait by both clocks.

        The leader must have stopped by then. A paused lease never expires, because its leader's fences are disarmed.
        """
        record = self.record
        return record is not None and not record.paused and not record.is_cleanly_released and self.has_takeover_wait_elapsed

    @cached_property
    def has_takeover_wait_elapsed(self) -> bool:
        """Return whether this node has seen no write of the lease for takeover_wait by both clocks, whatever the record contains."""
        observed_lease = self.view.lease.observed_lease
        return observed_lease is not None and is_expired(observed_lease, self.group.terms, self.now)

    @cached_property
    def down_votes(self) -> tuple[CountedVote, ...]:
        """Return the `down` votes that a takeover could count now."""
        return () if self.record is None else quorum.counted_votes(self.record, self.view, self.now)

    @property
    def is_coordinator_restored(self) -> bool:
        """Return whether the stored lease record is older than one that this node or any reachable node has seen.

        The coordinator must then have been restored from a backup, and no takeover is allowed.
        """
        coordination = self.view.coordination
        record = self.record
        highest_reported = (coordination.highest_reported_epoch, coordination.highest_reported_sequence)
        return coordination.went_back or (record is not None and highest_reported > (record.epoch, record.sequence))

    @cached_property
    def has_seen_other_voters(self) -> bool:
        """Return whether this node has heard from all other voters since it reconnected to the coordinator, or has waited long enough.

        A restored coordinator shows a lease that does not change, and a voter that knows a later lease reports that in its next heartbeat.
        This node waits takeover_wait for unreachable voters. They must also be too few to extend another node's lease in failsafe mode
        without this node noticing, unless this node's own lease record shows that no other member was ever eligible.
        """
        since = self.view.coordination.connected_since
        record = self.record
        members = self.view.members
        if since is None or record is None:
            return False
        others = [voter for voter in record.voters if voter != self.view.node]
        unreachable_count = sum(not quorum.has_heartbeat_since(members.get(voter), since) for voter in others)
        if not unreachable_count:
            return True
        are_too_few_for_failsafe = unreachable_count < failsafe.promises_needed(len(record.voters), record.votes_needed)
        return (are_too_few_for_failsafe or self.was_only_eligible_member) and observer_elapsed_s(
            since, self.now
        ) >= self.group.terms.takeover_wait_s

    @property
    def was_only_eligible_member(self) -> bool:
        """Return whether this node wrote the lease record during this boot, and the record makes no other member eligible for election."""
        names_no_standby = self.record is not None and self.record.sync_set == () and {*self.record.had_all} <= {self.view.node}
        return names_no_standby and self.is_holder_by_record and self.is_record_from_this_boot

    @property
    def is_record_from_this_boot(self) -> bool:
        """Return whether the lease record was written on this machine since its last boot.

        The record names the agent run that wrote it (its incarnation), and that name begins with the boot ID.
        """
        record = self.record
        return record is not None and record.incarnation.partition("-")[0] == self.view.incarnation.partition("-")[0]

    @property
    def may_be_superseded(self) -> bool:
        """Return whether another node may have taken over this node's lease while this node could not read the coordinator.

        That is possible if the lease was acquired before the interruption, and not all other voters have been seen since. A renewal that
        was in flight commits in a restored coordinator as if nothing had happened, and would revive a lease that has ended.
        """
        since = self.view.coordination.connected_since
        acquired_at = None if self.held_lease is None else self.held_lease.acquired_at
        predates_gap = since is not None and acquired_at is not None and observer_elapsed_s(acquired_at, since) > 0
        return predates_gap and self.record is not None and not self.has_seen_other_voters

    @property
    def has_quorum(self) -> bool:
        return self.record is not None and len(self.down_votes) >= self.record.votes_needed

    @cached_property
    def is_lease_free(self) -> bool:
        """Return whether a candidate may take the lease now.

        That is so if it was released, if it has expired and a quorum reports the primary down, or if a forced takeover is due. A lease that
        was released with a pending fencing wait must expire first, because its holder is fenced but an earlier leader may not be. It needs
        no votes.
        """
        if self.record is None or self.view.coordination.went_back or self.view.coordination.is_read_stale or self.record.paused:
            return False
        return self.record.is_cleanly_released or (self.is_expired and (self.was_released or self.has_quorum)) or self.can_force_takeover

    @cached_property
    def lease_free_since(self) -> Instant | None:
        """Return the time at which this node first saw that the lease was free to take, or None if it has not."""
        observed_lease = self.view.lease.observed_lease
        if observed_lease is None or self.record is None:
            return None
        return observed_lease.since if self.record.is_cleanly_released else self.memory.lease_free_since

    # -------------------------------------------------------------- forced takeover

    @cached_property
    def votes_against_leader(self) -> tuple[CountedVote, ...]:
        """Return the other voters' `down` votes against a leader that still holds the lease in the recorded epoch."""
        record = self.record
        if record is None or not self.down_votes or record.state is not LeaseState.HELD or record.paused:
            return ()
        if self.is_coordinator_unreachable or self.view.coordination.went_back:
            return ()
        return tuple(vote for vote in self.down_votes if vote.voter != record.holder)

    @cached_property
    def is_voted_out(self) -> bool:
        """Return whether a quorum reports the leader's service as unusable, whether or not its lease is being renewed."""
        return (
            self.record is not None
            and bool(self.votes_against_leader)
            and len(self.votes_against_leader) >= quorum.votes_to_force(self.record)
        )

    @cached_property
    def active_cooldown(self) -> Cooldown | None:
        """Return the cooldown that suspends forced takeovers, or None. It prevents flapping and is not needed for safety."""
        return cooldown.active_cooldown(self.group, self.view.forced_epochs, self.now)

    @property
    def forced_takeover_wait_s(self) -> float:
        """Return the waiting time for a forced takeover, which is the longest takeover_wait that applies to the lease.

        A leader that is voted out has this long to step down. If it does not, its successor waits this long again before it promotes.
        """
        observed_lease = self.view.lease.observed_lease
        record = self.record
        waits_s = [self.group.terms.takeover_wait_s]
        waits_s += [] if observed_lease is None else [observed_lease.wait_s]
        waits_s += [] if record is None else [record.longest_wait_s]
        return max(waits_s)

    @cached_property
    def can_force_takeover(self) -> bool:
        """Return whether the lease may be taken by force: its leader was voted out, still renews, and has not stepped down in time."""
        record = self.record
        since = self.memory.voted_out_since
        if record is None or since is None or not self.is_voted_out or not self.is_led_by_other or self.active_cooldown is not None:
            return False
        is_renewing = self.lease_unchanged_s < self.group.terms.ttl_s / 2 and not self.view.coordination.is_read_stale
        can_add_debt = len(self.debts) < MAX_DEBTS and not self.vetoes
        return is_renewing and can_add_debt and observer_elapsed_s(since, self.now) >= self.forced_takeover_wait_s

    # -------------------------------------------------------------- previous leaders that are not known to be fenced

    @cached_property
    def debts(self) -> tuple[Debt, ...]:
        """Return the lease record's fencing waits for former leaders that have not confirmed that they are fenced.

        A wait for this node is left out, because the state of the local service is known.
        """
        return () if self.record is None else tuple(d for d in self.record.debts if d.node != self.view.node and not self.has_receipt(d))

    def has_receipt(self, debt: Debt) -> bool:
        """Return whether the former leader named in the fencing wait `debt` has confirmed that it is fenced."""
        stored_receipt = self.view.receipts.get(debt.node)
        return stored_receipt is not None and stored_receipt.receipt.ends_wait(debt)

    @cached_property
    def pending_debts(self) -> tuple[Debt, ...]:
        """Return the fencing waits that still keep this leader from promoting.

        A wait does not end while its node is seen to accept writes, however much time has passed.
        """
        held_lease = self.held_lease
        if held_lease is None or not held_lease.record.debts:
            return ()
        seen_writing = {(veto.node, veto.epoch) for veto in self.vetoes}
        return tuple(d for d in held_lease.record.debts if (d.node, d.epoch) in seen_writing or not self._has_wait_ended(d))

    def _has_wait_ended(self, debt: Debt) -> bool:
        """Return whether the fencing wait `debt` is over.

        It is over if the former leader has confirmed that it is fenced, or if the waiting time has elapsed since this node saw its own
        takeover commit.
        """
        acquired_at = None if self.held_lease is None else self.held_lease.acquired_at
        return self.has_receipt(debt) or (acquired_at is not None and observer_elapsed_s(acquired_at, self.now) >= debt.wait_s)

    @cached_property
    def vetoes(self) -> tuple[Veto, ...]:
        """Return a veto for each former primary that still accepts writes, according to a voter.

        A primary counts as former if its lease has expired or was taken by force. The local service is never included.
        """
        record = self.record if self.held_lease is None else self.held_lease.record
        has_expired = self.held_lease is None and self.is_expired
        if record is None or not (has_expired or record.debts):
            return ()
        holder = (record.holder, record.epoch)
        others = (primary for primary in veto.primaries_to_watch(record) if primary[0] != self.view.node)
        watched = tuple(primary for primary in others if has_expired or primary != holder)
        return veto.vetoes(record, watched, self.view.members, self.group.renew_s, self.now)

    @cached_property
    def is_vetoed(self) -> bool:
        """Return whether a takeover or promotion would be possible now, if a former primary were not seen to accept writes."""
        if not self.vetoes or self.record is None or self.view.coordination.went_back or self.is_coordinator_unreachable:
            return False
        if self.held_lease is None:
            return self.is_expired and not self.may_use_failsafe
        seen_writing = {(veto.node, veto.epoch) for veto in self.vetoes}
        return any((d.node, d.epoch) in seen_writing and self._has_wait_ended(d) for d in self.held_lease.record.debts)

    @property
    def may_use_failsafe(self) -> bool:
        """Return whether the leader may be extending its lease in failsafe mode.

        This is assumed unless enough voters report that they have given it no failsafe acknowledgement.
        """
        return self.record is not None and quorum.may_lease_be_extended(self.record, self.view, self.now)

    @cached_property
    def debts_to_confirm(self) -> tuple[Debt, ...]:
        """Return the fencing waits in the lease record for which this node still has to confirm that it is fenced.

        They exist if this node's lease was taken by force. Waits from an earlier boot are left out: the service ended with that boot, and a
        confirmation from the current boot would prove nothing.
        """
        record = self.record
        if (
            record is None
            or not record.debts
            or self.held_lease is not None
            or self.is_holder_by_record
            or self.view.coordination.went_back
        ):
            return ()
        local_debts = (
            d for d in record.debts if d.node == self.view.node and d.nonce and is_same_boot(d.incarnation, self.view.incarnation)
        )
        return tuple(d for d in local_debts if not self.has_receipt(d))

    @property
    def is_proven_fenced(self) -> bool:
        """Return whether the local service is proven to be fenced, so that this node may confirm that to the new leader.

        A fence must have succeeded after this node first saw a fencing wait for itself in the lease record, and nothing may have been
        started since.
        """
        since = self.memory.confirmation_due_since
        outcome = self.view.outcomes.get(FenceService.stored_as)
        is_fenced = since is not None and outcome is not None and outcome.ok and observer_elapsed_s(since, outcome.ended_at) >= 0
        return is_fenced and not self.may_be_writable and not self.is_busy(Resource.SERVICE)

    @cached_property
    def lease_unchanged_s(self) -> float:
        """Return for how long this node has seen no change of the lease."""
        observed_lease = self.view.lease.observed_lease
        return 0.0 if observed_lease is None else observer_elapsed_s(observed_lease.since, self.now)

    @cached_property
    def ranking(self) -> Ranking:
        assert self.record is not None
        return candidate.rank(self.group, self.record, self.view.members, self.engine, self.now)

    @cached_property
    def forecast_ranking(self) -> Ranking:
        """Return the ranking of the members that could take over if the leader released the lease now."""
        assert self.record is not None
        replicas = self.view.service.replicas if self.held_lease is not None else ()
        if self.demoted_for and (position := self.view.service.position) is not None:  # its heartbeat does not show that yet
            replicas = (Replica(self.demoted_for, streaming=True, flushed_lsn=position.lsn, is_sync=False),)
        record = self.record_for_release(held_replies.for_forecast(self.view, self.record))
        earlier_lsn = recent_positions.earlier_lsn(self.memory.leader_lsns, self.group.renew_s, self.now)
        return candidate.forecast_ranking(self.group, record, self.members_before_fence, replicas, self.engine, self.now, earlier_lsn)

    def record_for_release(self, record: LeaseRecord) -> LeaseRecord:
        """Return the record with the sync set and the required position that apply if this node releases or reacquires its lease."""
        record = candidate.record_for_release(required.with_required(record, self.memory.commit_ages), self.view.node, self.view.service)
        return replace(record, sync_set=()) if self.memory.is_sync_set_bypassed and record.sync_set else record

    @property
    def members_before_fence(self) -> Mapping[str, MemberView]:
        """Return the members' views, with this node's position set to what it was before its service was fenced for outdated data."""
        members = self.view.members
        if self.view.service.position is not None or (fence := self.completed_fence) is None:
            return members
        return {**members, self.view.node: replace(members[self.view.node], position=fence.position)}

    @property
    def is_outranked(self) -> bool:
        """Return whether this node leads a group with preemption, and a member with a higher priority could take over."""
        if self.group.preempt_after_s is None or self.held_lease is None or self.record is None:
            return False
        candidacy = self.group.members.get(self.view.node)
        fit_candidates = (name for name in self.forecast_ranking.order if name not in self.unfit)
        return candidacy is not None and any(self.group.members[name].priority > candidacy.priority for name in fit_candidates)

    @cached_property
    def unfit(self) -> Mapping[str, Finding]:
        """Return the members that would fail as the leader, each with the precondition that shows it."""
        return fitness.unfit_members(self.view.members, self.group.renew_s, self.now)

    @cached_property
    def awaits_tests(self) -> bool:
        """Return whether this leader's switchover or shutdown is waiting for the nodes to test its successor."""
        intent = self.view.intent(IntentKind.SWITCHOVER)
        return fitness.awaits_tests(self.view, self.view.shutdown_since if intent is None else intent.seen_at, self.now)

    def is_ready_successor(self, name: str) -> bool:
        """Return whether a planned change of leader to this candidate may begin now."""
        is_ready = not self.awaits_tests and name not in self.unfit and candidate.knows_the_timeline(self.view, self.engine, name)
        is_ready = is_ready and not durability.is_silent(self.view, self.engine, name)
        return is_ready and candidate.is_ready_for_switchover(self.view, name) and fitness.switchover_loss(self.view, name) is None

    # -------------------------------------------------------------- following the leader

    @property
    def leader(self) -> MemberView | None:
        """Return the last heartbeat of the node that the lease record names as the leader, or None if there is none."""
        return None if self.record is None else self.view.members.get(self.record.holder)

    @cached_property
    def rejoin_step(self) -> RejoinStep:
        if self.record is None or self.leader is None or not quorum.is_fresh(self.leader, self.group.renew_s, self.now):
            return RejoinStep.WAIT
        return self.engine.rejoin(self.view.service, self.leader, self.record, self.view.node)

    # -------------------------------------------------------------- durability, operator requests and commands

    @cached_property
    def is_sync(self) -> bool:
        """Return whether the local service, as the primary, is to wait for a standby."""
        return held_replies.is_sync(self.view, self.record if self.held_lease is None else self.held_lease.record, self.engine)

    @cached_property
    def sync_plan(self) -> SyncPlan:
        """Return the leader's next change to synchronous replication.

        The change is based on the last lease record that this node knows to have committed, because the record that it last read may be
        older.
        """
        assert self.held_lease is not None
        reachable_members = [m for m in self.view.members.values() if quorum.is_fresh(m, self.group.renew_s, self.now)]
        not_running = {
            m.name for m in reachable_members if m.state in candidate.NOT_RUNNING_STATES and m.name not in self.view.service.sync_names
        }
        excluded_names = not_running.union(self.view.service.impersonated)  # only a running standby can report its delay
        group = candidate.with_only_candidate(self.group, self.target_awaiting_sync)
        group = durability.with_delayed_as_nosync(group, self.view.members, excluded_names)
        group = group if self.is_sync else replace(group, durability=Durability.ASYNC)
        if self.is_handing_over:  # a standby in the preferred site would replace the successor in the sync set
            group = replace(group, sites=None)
        if self.unfit and self.target_awaiting_sync is None and not self.in_flight(StopService):
            group = durability.without_unfit_standbys(group, self.view, self.unfit, self.now)
        shutting_down = {member.name for member in reachable_members if member.is_shutting_down}
        shutting_down |= durability.replaceable_stopping(group, self.view, reachable_members)
        return durability.plan_without(shutting_down, group, self.held_lease.record, self.view.service, self.memory.sync_missing_since)

    @property
    def is_handing_over(self) -> bool:
        """Return whether a switchover is pending, or the service is being stopped for any reason."""
        return self.view.intent(IntentKind.SWITCHOVER) is not None or self.in_flight(StopService)

    @cached_property
    def target_awaiting_sync(self) -> str | None:
        """Return the target of a requested switchover if it is streaming but not yet in the sync set, and otherwise None.

        The leader adds this standby to the sync set before it switches over.
        """
        intent = self.view.intent(IntentKind.SWITCHOVER)
        record = self.record
        if intent is None or intent.node is None or record is None or intent.epoch != record.epoch or record.paused:
            return None
        if not self.is_ready_successor(intent.node):
            return None
        return intent.node if candidate.needs_only_sync_set(intent.node, self.forecast_ranking, self.view.service.replicas) else None

    @cached_property
    def sync_wait(self) -> SyncWait | None:
        """Return the unresponsive standbys that this leader's commits wait for, or None if commits are not blocked."""
        if self.held_lease is None or self.state is not ServiceState.PRIMARY:
            return None
        group = durability.with_delayed_as_nosync(self.group, self.view.members)
        return durability.sync_wait(group, self.held_lease.record, self.view.service, self.memory.sync_missing_since)

    @cached_property
    def pause_intent(self) -> Intent | None:
        """Return the newest pending pause or resume request, which supersedes the others, or None if it has timed out."""
        if not self.view.intents:
            return None
        requests = (i for i in self.view.intents if i.kind in (IntentKind.PAUSE, IntentKind.RESUME))
        newest = max(requests, key=lambda i: i.index, default=None)
        return None if newest is None or observer_elapsed_s(newest.seen_at, self.now) >= INTENT_TIMEOUT_S else newest

    def is_busy(self, resource: Resource) -> bool:
        for flight in self.view.in_flight:  # noqa: SIM110 - called for every rule, and a loop is much faster than `any`
            if flight.command.resource is resource:
                return True
        return False

    def in_flight(self, command_type: type[Command]) -> bool:
        for flight in self.view.in_flight:  # noqa: SIM110 - as in is_busy
            if isinstance(flight.command, command_type):
                return True
        return False

    def may_try(self, command_type: type[Command]) -> bool:
        """Return whether the back-off after the last failure of this type of command has elapsed."""
        retry = self.retry_at(command_type)
        return retry is None or observer_elapsed_s(retry, self.now) >= 0

    def retry_at(self, command_type: type[Command]) -> Instant | None:
        """Return when a failed command of this type may be retried, or None if it may run at once."""
        outcome = self.view.outcomes.get(command_type.stored_as)
        if outcome is None or outcome.ok:
            return None
        return outcome.ended_at.after(min(BACKOFF_MAX_S, BACKOFF_S * 2 ** min(outcome.failures - 1, 10)))

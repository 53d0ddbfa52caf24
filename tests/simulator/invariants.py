"""The safety invariants. The world reports every event that could violate one, and the first violation ends the run."""

import math
from collections.abc import Mapping
from dataclasses import replace

from agent.coordination.intents import StoredIntent
from agent.coordination.values import VoteValue, decode
from agent.decision.command import IntentOutcome
from agent.decision.lease import LeaseRecord, LeaseState, lease_key, member_key, order_key
from agent.decision.operator.order import Order, OrderKind
from agent.decision.view import IntentKind
from agent.toolkit.instant import has_passed
from tests.simulator.agent_process import AgentProcess
from tests.simulator.cluster import Cluster, lease_in
from tests.simulator.consul import Commit
from tests.simulator.host import Host
from tests.simulator.losses import Losses
from tests.simulator.plan import GROUP
from tests.simulator.postgres import Database
from tests.simulator.writes import Writes

DESCRIPTIONS: Mapping[str, str] = {
    "single-writer": "two hosts never accept client writes at the same time",
    "no-acknowledged-loss": "in sync, a promoted member has every write that was acknowledged or was read on a primary; "
    "in async, or if commits do not wait, it lacks at most max_lag and one lease period, "
    "and no write older than that period and three times the ttl; "
    "strict mode acknowledges no commit without a standby; "
    "a primary that restarts empty never wipes the other members",
    "no-silent-loss": "an override gives up only the writes that its plan showed; "
    "a member keeps those until reinit, and by default also the acknowledged writes that a failover of Postgres has lost",
    "true-loss-bound": "every write that an override gives up lies in the period that its plan stated",
    "one-history": "a standby streams only from a history that continues its own",
    "single-vip": "the VIP is assigned only if no reachable host answers for it, and expires with the lease, rounded up",
    "quorate-action": "a lease that was not released is taken over only with the votes of a quorum",
    "fence-before-promote": "when a server becomes writable, no other node believes that it holds the lease",
    "epoch-monotonic": "the epoch never decreases, and each promotion has a new epoch and a new timeline",
    "pause-disarms": "from when a pause is reported as done until a resume is requested, nothing fences the leader's service",
    "progress-after-heal": "after all faults end, a primary is elected in bounded time and every member follows it",
}
"""The description of each invariant, by name."""
_LEADER_ORDER_KEY = order_key(GROUP, "leader")
VIP_SLACK_S = 1.3
"""How long a VIP may outlive its lease: the lifetime is rounded up to whole seconds, and the kernel removes it a little late."""

MAX_HEARTBEAT_AGE_S = 25.0
"""A voter whose heartbeat is older must not count towards a quorum. It allows for three renewal periods and the slowest takeover."""


class Invariants:
    """The invariant checker of one run."""

    def __init__(self, cluster: Cluster, *, has_data: bool) -> None:
        self._cluster = cluster
        self._has_data = has_data
        self._highest_written: tuple[int, float] = (0, 0)
        self._timelines: dict[int, tuple[str, int]] = {}
        """The host and the epoch that created each timeline."""
        self._holders: dict[int, str] = {}
        self._erased_promotions: set[int] = set()
        """The ID of each promotion that was in progress when a restore removed its lease from the coordinator."""
        self._last_heartbeat_s: dict[str, float] = {}
        """When each voter's heartbeat last advanced."""
        self._paused_holder = ""
        """The holder of the last lease that was written, if it is paused. A restored backup may show a different lease."""
        self._pending_pause = ""
        """The key of the newest pause request, unless a resume was requested after it."""
        self._pause_in_force: tuple[Host, int] | None = None
        """The leader and its boot number, while a pause is in force."""
        self.writes = Writes(cluster)
        self.losses = Losses(cluster, self.writes)
        self.last_record: LeaseRecord | None = None
        """The last lease that was written, even if Consul has lost it since."""
        self.has_overrides = False
        self.tolerates_split_brain = False
        self.promotions = 0
        self.takeovers = 0

    # ------------------------------------------------------------------ writers

    def check_writers(self) -> None:
        """Check that at most one host serves clients, and that a paused primary's port is open.

        Call this whenever a host may have begun to serve clients.
        """
        serving = [host.name for host in self._cluster.members if host.serves_clients]
        if len(serving) > 1 and not self.tolerates_split_brain:
            self._cluster.fail("single-writer", f"{' and '.join(serving)} accept writes at the same time")
        paused_leader = self._paused_leader()
        if paused_leader is not None and paused_leader.database.is_serving and not paused_leader.is_port_open:
            self._cluster.fail("pause-disarms", f"the port of {paused_leader.name} was closed during a pause")

    def on_promotion(self, host: Host, requester: AgentProcess, promotion_id: int | None = None) -> None:
        """Check the invariants for a server that has just become writable."""
        self.promotions += 1
        self.check_writers()
        if self._has_data and not self.writes.tolerates_any_loss:
            self._check_new_timeline(host, _epoch_of(requester))
        if not self.tolerates_split_brain:
            self._check_no_other_leader(host)
        self.writes.given_up.difference_update(host.database.log)
        self.writes.check_new_primary(host)
        if promotion_id not in self._erased_promotions:  # nothing can stop such a promotion (docs/protocol.md)
            self._check_holds_epoch(host, requester)

    def _check_new_timeline(self, host: Host, epoch: int) -> None:
        """Check that the promotion uses a new timeline.

        If a restart can undo a promotion, as with Redis, the same host may repeat it within the same epoch.
        """
        database = host.database
        previous_owner = self._timelines.get(database.timeline)
        if previous_owner is not None and not (database.may_lose_data_on_restart and previous_owner == (host.name, epoch)):
            self._cluster.fail("epoch-monotonic", f"{host.name} took timeline {database.timeline}, which was taken before")
        self._timelines[database.timeline] = (host.name, epoch)

    def _check_no_other_leader(self, host: Host) -> None:
        if not host.is_port_open:
            return  # the promotion finished while the agent and the watchdog were frozen, and the kernel fence has closed the port
        for other in self._cluster.members:
            agent = other.agent
            if other is host or agent is None or not other.is_running or agent.is_frozen:
                continue
            held_lease = agent.runtime_state.held_lease
            if held_lease is None or held_lease.is_releasing or held_lease.record.state is not LeaseState.HELD:
                continue
            if any(debt.node == host.name for debt in held_lease.record.debts):
                continue  # this new leader knows that `host` may still accept writes after the forced takeover, and is waiting
            deadline = agent.tools.effective_deadline
            if deadline is not None and not has_passed(deadline, other.now()):
                self._cluster.fail(
                    "fence-before-promote", f"{host.name} was promoted while {other.name} holds epoch {held_lease.epoch} by its own clocks"
                )

    def _check_holds_epoch(self, host: Host, requester: AgentProcess) -> None:
        record = self._cluster.lease()
        epoch = _epoch_of(requester)
        if record is not None and record.epoch == epoch and record.holder != host.name:
            self._cluster.fail("quorate-action", f"{host.name} was promoted in epoch {epoch}, which is {record.holder}'s")

    def on_full_resync(self, database: Database, source: Database, *, source_restarted_empty: bool) -> None:
        """Check the invariants when `database` discards its data for a full copy from `source`.

        `source_restarted_empty` means that `source` began again from an empty data set, later than the data of `database` began.
        """
        self.losses.on_overwrite(database, source)
        name = database.host.name
        if source_restarted_empty and name not in self.losses.may_discard:
            self._cluster.fail("no-acknowledged-loss", f"{name} replaced its data with that of {source.host.name}, which came back empty")

    def has_complete_candidate(self) -> bool:
        """Return whether any member that the lease record makes eligible still has the data that it requires."""
        record = self._cluster.lease()
        if record is None or record.acknowledged is None:
            return True
        return any(self.writes.can_be_elected(host.database, record) for host in self._cluster.members if host.name in record.voters)

    def final_check(self, host: Host) -> None:
        """Check that the final primary lacks no acknowledged write."""
        self.writes.check_new_primary(host)

    # ------------------------------------------------------------------ pauses

    def on_request(self, kind: IntentKind, key: str) -> None:
        """Record that an operator submitted a request under this key."""
        if kind is IntentKind.PAUSE:
            self._pending_pause = key
        elif kind is IntentKind.RESUME:
            self.end_pause_guarantee()

    def on_order_confirmed(self, order: Order) -> None:
        """Record that an operator has confirmed a plan."""
        if order.request.kind is OrderKind.REINIT:
            self.losses.may_discard.add(order.request.node)
        elif order.request.kind is OrderKind.RECOVER:
            self.end_pause_guarantee()

    def end_pause_guarantee(self) -> None:
        self._pending_pause = ""
        self._pause_in_force = None

    def on_fence(self, host: Host, cause: str) -> None:
        """Check that the agent or the watchdog, which is about to kill the service, does not do so during a pause."""
        if host is self._paused_leader() and host.database.is_running and not _cannot_confirm_a_pause(host):
            self._cluster.fail("pause-disarms", f"{host.name} was {cause} during a pause")

    def _paused_leader(self) -> Host | None:
        """Return the leader of a pause that is in force. A reboot ends the guarantee: the watchdog remembers a pause for one boot only."""
        if self._pause_in_force is None:
            return None
        leader, boot = self._pause_in_force
        return leader if leader.boot_number == boot else None

    def _track_pause(self, commit: Commit) -> None:
        """Track whether a pause is in force.

        It begins when the request is reported as done. Restoring Consul or deleting the lease manually ends it.
        """
        record = lease_in(commit.after)
        entry = commit.after.entries.get(self._pending_pause)
        if record is None or commit.source == "restore":
            self._pending_pause = ""
            self._pause_in_force = None
            return
        request = None if entry is None else decode(StoredIntent, entry.value)
        if request is not None and request.outcome is IntentOutcome.DONE:
            leader = self._cluster.hosts[record.holder]
            is_same_boot = record.incarnation.startswith(f"{leader.name}.{leader.boot_number}-")
            self._pending_pause = ""
            self._pause_in_force = (leader, leader.boot_number) if is_same_boot else None

    # ------------------------------------------------------------------ the lease

    def on_commit(self, commit: Commit) -> None:
        """Check the invariants after a commit in the coordinator."""
        before = commit.before
        after = commit.after
        source = commit.source
        self._track_pause(commit)
        for voter in self._cluster.voters:
            heartbeat_key = member_key(GROUP, voter.name)
            heartbeat = after.entries.get(heartbeat_key)
            if heartbeat is not before.entries.get(heartbeat_key):
                self._last_heartbeat_s[voter.name] = self._cluster.now_s
                self.writes.on_heartbeat(voter, b"" if heartbeat is None else heartbeat.value)
        if source == "restore" and (erased := lease_in(before)) is not None:
            promotions = (host.database.promoting for host in self._cluster.members if host.name == erased.holder)
            self._erased_promotions.update(promotion_id for promotion_id in promotions if promotion_id is not None)
        key = lease_key(GROUP)
        old = before.entries.get(key)
        new = after.entries.get(key)
        if new is None or (old is not None and old.value is new.value) or source:
            if source == "restore":
                self._highest_written = (0, 0)
            return
        record = lease_in(after)
        previous = lease_in(before)
        if record is None:
            return
        self.last_record = record
        self._paused_holder = record.holder if record.paused else ""
        written = (record.epoch, record.sequence)
        if previous is None:
            self._highest_written = min(self._highest_written, (self._highest_saved_epoch(), math.inf))
            self._forget_erased_timelines(record)
        is_recreated = previous is None and written == self._highest_written  # the key was deleted and recreated, with a different nonce
        if written <= self._highest_written and not is_recreated:
            description = f"epoch {record.epoch}, sequence {record.sequence}"
            self._cluster.fail("epoch-monotonic", f"{record.holder} wrote {description} after {self._highest_written}")
        self._highest_written = written
        self._check_epoch_change(commit, previous, record)

    def _check_epoch_change(self, commit: Commit, previous: LeaseRecord | None, record: LeaseRecord) -> None:
        override = next((recorded for recorded in record.overrides if recorded.epoch == record.epoch), None)
        if override is not None:
            self.has_overrides = True
            self._timelines = {timeline: owner for timeline, owner in self._timelines.items() if owner[0] not in override.assumed_down}
            self.writes.acknowledged -= self.losses.on_override(commit, override, self.writes.acknowledged)
        is_new = self._holders.get(record.epoch) != record.holder
        self._holders[record.epoch] = record.holder
        self.writes.on_lease_written(commit, record, begins_epoch=is_new)
        is_rewritten_for_order = not is_new and commit.before.entries.get(_LEADER_ORDER_KEY) is not commit.after.entries.get(
            _LEADER_ORDER_KEY
        )
        if previous is not None and record.epoch > previous.epoch and not is_rewritten_for_order:
            self.takeovers += 1
            self._cluster.log_event(record.holder, "lease.taken", f"epoch {record.epoch}: {record.cause}")
            if previous.holder != record.holder and previous.state is LeaseState.HELD and not (override and override.is_recovery):
                self._check_quorum(commit, previous, record)

    def _highest_saved_epoch(self) -> int:
        """Return the highest epoch that any voter has saved on its disk.

        Once the lease key is gone, the group can be expected to continue only above this epoch, not above one that no node has saved.
        """
        disks = [host.disk for host in self._cluster.voters]
        return max(max(disk.high_water.epoch, 0 if disk.state is None else disk.state.highest.epoch) for disk in disks)

    def _forget_erased_timelines(self, new_record: LeaseRecord) -> None:
        """Allow the reuse of timelines that no node's data or state directory shows, because nothing else does once the key is gone."""
        states = [host.disk.state for host in self._cluster.voters if host.disk.state is not None]
        earlier = (replace(s, kept_records=tuple(r for r in s.kept_records if r.epoch != new_record.epoch)) for s in states)
        highest = max([*(state.last_timeline for state in earlier), *(host.database.timeline for host in self._cluster.members)])
        self._timelines = {timeline: owner for timeline, owner in self._timelines.items() if timeline <= highest}

    def _check_quorum(self, commit: Commit, previous: LeaseRecord, record: LeaseRecord) -> None:
        """Check that a quorum of live voters supported the takeover.

        The votes count as of the commit, because the transaction checks them. Liveness counts as of when the transaction was sent, because
        it can commit much later.
        """
        down_votes = 0
        for voter in previous.voters:
            entry = commit.before.entries.get(f"{GROUP}/votes/{voter}")
            vote = None if entry is None else decode(VoteValue, entry.value)
            has_recent_heartbeat = commit.sent_s - self._last_heartbeat_s.get(voter, -MAX_HEARTBEAT_AGE_S) < MAX_HEARTBEAT_AGE_S
            is_alive = has_recent_heartbeat or voter == record.holder  # the new leader is alive, because it has just sent this transaction
            down_votes += is_alive and vote is not None and vote.down and vote.epoch == previous.epoch
        if down_votes < previous.votes_needed:
            self._cluster.fail(
                "quorate-action",
                (
                    f"{record.holder} took epoch {record.epoch} over with {down_votes} votes of running nodes; "
                    f"{previous.votes_needed} were needed"
                ),
            )

    # ------------------------------------------------------------------ the VIP

    def on_vip_assigned(self, host: Host) -> None:
        for other in self._cluster.hosts.values():
            if other is not host and other.vip.is_assigned and self._cluster.network.are_linked(host.name, other.name) and other.is_running:
                self._cluster.fail("single-vip", f"{host.name} assigned the VIP while {other.name}, which it reaches, answers for it")

    def check_vip_expiry(self) -> None:
        """Check that no VIP outlives its lease by more than the rounding.

        A paused lease does not expire, even if a restarted watchdog does not know about the pause.
        """
        for host in self._cluster.members:
            state = host.watchdog.state
            has_no_expiry = state is None or state.paused or self._paused_holder == host.name
            if not host.vip.is_assigned or not host.is_running or has_no_expiry:
                host.vip_overdue_since_s = None
                continue
            deadline = host.watchdog.last_deadline  # the lease lasts until then, even if the service has been fenced since
            has_expired = deadline is None or has_passed(deadline, host.now())
            if not has_expired:
                host.vip_overdue_since_s = None
            elif host.vip_overdue_since_s is None:
                host.vip_overdue_since_s = self._cluster.now_s
            elif self._cluster.now_s - host.vip_overdue_since_s > VIP_SLACK_S:
                self._cluster.fail("single-vip", f"{host.name} answers for the VIP {VIP_SLACK_S} s after its lease ended")


def _epoch_of(requester: AgentProcess) -> int:
    return requester.runtime_state.held_lease.epoch if requester.runtime_state.held_lease is not None else 0


def _cannot_confirm_a_pause(host: Host) -> bool:
    """Return whether the agent has heard from neither its watchdog nor the coordinator since it started (docs/safety.md)."""
    if host.agent is None or not host.was_watchdog_frozen_at_agent_start:
        return False
    runtime_state = host.agent.runtime_state
    return runtime_state.observed_times.last_read_at is None and not runtime_state.fences.paused

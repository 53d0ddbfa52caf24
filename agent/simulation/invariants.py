"""The safety invariants. The world reports every event that could violate one, and the first violation ends the run."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING

from agent.coordination.coordinator import Snapshot
from agent.coordination.intents import StoredIntent
from agent.coordination.values import VoteValue, decode, decode_lease
from agent.decision.command import IntentOutcome
from agent.decision.group import Durability
from agent.decision.lease import LeaseRecord, LeaseState, lease_key, member_key, order_key
from agent.decision.view import IntentKind, ServiceState
from agent.simulation.losses import Losses
from agent.simulation.plan import GROUP
from agent.toolkit.instant import has_passed

if TYPE_CHECKING:
    from agent.simulation.consul import Commit
    from agent.simulation.host import Host
    from agent.simulation.life import AgentProcess
    from agent.simulation.postgres import Database
    from agent.simulation.world import World

SENTENCES: Mapping[str, str] = {
    "single-writer": "two hosts never accept client writes at the same time",
    "no-acknowledged-loss": "a promoted member has every acknowledged write in sync, and all but max_lag and the latest in async; "
    "strict mode acknowledges no commit without a standby; "
    "a primary that restarts empty never wipes the other members",
    "no-silent-loss": "an override gives up only the writes that its plan showed, and a member that has them keeps them until reinit",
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
NAMES = tuple(SENTENCES)
_ORDER = order_key(GROUP, "leader")
VIP_SLACK_S = 1.3
"""How long a VIP may outlive its lease: the lifetime is rounded up to whole seconds, and the kernel removes it a little late."""


UNSEEN_WRITES = 80
"""In `async` mode, the most writes that a leader can accept without reporting them: about one ttl, at ten writes a second."""
VOTER_KEPT_S = 25.0
"""A voter whose heartbeat is older must not count towards a quorum. It allows for three renewal periods and the slowest takeover."""


class Broken(AssertionError):
    """An invariant was violated."""

    def __init__(self, name: str, sentence: str, at_s: float) -> None:
        super().__init__(f"{name}: {sentence}")
        self.name = name
        self.sentence = sentence
        self.at_s = at_s


class Invariants:
    """The invariant checker of one world."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._safe: set[int] = set()
        """Every write that was acknowledged to a client."""
        self._height: tuple[int, float] = (0, 0)
        self._timelines: dict[int, tuple[str, int]] = {}
        """The host and the epoch that created each timeline."""
        self._holders: dict[int, str] = {}
        self._beats: dict[str, float] = {}
        """When each voter's heartbeat last advanced."""
        self._paused_holder = ""
        """The holder of the last lease that was written, if it is paused. A restored backup may show a different lease."""
        self._pending_pause = ""
        """The key of the newest pause request, unless a resume was requested after it."""
        self._disarmed: tuple[Host, int] | None = None
        """The leader and its boot number, while a pause is in force."""
        self.found: Broken | None = None
        """The first violation of the run."""
        self.losses = Losses(world)
        self.has_overrides = False
        self.tolerates_split_brain = False
        self.tolerates_any_loss = False
        """Whether any loss is accepted, because two sites were recovered at once and either history may win."""
        self.wrongly_assumed_down: Host | None = None
        """A primary that an operator wrongly assumed down. The writes that it acknowledges may be lost."""
        self.promotions = 0
        self.takeovers = 0

    def broken(self, name: str, sentence: str) -> None:
        """Record a violation and raise it.

        It is recorded because, inside an agent's command, the executor would treat the exception as a failure of that command.
        """
        self.found = self.found or Broken(name, sentence, self._world.now_s)
        raise self.found

    def check(self) -> None:
        """Raise the recorded violation, if any. It takes precedence over any other exception from the same event."""
        if self.found is not None:
            raise self.found

    # ------------------------------------------------------------------ writers

    def look(self) -> None:
        """Check that at most one host serves clients, and that a paused primary's port is open.

        Call this whenever a host may have begun to serve clients.
        """
        serving = [host.name for host in self._world.members if host.serves_clients]
        if len(serving) > 1 and not self.tolerates_split_brain:
            self.broken("single-writer", f"{' and '.join(serving)} accept writes at the same time")
        paused = self._paused_leader()
        if paused is not None and paused.database.serves and not paused.lets_clients_in:
            self.broken("pause-disarms", f"the port of {paused.name} was closed during a pause")

    def promoted(self, host: Host, asker: AgentProcess) -> None:
        """Check the invariants for a server that has just become writable."""
        self.promotions += 1
        self.look()
        if self._world.parts.has_data and not self.tolerates_any_loss:
            self._is_on_its_own_timeline(host, _epoch_of(asker))
        if not self.tolerates_split_brain:
            self._nobody_else_believes(host)
        self.losses.given_up.difference_update(host.database.log)
        self._has_everything(host)
        self._is_elected(host, asker)

    def _is_on_its_own_timeline(self, host: Host, epoch: int) -> None:
        """Check that the promotion uses a new timeline.

        If a restart can undo a promotion, as with Redis, the same host may repeat it within the same epoch.
        """
        database = host.database
        taken = self._timelines.get(database.timeline)
        if taken is not None and not (database.forgets and taken == (host.name, epoch)):
            self.broken("epoch-monotonic", f"{host.name} took timeline {database.timeline}, which was taken before")
        self._timelines[database.timeline] = (host.name, epoch)

    def _nobody_else_believes(self, host: Host) -> None:
        if not host.lets_clients_in:
            return  # the promotion finished while the agent and the watchdog were frozen, and the kernel fence has closed the port
        for other in self._world.members:
            life = other.life
            if other is host or life is None or not other.is_running or life.is_frozen:
                continue
            tenure = life.knowledge.tenure
            if tenure is None or tenure.vacating or tenure.record.state is not LeaseState.HELD:
                continue
            if any(debt.node == host.name for debt in tenure.record.debts):
                continue  # this new leader knows that `host` may still accept writes after the forced takeover, and is waiting
            deadline = life.tools.owned_deadline
            if deadline is not None and not has_passed(deadline, other.now()):
                self.broken(
                    "fence-before-promote", f"{host.name} was promoted while {other.name} holds epoch {tenure.epoch} by its own clocks"
                )

    def _has_everything(self, host: Host) -> None:
        spec = self._world.plan.spec
        missing = self._safe.difference(host.database.log)
        if spec.durability is not Durability.SYNC:
            self._safe -= missing
            if host.database.forgets:
                return  # writes that were only in memory are lost in a crash, so no candidate can be required to have them
        allowed_loss = 0 if spec.durability is Durability.SYNC else spec.max_lag_bytes + UNSEEN_WRITES
        if len(missing) > allowed_loss:
            self.broken("no-acknowledged-loss", f"{host.name} was promoted without {len(missing)} acknowledged writes")

    def _is_elected(self, host: Host, asker: AgentProcess) -> None:
        record = self.record_in(self._world.consul.store.snapshot())
        epoch = _epoch_of(asker)
        if record is not None and record.epoch == epoch and record.holder != host.name:
            self.broken("quorate-action", f"{host.name} was promoted in epoch {epoch}, which is {record.holder}'s")

    def acknowledged(self, database: Database, writes: list[int]) -> None:
        """Record that these writes were acknowledged to clients, and check that strict mode had a standby for them."""
        if database.state is ServiceState.PRIMARY and not self.tolerates_any_loss:
            if database.host is self.wrongly_assumed_down:
                self.losses.given_up.update(writes)
            else:
                self._safe.update(writes)
            is_adopted = not self.promotions and database.effective_lsn is None  # it still has its settings from before the agents
            if database.host.spec.is_strict and not database.sync_names and not is_adopted:
                self.broken("no-acknowledged-loss", f"{database.host.name} acknowledged a commit without a standby in strict mode")

    def replaced(self, host: Host, source: Host, *, is_by_nothing: bool) -> None:
        """Check a member that discards its data for a full copy of `source`.

        `source_restarted_empty` means that the source's data began on an empty server, later than the member's own.
        """
        self.losses.overwritten(host, source.database)
        if is_by_nothing and host.name not in self.losses.may_discard:
            self.broken("no-acknowledged-loss", f"{host.name} threw its data away for that of {source.name}, which came back empty")

    def has_complete_candidate(self) -> bool:
        """Return whether a member that the lease makes eligible still has the recorded position, and every acknowledged write."""
        record = self.record_in(self._world.consul.store.snapshot())
        if record is None or record.sync_set is None or record.acknowledged is None:
            return True
        eligible = [self._world.hosts[name].database for name in (record.holder, *record.sync_set, *record.had_all)]
        usable = (database for database in eligible if database.initialised)  # an interrupted rewind leaves nothing that can be started
        return any(database.lsn >= record.acknowledged.lsn and self._safe <= set(database.log) for database in usable)

    def final_check(self, host: Host) -> None:
        """Check that the final primary lacks no acknowledged write."""
        self._has_everything(host)

    # ------------------------------------------------------------------ pauses

    def requested(self, kind: IntentKind, key: str) -> None:
        """Record that an operator submitted a request under this key."""
        if kind is IntentKind.PAUSE:
            self._pending_pause = key
        elif kind is IntentKind.RESUME:
            self.ends_pause()

    def ends_pause(self) -> None:
        self._pending_pause = ""
        self._disarmed = None

    def fenced(self, host: Host, cause: str) -> None:
        """Check that the agent or the watchdog, which is about to kill the service, does not do so during a pause."""
        if host is self._paused_leader() and host.database.is_running:
            self.broken("pause-disarms", f"{host.name} was {cause} during a pause")

    def _paused_leader(self) -> Host | None:
        """Return the leader of a pause that is in force. A reboot ends the guarantee: the watchdog remembers a pause for one boot only."""
        if self._disarmed is None:
            return None
        leader, boot = self._disarmed
        return leader if leader.boot == boot else None

    def _track_pause(self, commit: Commit) -> None:
        """Track whether a pause is in force.

        It begins when the request is reported as done. Restoring Consul or deleting the lease manually ends it.
        """
        record = self.record_in(commit.after)
        entry = commit.after.entries.get(self._pending_pause)
        if record is None or commit.by == "restore":
            self._pending_pause = ""
            self._disarmed = None
            return
        request = None if entry is None else decode(StoredIntent, entry.value)
        if request is not None and request.outcome is IntentOutcome.DONE:
            leader = self._world.hosts[record.holder]
            is_same_boot = record.incarnation.startswith(f"{leader.name}.{leader.boot}-")
            self._pending_pause = ""
            self._disarmed = (leader, leader.boot) if is_same_boot else None

    # ------------------------------------------------------------------ the lease

    @staticmethod
    def record_in(snapshot: Snapshot) -> LeaseRecord | None:
        """Return the lease in the snapshot, or None if it is missing or unreadable."""
        entry = snapshot.entries.get(lease_key(GROUP))
        return None if entry is None else decode_lease(entry.value)

    def committed(self, commit: Commit) -> None:
        """Check the invariants after a commit in the coordinator."""
        before = commit.before
        after = commit.after
        by = commit.by
        self._track_pause(commit)
        for voter in self._world.voters:
            beat = member_key(GROUP, voter.name)
            if after.entries.get(beat) is not before.entries.get(beat):
                self._beats[voter.name] = self._world.now_s
        key = lease_key(GROUP)
        old = before.entries.get(key)
        new = after.entries.get(key)
        if new is None or (old is not None and old.value is new.value) or by:
            if by == "restore":
                self._height = (0, 0)
            return
        record = self.record_in(after)
        previous = self.record_in(before)
        if record is None:
            return
        self._paused_holder = record.holder if record.paused else ""
        height = (record.epoch, record.sequence)
        if previous is None:
            self._height = min(self._height, (self._remembered_epoch(), math.inf))
        is_made_anew = previous is None and height == self._height  # the key was deleted and recreated, with a different nonce
        if height <= self._height and not is_made_anew:
            wrote = f"epoch {record.epoch}, sequence {record.sequence}"
            self.broken("epoch-monotonic", f"{record.holder} wrote {wrote} after {self._height}")
        self._height = height
        self._new_epoch(commit, previous, record)

    def _new_epoch(self, commit: Commit, previous: LeaseRecord | None, record: LeaseRecord) -> None:
        override = next((each for each in record.overrides if each.epoch == record.epoch), None)
        if override is not None:
            self.has_overrides = True
            self._timelines = {number: by for number, by in self._timelines.items() if by[0] not in override.assumed_down}
            self._safe -= self.losses.overridden(commit, override, self._safe)
        is_new = self._holders.get(record.epoch) != record.holder
        self._holders[record.epoch] = record.holder
        is_written_again = not is_new and commit.before.entries.get(_ORDER) is not commit.after.entries.get(_ORDER)
        if previous is not None and record.epoch > previous.epoch and not is_written_again:
            self.takeovers += 1
            self._world.say(record.holder, "lease.taken", f"epoch {record.epoch}: {record.cause}")
            if previous.holder != record.holder and previous.state is LeaseState.HELD and not (override and override.is_recovery):
                self._has_votes(commit, previous, record)

    def _remembered_epoch(self) -> int:
        """Return the highest epoch on any node's disk.

        Once the key is gone, the group cannot stay above an epoch that no node has saved.
        """
        disks = [host.disk for host in self._world.voters]
        return max(max(disk.height.epoch, 0 if disk.state is None else disk.state.highest.epoch) for disk in disks)

    def _has_votes(self, commit: Commit, previous: LeaseRecord, record: LeaseRecord) -> None:
        """Check that a quorum of live voters supported the takeover.

        The votes count as of the commit, because the transaction checks them. Liveness counts as of when the transaction was sent, because
        it can commit much later.
        """
        down = 0
        for voter in previous.voters:
            entry = commit.before.entries.get(f"{GROUP}/votes/{voter}")
            vote = None if entry is None else decode(VoteValue, entry.value)
            is_heard = commit.sent_s - self._beats.get(voter, -VOTER_KEPT_S) < VOTER_KEPT_S
            lives = is_heard or voter == record.holder  # the new leader is alive, because it has just sent this transaction
            down += lives and vote is not None and vote.down and vote.epoch == previous.epoch
        if down < previous.votes_needed:
            self.broken(
                "quorate-action",
                f"{record.holder} took epoch {record.epoch} over with {down} votes of the living; {previous.votes_needed} were needed",
            )

    # ------------------------------------------------------------------ the VIP

    def address_raised(self, host: Host) -> None:
        for other in self._world.hosts.values():
            if other is not host and other.address.stands and self._world.network.are_linked(host.name, other.name) and other.is_running:
                self.broken("single-vip", f"{host.name} raised the address while {other.name}, which it reaches, answers for it")

    def look_at_addresses(self) -> None:
        """Check that no VIP outlives its lease by more than the rounding.

        A paused lease does not expire, even if a restarted watchdog does not know about the pause.
        """
        for host in self._world.members:
            state = host.watchdog.state
            is_endless = state is None or state.suspended or self._paused_holder == host.name
            if not host.address.stands or not host.is_running or is_endless:
                host.address_over_s = None
                continue
            acknowledged = host.watchdog.acknowledged  # the lease lasts until then, even if the service has been fenced since
            over = acknowledged is None or has_passed(acknowledged, host.now())
            if not over:
                host.address_over_s = None
            elif host.address_over_s is None:
                host.address_over_s = self._world.now_s
            elif self._world.now_s - host.address_over_s > VIP_SLACK_S:
                self.broken("single-vip", f"{host.name} answers for the address {VIP_SLACK_S} s after its lease ended")


def _epoch_of(asker: AgentProcess) -> int:
    return asker.knowledge.tenure.epoch if asker.knowledge.tenure is not None else 0

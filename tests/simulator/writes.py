"""The invariant `no-acknowledged-loss`: which writes clients rely on, and which of them a promoted member may lack."""

from agent.coordination.heartbeat import decode_heartbeat
from agent.decision.election.quorum import FRESH_PERIODS
from agent.decision.lease import LeaseRecord
from agent.decision.lease_record import MIN_CLOCK_RATE
from agent.decision.view import ServiceState
from agent.toolkit.instant import has_passed
from tests.simulator.cluster import Cluster
from tests.simulator.consul import Commit
from tests.simulator.host import Host
from tests.simulator.plan import STEP_S
from tests.simulator.postgres import Database

NO_ACKNOWLEDGED_LOSS = "no-acknowledged-loss"
MAX_LOSS_TTLS = 3
"""In `async`, a lost write is at most this many times the ttl older than the last report of a primary (docs/safety.md)."""


class Writes:
    """The writes of one run that must survive."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.acknowledged: set[int] = set()
        """Every write that was acknowledged to a client or, in `sync`, that a client has read on a primary."""
        self.given_up: set[int] = set()
        """The acknowledged writes that the group has lost, and that a member must keep until `reinit`."""
        self.tolerates_any_loss = False
        """Whether any loss is accepted, because two sites were recovered at once and either history may win."""
        self.wrongly_assumed_down: Host | None = None
        """A primary that an operator wrongly assumed down. The writes that it acknowledges may be lost."""
        self._longest_lease_s = 0.0
        self._longest_ttl_s = 0.0
        self._served_s = 0.0
        """For how long clients have been served. An outage makes no write older."""
        self._acknowledged_at_s: dict[int, float] = {}
        """The value of `_served_s` when each write was acknowledged."""
        self._last_primary: Host | None = None
        self._reporting_s: dict[str, tuple[float, float]] = {}
        """For each member whose heartbeats show a healthy standby without a gap, the times of the first and the last of them."""
        self._known_standbys: dict[Host, int] = {}
        """The standbys that the last election could see, each with the generation of its processes."""
        self._promoted_in = (0, 0, 0)
        """The generation of the last primary's processes, its host's boot number, and its timeline."""
        self._complete_standbys: dict[Host, int] | None = None
        """The sync set of the last Redis primary, with the generations that it recorded. None unless its replies were held."""

    @property
    def max_unreported(self) -> int:
        """The most writes that a leader can accept after the poll whose position it last reported."""
        return round((self._longest_lease_s + self._cluster.plan.spec.renew_s) / STEP_S)

    @property
    def max_loss_s(self) -> float:
        """The greatest age of a write that an automatic promotion may lose in `async`."""
        return (MAX_LOSS_TTLS * self._longest_ttl_s + self._longest_lease_s + self._cluster.plan.spec.renew_s) / MIN_CLOCK_RATE

    def on_step(self) -> None:
        if any(host.serves_clients and not self._has_escaped_its_fences(host) for host in self._cluster.members):
            self._served_s += STEP_S

    def _has_escaped_its_fences(self, host: Host) -> bool:
        """Return whether a primary has outlived both its deadline and a takeover. No election can limit what it accepts then."""
        deadline = host.watchdog.last_deadline
        record = self._cluster.lease() if deadline is not None and has_passed(deadline, host.now()) else None
        return record is not None and record.holder != host.name

    def on_read(self, database: Database, writes: list[int]) -> None:
        """Record that clients have read these writes on a primary."""
        if self._cluster.plan.protects_commits:
            self._rely_on(database, writes)

    def on_acknowledged(self, database: Database, writes: list[int]) -> None:
        """Record that these writes were acknowledged to clients, and check that strict mode had a standby for them."""
        self._rely_on(database, writes)
        if database.state is not ServiceState.PRIMARY or self.tolerates_any_loss:
            return
        is_adopted = self._last_primary is None and database.effective_lsn is None  # it still has its settings from before the agents
        if database.host.spec.is_strict and not database.sync_names and not is_adopted:
            self._cluster.fail(NO_ACKNOWLEDGED_LOSS, f"{database.host.name} acknowledged a commit without a standby in strict mode")

    def _rely_on(self, database: Database, writes: list[int]) -> None:
        if database.state is ServiceState.PRIMARY and not self.tolerates_any_loss:
            (self.given_up if database.host is self.wrongly_assumed_down else self.acknowledged).update(w for w in writes if w >= 0)
            for write in writes:
                self._acknowledged_at_s.setdefault(write, self._served_s)

    def on_restore(self, host: Host) -> None:
        """Give up the writes that only a paused leader had, in `async`, and that no renewal had recorded (see docs/safety.md).

        A paused lease does not expire, so nothing limits how many of them an isolated primary accepts.
        """
        record = self._cluster.lease()
        if (
            record is None
            or not record.paused
            or record.holder != host.name
            or self._cluster.plan.protects_commits
            or record.wrote_to is None
        ):
            return
        copies = (member.database.log for member in self._cluster.members if member is not host)
        self.acknowledged -= set(host.database.log[record.wrote_to.lsn :]).difference(*copies)

    def on_heartbeat(self, host: Host, value: bytes) -> None:
        heartbeat = decode_heartbeat(host.name, value)
        member = None if heartbeat is None else heartbeat.member
        now_s = self._cluster.now_s
        first_s, last_s = self._reporting_s.pop(host.name, (now_s, now_s))
        if member is not None and member.state is ServiceState.STANDBY and not member.problem and member.diverged is None:
            self._reporting_s[host.name] = (first_s if self._is_recent(last_s, now_s) else now_s, now_s)

    def _is_recent(self, heartbeat_s: float, now_s: float) -> bool:
        """Return whether every node still regards a heartbeat as fresh. One renewal period is allowed for reading it."""
        return now_s - heartbeat_s < (FRESH_PERIODS - 1) * self._cluster.plan.spec.renew_s

    def on_lease_written(self, commit: Commit, record: LeaseRecord, *, begins_epoch: bool) -> None:
        self._longest_lease_s = max(self._longest_lease_s, record.terms.ttl_s + record.terms.fence_budget_s)
        self._longest_ttl_s = max(self._longest_ttl_s, record.terms.ttl_s)
        if self._last_primary is not None and record.holder == self._last_primary.name:
            self._note_complete_standbys(record)
        if begins_epoch:
            hosts = self._cluster.hosts
            self._known_standbys = {
                hosts[name]: hosts[name].database.generation
                for name, (first_s, last_s) in self._reporting_s.items()
                if name in record.voters and commit.sent_s - first_s >= record.terms.ttl_s and self._is_recent(last_s, commit.sent_s)
            }

    def _note_complete_standbys(self, record: LeaseRecord | None) -> None:
        if record is None or not record.holds_replies:
            self._complete_standbys = None
            return
        servers = (server for server in record.complete_servers or () if server.node in (record.sync_set or ()))
        self._complete_standbys = {self._cluster.hosts[server.node]: int(server.run_id) for server in servers}

    def _check_held_writes(self, host: Host, missing: set[int]) -> None:
        """Check that a Redis whose replies were held loses nothing while a server that had to have every write still has them."""
        last = self._last_primary
        if not missing or last is None or self._complete_standbys is None:
            return
        generation, boot_number, timeline = self._promoted_in
        keepers = [standby for standby, recorded in self._complete_standbys.items() if standby.database.generation == recorded]
        has_file = self._cluster.plan.appends and last.is_up and last.boot_number == boot_number and not last.database.is_blank
        is_file_current = has_file and last.database.known_position.timeline == timeline
        keepers += [last] if last.database.generation == generation or is_file_current else []
        if keepers:
            self._cluster.fail(NO_ACKNOWLEDGED_LOSS, f"{host.name} was promoted without {len(missing)} writes that {keepers[0].name} had")

    def check_new_primary(self, host: Host) -> None:
        """Check that the primary has every write in `sync`, and that its loss in `async` is limited in size and in time."""
        spec = self._cluster.plan.spec
        missing = self.acknowledged.difference(host.database.log)
        allowed_count = 0
        if not self._cluster.plan.protects_commits:
            self.acknowledged -= missing
            self.given_up |= missing if self._cluster.plan.holds_lost_writes else set()
            allowed_count = spec.max_lag_bytes + self.max_unreported
        recoverable = missing
        if host.database.may_lose_data_on_restart:
            self._check_held_writes(host, missing)
            self._check_confirmed_writes(host, missing)
            self._note_complete_standbys(self._cluster.lease())
            surviving = self._surviving_writes()
            recoverable = missing & (surviving | self._writes_of_last_primary())
            missing = missing & surviving
        self._last_primary = host
        self._promoted_in = host.database.generation, host.boot_number, host.database.timeline
        if len(missing) > allowed_count:
            self._cluster.fail(NO_ACKNOWLEDGED_LOSS, f"{host.name} was promoted without {len(missing)} acknowledged writes")
        age_s = self._served_s - min((self._acknowledged_at_s[write] for write in recoverable), default=self._served_s)
        if age_s > self.max_loss_s:
            self._cluster.fail(NO_ACKNOWLEDGED_LOSS, f"{host.name} was promoted without a write that was {age_s:.1f} s old")

    def _writes_of_last_primary(self) -> set[int]:
        """Return what the last Redis primary still has, in its files or in the memory of a stalled host."""
        return set() if self._last_primary is None or self._last_primary.database.is_blank else set(self._last_primary.database.log)

    def _check_confirmed_writes(self, host: Host, missing: set[int]) -> None:
        """Check that, with `sync` for Redis, no replica has a write in memory that the new primary lacks. It may have confirmed that."""
        applies = self._cluster.plan.spec.keeps_confirmed_writes and self._complete_standbys is None
        for replica in self._cluster.members if applies else ():
            if replica is not self._last_primary and (lost := missing.intersection(replica.database.streamed_writes)):
                self._cluster.fail(
                    NO_ACKNOWLEDGED_LOSS, f"{host.name} was promoted without {len(lost)} writes that {replica.name} confirmed"
                )

    def _surviving_writes(self) -> set[int]:
        """Return the writes that a Redis election must respect: those on the replicas that it saw, and in the last primary's file."""
        copies = [host.database for host, generation in self._known_standbys.items() if host.database.generation == generation]
        if self._last_primary is not None and self._cluster.plan.appends and not self._last_primary.database.is_blank:
            copies.append(self._last_primary.database)
        return {write for database in copies for write in database.log}

    def can_be_elected(self, database: Database, record: LeaseRecord) -> bool:
        """Return whether the member still has the data that the lease record requires of a candidate."""
        if not database.initialised:  # an interrupted rewind leaves nothing that can be started
            return False
        if database.has_diverged_from(record.promotions):
            return False
        required_lsn = 0 if record.acknowledged is None else record.acknowledged.lsn
        plan = self._cluster.plan
        is_within_limits = database.lsn >= max(required_lsn - plan.spec.max_lag_bytes, record.required.lsn if record.required else 0)
        if record.sync_set is None:
            return is_within_limits
        is_listed = database.host.name in (record.holder, *record.sync_set, *record.had_all)
        is_complete = is_within_limits if plan.commits_locally else self.acknowledged <= set(database.log)
        return is_listed and database.lsn >= required_lsn and is_complete

"""The status document, from which the API, the web UI and the command line all take their data.

It consists of frozen dataclasses of plain values, so that it converts to and from JSON. `build_group_status` builds a group's part from the
core's view and decision, without I/O or reading a clock. None means unknown, never zero.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cache

from pydantic import TypeAdapter, ValidationError

from agent.decision.findings import SENTINEL_LOSS, Finding
from agent.decision.group import FenceLayer
from agent.decision.operator.order import DataLoss, Divergence
from agent.decision.view import EndpointView, RebuildProgress, ServiceState, VipState
from agent.reporting.backup_status import BackupStatus
from agent.reporting.job_status import JobsStatus
from agent.reporting.traffic_status import TrafficStatus
from agent.toolkit.errors import QuorateError
from agent.toolkit.units import format_elapsed
from agent.toolkit.values import frequent_value
from checks.measuring import Description, Sample


class StatusUnreadable(QuorateError):
    """The text is not a status document that this version can read."""


class Role(StrEnum):
    """A node's current role in a group."""

    LEADER = "leader"
    STANDBY = "standby"
    WITNESS = "witness"


MAX_SILENCE_S = 30 * 86400.0


class Level(StrEnum):
    """The severity of a verdict."""

    GOOD = "good"
    """OK: the group accepts writes, and a failover is possible."""
    FAIR = "fair"
    """Warning: the group accepts writes, but something needs attention during working hours."""
    BAD = "bad"
    """Critical: the group does not accept writes."""
    UNKNOWN = "unknown"


EXIT_CODES: Mapping[Level, int] = frozendict({Level.GOOD: 0, Level.FAIR: 1, Level.BAD: 2, Level.UNKNOWN: 3})
"""The exit codes of `quorate status --check`, which follow the convention of monitoring plugins."""


def urgency(level: Level) -> int:
    """Return the sort key that puts the most urgent level first. A known outage comes before an unknown state."""
    return (Level.BAD, Level.UNKNOWN, Level.FAIR, Level.GOOD).index(level)


def worst_of(levels: Iterable[Level]) -> Level:
    """Return the most urgent of the levels."""
    return min(levels, key=urgency, default=Level.GOOD)


@dataclass(frozen=True, slots=True)
class Step:
    """The recommended action. `words` describes it. `command` can be run as it is, and is empty if there is none."""

    words: str = ""
    command: str = ""
    note: str = ""
    """For `failover`, `recover` and `reinit`: what the command would lose, or how long it is still refused."""
    loss: DataLoss | None = None


@dataclass(frozen=True, slots=True)
class Verdict:
    """The headline (`sentence`) for a group or a check, its cause (`why`) and the recommended action (`step`).

    A step with empty `words` means that no action is needed.
    """

    level: Level
    sentence: str
    why: str = ""
    step: Step = Step()
    alternative: Step = Step()
    """The override to use if `step` does not help."""
    why_lines: tuple[str, ...] = ()
    """The parts of `why`, if it quotes a member's last error."""

    @property
    def line(self) -> str:
        """Return the headline and the cause as one line."""
        return f"{self.sentence}; {self.why}" if self.why else self.sentence


@dataclass(frozen=True, slots=True)
class CloudspaceStatus:
    """One node's check result for a Kubernetes cluster."""

    available_nodes: int | None = None
    """The number of nodes that can run workloads."""
    nodes_below_min: int | None = None
    """The number of ready nodes by which the node pools fall short of their min_nodes, in total."""
    access_ends_wall_s: float | None = None
    """When the credentials for the cluster expire. None if that is unknown, or they renew themselves."""


@dataclass(frozen=True, slots=True)
class NeedStatus:
    """One requirement of a gate. If it `blocks` the gate, `todo` is the recommended action."""

    name: str
    state: str
    """`well`, `not well` or `unknown`."""
    blocks: bool
    since_wall_s: float
    sentence: str = ""
    """The messages of the nodes that do not report it as healthy."""
    todo: str = ""
    suggests_rerun: bool = False
    """Whether `todo` only explains how to run the check again."""
    is_degraded: bool = False
    """Whether it is `not well` although no node reports it as unhealthy."""


@dataclass(frozen=True, slots=True)
class GateStatus:
    """One gate as this node sees it. `opens_in_s`: the remaining hold time, if all requirements are healthy."""

    name: str
    state: str
    """`open`, `closed` or `unknown`."""
    since_wall_s: float
    sentence: str
    opens_in_s: float | None = None
    needs: tuple[NeedStatus, ...] = ()

    @property
    def is_open(self) -> bool:
        return self.state == "open"


@dataclass(frozen=True, slots=True)
class CloudspacePlace:
    """The name, region and node pool of a Kubernetes cluster; None until its check has determined them."""

    cloudspace_name: str | None = None
    region: str | None = None
    nodepool_name: str | None = None


@dataclass(frozen=True, slots=True)
class HaStatus:
    """The pair of Kubernetes clusters in the `ha` section."""

    enabled: bool
    primary: CloudspacePlace
    secondary: CloudspacePlace | None
    gate_passed: bool
    effective_nodes_per_cloudspace: int | None = None
    """The number of available nodes in the smaller of the two clusters."""
    differences: tuple[str, ...] = ()
    """The settings that should be equal in the two clusters, but differ."""
    available_nodes: tuple[int | None, ...] = ()
    """The available nodes of the primary cluster, then of the secondary."""

    @property
    def summary(self) -> dict[str, object]:
        """Return the fields that `quorate ha-status` prints."""
        return {"enabled": self.enabled, "primary": self.primary, "secondary": self.secondary, "gate_passed": self.gate_passed}


@dataclass(frozen=True, slots=True)
class OtherCheck:
    """A check that is not healthy on another node."""

    name: str
    status: str
    for_s: float
    sentence: str
    severity: str = ""
    causes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class OtherNode:
    """Another node's checks.

    `heard_s`: the age of its report; None if there was none since this agent started. `healthy_checks` is the number of its healthy checks.
    """

    name: str
    heard_s: float | None = None
    version: str = ""
    healthy_checks: int = 0
    checks: tuple[OtherCheck, ...] = ()
    page: str = ""
    """The URL of its web UI, which has the logs of its checks. Empty in a container without `web_url`."""
    configured_checks: int = 0
    """The number of checks that it should run, according to this node's configuration."""
    silent_s: float | None = None
    """How long it has not reported. It is set only once that is too long, and its results no longer count."""


@dataclass(frozen=True, slots=True)
class CoordinationStatus:
    """The coordinator as this node sees it. `answered_age_s` is the time since its last complete response, or None if there was none."""

    description: str
    up: bool
    answered_age_s: float | None


@frequent_value
class CheckStatus:
    """One check, after its `rise` and `fall` thresholds are applied. `level` and `status` are values of the enums in checks.base."""

    name: str
    kind: str
    level: str
    status: str
    sentence: str
    since_wall_s: float | None
    latency_s: float | None
    last_run_wall_s: float | None
    every_s: float | None = None
    """The interval between runs."""
    cloudspace: CloudspaceStatus | None = None
    """None unless the check monitors a Kubernetes cluster and has a result."""
    part: str = ""
    """The component of /health that the check belongs to."""
    severity: str = ""
    """The configured severity."""
    causes: tuple[str, ...] = ()
    """Why it is not healthy, as stable identifiers."""
    measurements: tuple[Sample, ...] = ()
    """The measurements of the last run. `StatusDocument.measurements` describes them."""
    labels: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SilenceStatus:
    """A check that causes no notification, alert or remediation on any node until `until_wall_s`."""

    check: str
    until_wall_s: float
    window: str = ""
    """The name of the maintenance window, or empty if an operator has silenced the check."""
    who: str = ""
    why: str = ""

    def describe(self, wall_s: float) -> str:
        """Return the remaining time and the origin, such as `silenced for another 20 min by anna: upgrade`."""
        origin = f"the maintenance window {self.window}" if self.window else self.who
        reason = f": {self.why}" if self.why else ""
        return f"silenced for another {format_elapsed(max(0.0, self.until_wall_s - wall_s))} by {origin}{reason}"


@dataclass(frozen=True, slots=True)
class VipStatus:
    """One VIP on one node. `rival`: another host that answers for it. `sentence`: the last error."""

    name: str
    state: VipState
    present: bool | None
    rival: str
    sentence: str


@frequent_value
class MemberStatus:
    """A node of the group. `problem` is one sentence on why it is not healthy, and is empty if it is."""

    name: str
    state: ServiceState
    role: Role
    position_text: str | None
    """Timeline and LSN, such as `2/0/3000148`."""
    lag_bytes: int | None
    receiving: bool
    """Whether it is streaming from `upstream`."""
    upstream: str | None
    healthy: bool
    problem: str
    heartbeat_age_s: float | None
    routes: tuple[VipStatus, ...] = ()
    """The group's VIPs, as they are on that node."""
    signposts: tuple[EndpointView, ...] = ()
    """The DNS records and proxies that point clients to the primary, as that node sees them. It polls only those that it updates."""
    strangers: tuple[str, ...] = ()
    """The replicas of its service that are not members. Commits never wait for them, and they are never promoted."""
    lag_s: float | None = None
    """A standby's replication lag: the time since the primary was at the standby's current position. None if unknown."""
    has_archive_gap: bool = False
    """This primary found a gap in the WAL archive that only a new base backup closes."""
    last_error: str = ""
    """The last error of its agent that still applies. Empty if there is none, or if its agent is unreachable."""
    replay_lag_bytes: int | None = None
    """WAL that a Postgres standby has received but not yet replayed; it is not part of `lag_bytes`. None: unknown."""
    diverged: Divergence | None = None
    """Why it is kept read-only until `quorate reinit`."""
    rebuild: RebuildProgress | None = None
    """The rewind or copy that is in progress."""
    pending_restart: tuple[str, ...] = ()
    """The Postgres settings whose new value takes effect only after a restart."""
    address: str = ""
    """The node's `address` in the configuration."""
    agent_version: str = ""
    """Empty if its agent has not reported since this one started."""
    site: str = ""
    """Empty unless the group has `sites`."""
    is_reachable: bool = True
    """Whether its agent's heartbeat is current. If not, the other fields may be outdated."""
    has_old_binary: bool = False
    """The server's program has been replaced on disk since it started."""
    summary: str = ""
    """A few words that stand for `problem` in a table, if that has a line of its own."""
    is_stopping: bool = False
    """Its server is shutting down, and serves no new client."""
    switchover_obstacle: str = ""
    """Why a switchover to this standby would delay clients or lose a logical slot."""
    is_slow_to_start: bool = False
    """Its server has been starting for longer than that usually takes after a reboot."""

    @property
    def is_kept_read_only(self) -> bool:
        return self.diverged is not None and self.rebuild is None


@dataclass(frozen=True, slots=True)
class SiteStatus:
    """One site of a group. The active site has the leader or, if each site has its own coordinator, the lease."""

    name: str
    nodes: tuple[str, ...]
    is_active: bool
    is_reachable: bool
    """Whether at least one of its agents is reachable."""
    lag_s: float | None = None
    """The age of the newest data that the site is known to have. None if it has no data, or no primary is reachable."""
    lag_bytes: int | None = None
    """The replication lag of its best member. None if it is unknown, or no member is streaming."""
    coordinator_up: bool | None = None
    """Whether this node reaches the site's own coordinator. None if all sites share one."""
    lost_s: float | None = None
    """How long the active one of two sites has been unreachable from the other one. None unless it counts as lost."""


@dataclass(frozen=True, slots=True)
class VoteStatus:
    """A vote on the primary's health. `counts` is true for a down vote in this epoch from a reachable voter that the lease lists."""

    voter: str
    down: bool
    epoch: int
    counts: bool
    evidence: str


@dataclass(frozen=True, slots=True)
class FenceStatus:
    """This node's fencing.

    `required` are the layers that must be in place before it can be the primary, and `standing` are those that are in place.
    """

    required: tuple[FenceLayer, ...]
    standing: tuple[FenceLayer, ...]
    watchdog_alive: bool
    armed_epoch: int | None
    refused: str
    kernel_problem: str = ""
    """Why the kernel fence is not in place. Empty if it is, or if it is not configured."""


@dataclass(frozen=True, slots=True)
class FailsafeStatus:
    """Failsafe mode, as leader and as voter. `absence`: why the mode is unavailable; empty if it is available."""

    absence: str = ""
    active: bool = False
    """Whether this node's lease is currently extended by failsafe acknowledgements instead of by the coordinator."""
    promises: int | None = None
    """The number of failsafe acknowledgements for this node's lease. None on other nodes, and if none was requested in this epoch."""
    needed: int | None = None
    """The number of acknowledgements that the lease needs."""
    promised_epoch: int | None = None
    """The epoch that this node has promised not to take over or vote against. None if it knows of no acknowledgement in force."""
    forgotten: bool = False
    """This node has lost its state directory, so it honours any acknowledgement that it may have given before."""


@dataclass(frozen=True, slots=True)
class SyncWaitStatus:
    """The unresponsive synchronous standbys that commits are waiting for.

    `silent_s` is the time since they last responded, and `left_s` the time until they may be removed from the sync set.
    """

    standbys: tuple[str, ...]
    silent_s: float
    left_s: float
    is_indefinite: bool = False
    """`sync_timeout` is never, and no standby can replace them. Commits wait until any one of `standbys` streams, and `left_s` is 0."""


@dataclass(frozen=True, slots=True)
class IntentStatus:
    """An operator's pending request."""

    identity: str
    kind: str
    node: str | None
    who: str
    why: str
    age_s: float


@dataclass(frozen=True, slots=True)
class OrderStatus:
    """An operator's `failover`, `recover` or `reinit`. `outcome` is None while it is open, and then done, refused or expired."""

    identity: str
    kind: str
    node: str
    command: str
    who: str
    why: str
    epoch: int
    loss: DataLoss | None = None
    outcome: str | None = None
    sentence: str = ""
    keeps_primary: bool = False
    """A recovery that only writes the running primary's lease again."""
    cancelled_by: str = ""
    """The operator who withdrew the order. Its outcome is then `refused`."""

    @property
    def is_cancelled(self) -> bool:
        return bool(self.cancelled_by)


@dataclass(frozen=True, slots=True)
class WritesStatus:
    """The group's write availability, from the services' own responses.

    `taken` is whether a member accepts writes, or None if this node cannot determine that.
    """

    taken: bool | None
    node: str | None
    """The member that accepts writes or, if none does, the one that should."""
    for_s: float
    """How long this state has lasted. In an outage, it is the time since a member was last seen to accept writes."""
    sentence: str = ""
    """Why `node` does not accept writes."""
    cause: str = ""
    """A RefusalCause if `node` is a running primary that rejects or blocks writes; else empty."""
    is_awaited: bool = False
    """The group is new, and still has time to accept its first write. That is no outage."""
    failover_s: float | None = None
    """How long a failover takes at most when nothing is wrong. None if Sentinel fails over."""
    is_promoting: bool = False
    """A new leader has yet to serve clients. The group's `blocking` then concerns the failover after this one."""
    is_stuck: bool = False
    """For `failover_s`, this node has seen an outage, could read the lease, and has seen no failover advance."""


@dataclass(frozen=True, slots=True)
class SentinelStatus:
    """One Sentinel as this node sees it. `agrees`: it is reachable and reports the same master as the majority."""

    name: str
    answers: bool
    agrees: bool
    master: str | None
    epoch: int | None
    tilted: bool
    problem: str
    age_s: float
    """The time since it was last polled."""


@dataclass(frozen=True, slots=True)
class ReasonStatus:
    """One reason that blocks or delays a failover. `blocker` is its stable name, and `members` are those whose objection it quotes."""

    blocker: str
    sentence: str
    members: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ReadinessStatus:
    """Whether the tests of a failover to `candidate` have passed. `sentence` is empty if the verdict or a finding says why not."""

    is_ready: bool = False
    candidate: str | None = None
    tested_wall_s: float | None = None
    """The time of the oldest of these results."""
    includes_client: bool = False
    """Whether the application's connection has worked on the candidate."""
    sentence: str = ""


@frequent_value
class GroupStatus:
    """One failover group as this node sees it."""

    name: str
    engine: str
    situation: str
    sentence: str
    """This node's state in the group, and the action that its agent is taking."""
    rule: str
    leader: str | None
    epoch: int | None
    lease_remaining_s: float | None
    """The remaining time of this node's lease. None on the other nodes, because only the leader knows it."""
    lease_moved_s: float | None
    """The time since this node last saw the lease change or be renewed."""
    paused: bool
    durability: str
    sync_set: tuple[str, ...] | None
    failover_possible: bool
    blocking: tuple[str, ...]
    members: tuple[MemberStatus, ...]
    votes: tuple[VoteStatus, ...]
    votes_needed: int | None
    fences: FenceStatus
    intents: tuple[IntentStatus, ...]
    failsafe: FailsafeStatus = FailsafeStatus()
    durability_note: str = ""
    """Why a Redis group has `async` instead of `sync`, or which clients `sync` does not cover."""
    blockers: tuple[str, ...] = ()
    """The stable names of all reasons that block or delay a failover."""
    sync_wait: SyncWaitStatus | None = None
    """None unless this node is the leader and commits are waiting for an unresponsive standby."""
    restart_wanted: str = ""
    """Who requested a restart of this node's service that has not begun yet. Empty if none is pending."""
    sentinels: tuple[SentinelStatus, ...] = ()
    """The Sentinels of a Sentinel group. In such a group, `lease_remaining_s` is how long client routing may keep pointing here."""
    writes: WritesStatus | None = None
    """The write availability. Like `verdict`, it is None only while the status is being built."""
    changed_wall_s: float | None = None
    """The time of the last leader change, or None if it is unknown."""
    heirs: tuple[str, ...] = ()
    """The failover candidates, in the order in which they would be promoted if the leader failed now."""
    verdict: Verdict | None = None
    """The summary with which `quorate status` and the web UI begin."""
    warnings: tuple[str, ...] = ()
    """What a failover or switchover would lose or delay, and settings that differ or need a restart. They do not affect the verdict."""
    orders: tuple[OrderStatus, ...] = ()
    """The open `failover`, `recover` and `reinit` orders."""
    left_out: tuple[str, ...] = ()
    """The nodes that a recovery assumed down. They do not count as voters until their agents are back."""
    differing_settings: tuple[str, ...] = ()
    """The names of the server settings that differ between members."""
    max_lag_bytes: int | None = None
    """None if the group has no replication, or Sentinel chooses its master."""
    sites: tuple[SiteStatus, ...] = ()
    """The active site comes first. Empty unless the group has `sites`."""
    switchover_loses_writes: bool | None = None
    """Set only for a Sentinel group; a warning gives the cause."""
    is_strict: bool = False
    """`durability` is sync and `sync_timeout` is never, so no commit completes without a standby."""
    reasons: tuple[ReasonStatus, ...] = ()
    """Everything that blocks or delays a failover."""
    findings: tuple[Finding, ...] = ()
    """Everything that is or may be wrong, the most urgent first. Advice and the reports of unreachable nodes are left out."""
    problems: tuple[str, ...] = ()
    """The lines for the critical findings that neither the verdict nor the members' rows show."""
    client_reaches_primary: bool | None = None
    """Whether the group's `client` has reached this primary through its route. None if that is not required."""
    readiness: ReadinessStatus | None = None
    """None for a Sentinel group."""
    in_container: bool = False
    """Whether the advice is worded for containers, because this node's agent runs in one."""

    @property
    def current_blocking(self) -> tuple[str, ...]:
        """`blocking`, except during a promotion, when that concerns the failover after this one."""
        return () if self.writes is not None and self.writes.is_promoting else self.blocking

    @property
    def switchover_loss(self) -> str:
        """Why a planned change of leader to the first candidate is refused because it would lose something, or an empty string."""
        heir = next(iter(self.heirs), "")
        losses = (entry for entry in self.findings if entry.name == SENTINEL_LOSS or entry.forbids_change(self.leader, heir))
        return next((entry.line if entry.name == SENTINEL_LOSS else entry.refusal for entry in losses), "")

    @property
    def lost_site(self) -> SiteStatus | None:
        return next((site for site in self.sites if site.lost_s is not None), None)


@dataclass(frozen=True, slots=True)
class WatchdogStatus:
    """This node's watchdog and its protections, each of which is `yes` or the reason why it is missing. The watchdog works without them."""

    alive: bool
    pid: int | None = None
    memory_locked: str = ""
    real_time: str = ""
    oom_protected: str = ""
    device: str = ""
    """The watchdog device that resets the machine: `yes` with its timeout, or why it is not in use. Empty if none is configured."""
    suspension: str = ""
    """Whether a primary is suspended instead of killed when its lease expires. Empty until this node has had a primary."""
    niceness: int | None = None
    """Its nice value, which matters without real-time priority, or None if unknown."""

    @property
    def protections(self) -> dict[str, str]:
        """Return the state of each protection that applies, by its name in messages."""
        states = {
            "memory locking": self.memory_locked,
            "real-time priority": self.real_time,
            "OOM protection": self.oom_protected,
            "device": self.device,
            "suspension": self.suspension,
        }
        return {name: state for name, state in states.items() if state}


@dataclass(frozen=True, slots=True)
class EarlierRun:
    """A remediation run that took a step and failed, before the latest one."""

    identity: str
    arrived_wall_s: float
    sentence: str


@dataclass(frozen=True, slots=True)
class RemediationStatus:
    """One remediation run. `state`: open, asks (waiting for approval), acting on NODE, helped, not needed, gave up, dry run."""

    identity: str
    remediation: str
    node: str
    alert: str
    state: str
    sentence: str
    arrived_wall_s: float
    steps_taken: int = 0
    """The number of steps so far, including skipped ones."""
    approved_by: str = ""
    is_unconfirmed: bool = False
    """The state is `helped` only because the alert is gone."""
    failed_steps: int = 0
    """How many of `steps_taken` have failed or were skipped. Once the run has ended, `sentence` has their errors."""
    earlier: tuple[EarlierRun, ...] = ()

    @property
    def label(self) -> str:
        """The display text for `state`."""
        labels = {"open": "pending", "asks": "approval needed", "helped": "ended" if self.is_unconfirmed else "fixed"}
        return "step failed" if self.state == "not needed" and self.failed_steps else labels.get(self.state, self.state)


@dataclass(frozen=True, slots=True)
class RemediationsStatus:
    """The unfinished remediation runs. `paused`: who paused all remediations and why; empty if they are not paused."""

    paused: str
    open: tuple[RemediationStatus, ...]
    is_disconnected: bool = False
    """The coordinator has failed the last request, so the runs may be outdated and none can start."""


@dataclass(frozen=True, slots=True)
class StatusDocument:
    """The complete status that one node reports."""

    version: str
    node: str
    wall_s: float
    coordination: CoordinationStatus
    checks: tuple[CheckStatus, ...] = ()
    groups: tuple[GroupStatus, ...] = ()
    watchdog: WatchdogStatus | None = None
    """None if this node needs no watchdog."""
    state_problems: tuple[str, ...] = ()
    """Problems with this node's state directory, and with a configuration file that could not be reloaded.

    With a full disk, the agent cannot act when it has to.
    """

    gates: tuple[GateStatus, ...] = ()
    ha: HaStatus | None = None
    """None if the `ha` section is not configured."""
    others: tuple[OtherNode, ...] = ()
    """The checks of the other nodes, as their agents report them."""
    remediations: RemediationsStatus | None = None
    """None if no remediation is configured."""
    measurements: tuple[Description, ...] = ()
    """The measurements that this node's checks have now."""
    jobs: JobsStatus = field(default_factory=JobsStatus)
    check_verdicts: tuple[Verdict, ...] = ()
    """The problems outside groups, the most urgent first; without any, one verdict that counts the healthy checks."""
    backups: tuple[BackupStatus, ...] = ()
    """One for each of this node's groups that has backups."""
    traffic: tuple[TrafficStatus, ...] = ()
    silences: tuple[SilenceStatus, ...] = ()
    preconditions: tuple[Finding, ...] = ()
    """The results of all preconditions that this node tests."""
    competes_for_cpu: bool = False
    """Whether the agent has no raised priority, although a local server runs in its control group."""
    in_container: bool = False
    """Whether the agent runs in a container."""

    @property
    def verdicts(self) -> tuple[Verdict, ...]:
        """Return the verdicts of the groups and of the checks, the most urgent first."""
        group_verdicts = (group.verdict for group in self.groups if group.verdict is not None)
        return tuple(sorted((*group_verdicts, *self.check_verdicts), key=lambda verdict: urgency(verdict.level)))

    def group(self, name: str) -> GroupStatus | None:
        return next((g for g in self.groups if g.name == name), None)


# ------------------------------------------------------------------ JSON


@cache
def _adapter() -> TypeAdapter[StatusDocument]:
    return TypeAdapter(StatusDocument)


def to_json(document: StatusDocument) -> bytes:
    """Return the document as a single line of JSON."""
    return _adapter().dump_json(document)


def from_json(text: bytes | str) -> StatusDocument:
    """Parse a document from JSON, ignoring the fields of newer versions. Raise StatusUnreadable if it is invalid."""
    try:
        return _adapter().validate_json(text)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        location = ".".join(str(step) for step in first["loc"]) or "the top level"
        raise StatusUnreadable(f"this version cannot read the status document (at {location}): {first['msg']}") from None

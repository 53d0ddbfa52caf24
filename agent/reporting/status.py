"""The one status document: what the API, the page and the command line show, all from the same value.

Frozen dataclasses of plain values, so that it is JSON and back. `build_group_status` makes a group's part of it from what the core saw and
decided. It never asks anybody and never reads a clock: `now` comes in. None means unknown, never zero.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from types import MappingProxyType

from pydantic import TypeAdapter, ValidationError

from agent.decision.group import FenceLayer
from agent.decision.view import ServiceState, SignpostView, VipState
from agent.toolkit.errors import QuorateError


class StatusUnreadable(QuorateError):
    """The text is no status document that this version can read."""


class Role(StrEnum):
    """What a node is in a group at this moment."""

    LEADER = "leader"
    STANDBY = "standby"
    WITNESS = "witness"


def lasting(seconds: float) -> str:
    """A time as people say it: `42 s`, `5 min`, `3 h`."""
    if seconds < 120:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.0f} h"


class Level(StrEnum):
    """How bad it is."""

    GOOD = "good"
    """It takes writes, and somebody would take over."""
    FAIR = "fair"
    """It takes writes, and something needs a look by day."""
    BAD = "bad"
    """It takes no writes."""
    UNKNOWN = "unknown"


EXIT_CODES: Mapping[Level, int] = MappingProxyType({Level.GOOD: 0, Level.FAIR: 1, Level.BAD: 2, Level.UNKNOWN: 3})
"""Of `quorate status --check`, as monitoring plugins have them."""


def worst_of(levels: Iterable[Level]) -> Level:
    """That a group takes no writes is worse than that nobody can tell of another one."""
    order = (Level.BAD, Level.UNKNOWN, Level.FAIR, Level.GOOD)
    return min(levels, key=order.index, default=Level.GOOD)


@dataclass(frozen=True, slots=True)
class Step:
    """What to do next. `command`: to be typed as it is; empty: there is none."""

    words: str = ""
    command: str = ""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The group in a few words, why it is so, and the next step; without words: nothing is to be done."""

    level: Level
    sentence: str
    why: str = ""
    step: Step = Step()

    @property
    def line(self) -> str:
        """All but the step."""
        return f"{self.sentence}; {self.why}" if self.why else self.sentence


@dataclass(frozen=True, slots=True)
class CloudspaceStatus:
    """What one node's check found of a cloudspace."""

    available_nodes: int | None = None
    """How many nodes take work."""
    nodes_below_min: int | None = None
    """How many ready nodes its pools lack to their min_nodes, all together."""
    access_ends_wall_s: float | None = None
    """When the credentials for the cluster end; None also when they renew themselves."""


@dataclass(frozen=True, slots=True)
class NeedStatus:
    """One thing that a gate needs. `blocks`: it keeps the gate from opening; then `todo` says what to do."""

    name: str
    state: str
    """`well`, `not well` or `unknown`."""
    blocks: bool
    since_wall_s: float
    sentence: str = ""
    """What the nodes say that do not find it well."""
    todo: str = ""


@dataclass(frozen=True, slots=True)
class GateStatus:
    """One gate as this node sees it. `opens_in_s`: all that it needs is well, and only this time is missing."""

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
    """Where a cloudspace is; None: its check has not found out yet."""

    cloudspace_name: str | None = None
    region: str | None = None
    nodepool_name: str | None = None


@dataclass(frozen=True, slots=True)
class HaStatus:
    """The two cloudspaces of `ha`."""

    enabled: bool
    primary: CloudspacePlace
    secondary: CloudspacePlace | None
    gate_passed: bool
    effective_nodes_per_cloudspace: int | None = None
    """How many nodes each of them has for sure: those of the smaller one."""
    differences: tuple[str, ...] = ()
    """What the two should have alike and have not."""
    available_nodes: tuple[int | None, ...] = ()
    """Of the primary cluster, then of the secondary. Empty if an older agent answered."""

    @property
    def short(self) -> dict[str, object]:
        """What `quorate ha-status` prints."""
        return {"enabled": self.enabled, "primary": self.primary, "secondary": self.secondary, "gate_passed": self.gate_passed}


@dataclass(frozen=True, slots=True)
class OtherCheck:
    """One that is not healthy there."""

    name: str
    status: str
    for_s: float
    sentence: str


@dataclass(frozen=True, slots=True)
class OtherNode:
    """`heard_s`: how long ago its agent told this; None: not since this one began. `healthy_checks`: how many need no look."""

    name: str
    heard_s: float | None = None
    version: str = ""
    healthy_checks: int = 0
    checks: tuple[OtherCheck, ...] = ()
    page: str = ""
    """The address of its own page, which has its checks' logs; empty: an agent of an older version tells."""


@dataclass(frozen=True, slots=True)
class CoordinationStatus:
    """The coordinator as this node sees it. `answered_age_s`: since its last complete answer; None: never."""

    description: str
    up: bool
    answered_age_s: float | None


@dataclass(frozen=True, slots=True)
class CheckStatus:
    """One check of the catalogue, after rise and fall. `level` and `status` are the words of checks.base."""

    name: str
    kind: str
    level: str
    status: str
    sentence: str
    since_wall_s: float | None
    latency_s: float | None
    last_run_wall_s: float | None
    every_s: float | None = None
    """None: an agent of an older version tells."""
    cloudspace: CloudspaceStatus | None = None
    """None: the check tells of none, or has not found anything yet."""
    part: str = ""
    """Of /health."""


@dataclass(frozen=True, slots=True)
class VipStatus:
    """One thing that follows the leader, as it is on one node. `rival`: who else answers for it. `sentence`: what went wrong last."""

    name: str
    state: VipState
    present: bool | None
    rival: str
    sentence: str


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """A node of the group. `problem`: why it is not healthy, in one sentence; empty: it is."""

    name: str
    state: ServiceState
    role: Role
    position_text: str | None
    """Timeline and LSN, such as `2/0/3000148`."""
    lag_bytes: int | None
    receiving: bool
    upstream: str | None
    healthy: bool
    problem: str
    heartbeat_age_s: float | None
    routes: tuple[VipStatus, ...] = ()
    signposts: tuple[SignpostView, ...] = ()
    """What sends clients there from elsewhere, as that node sees it; it looks only at those that it turns."""
    strangers: tuple[str, ...] = ()
    """Who receives from its service and is no member: nobody waits for them, and they never lead."""
    lag_s: float | None = None
    """How long ago the leader had what a standby has now; None: unknown."""
    has_archive_gap: bool = False
    """This primary found a gap in the WAL archive that only a new base backup closes."""
    last_error: str = ""
    """The last error that its agent met and that still applies; empty if there is none, or if its agent is unreachable."""
    replay_lag_bytes: int | None = None
    """WAL that a Postgres standby has received but not yet replayed; it is not part of `lag_bytes`. None: unknown."""


@dataclass(frozen=True, slots=True)
class VoteStatus:
    """What a voter says of the leader's service. `counts`: down, of this very epoch, by a voter of the record that is alive."""

    voter: str
    down: bool
    epoch: int
    counts: bool
    evidence: str


@dataclass(frozen=True, slots=True)
class FenceStatus:
    """The fences of this node. `required`: the layers that must stand before it may lead."""

    required: tuple[FenceLayer, ...]
    standing: tuple[FenceLayer, ...]
    watchdog_alive: bool
    armed_epoch: int | None
    refused: str
    kernel_problem: str = ""
    """Why the kernel layer does not stand; empty: it does, or is not wanted."""


@dataclass(frozen=True, slots=True)
class FailsafeStatus:
    """Promises, on both sides. `absence`: why the holder asks for none when nothing commits; empty: it does."""

    absence: str = ""
    active: bool = False
    """The deadline of this node's own lease stands by promises, not by the coordinator."""
    promises: int | None = None
    """Those that carry the own lease; None on all other nodes, and while nobody was asked in this epoch."""
    needed: int | None = None
    promised_epoch: int | None = None
    """The epoch that this node has promised not to take over, nor to vote against; None: it is bound by nothing that it knows of."""
    forgotten: bool = False
    """It lost its state folder: what it may have promised before still counts."""


@dataclass(frozen=True, slots=True)
class SyncWaitStatus:
    """Commits of this node's service wait for standbys that show no life. `left_s`: until the set may shrink."""

    standbys: tuple[str, ...]
    silent_s: float
    left_s: float


@dataclass(frozen=True, slots=True)
class IntentStatus:
    """An operator's wish that is still open."""

    identity: str
    kind: str
    node: str | None
    who: str
    why: str
    age_s: float


@dataclass(frozen=True, slots=True)
class WritesStatus:
    """Whether anybody takes writes, by what the services answer. `taken`: None: this node cannot tell."""

    taken: bool | None
    node: str | None
    """Who takes them; if nobody does, who should."""
    for_s: float
    """For how long it has been so; if nobody takes them: since somebody was last seen to."""
    sentence: str = ""
    """Why `node` takes none."""
    cause: str = ""
    """A RefusalCause if `node` is a running primary that rejects or blocks writes; else empty."""


@dataclass(frozen=True, slots=True)
class SentinelStatus:
    """One Sentinel, as this node hears it. `agrees`: it answers, and names the master that a majority names."""

    name: str
    answers: bool
    agrees: bool
    master: str | None
    epoch: int | None
    tilted: bool
    problem: str
    age_s: float
    """Since it was last asked."""


@dataclass(frozen=True, slots=True)
class GroupStatus:
    """One failover group as this node sees it."""

    name: str
    engine: str
    situation: str
    sentence: str
    """What is done about it, and why."""
    rule: str
    leader: str | None
    epoch: int | None
    lease_remaining_s: float | None
    """What is left of the node's own lease; None on all others: only the holder knows."""
    lease_moved_s: float | None
    """Since this node last saw the lease move."""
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
    blockers: tuple[str, ...] = ()
    """The stable names of all that blocks or delays a failover."""
    sync_wait: SyncWaitStatus | None = None
    """None: commits wait for nobody in vain, or this node does not lead."""
    restart_wanted: str = ""
    """Who asked for a restart of this node's service that is yet to begin; empty: nobody."""
    sentinels: tuple[SentinelStatus, ...] = ()
    """Of a group that Sentinel fails over; there `lease_remaining_s` is how long what points here may stand."""
    writes: WritesStatus | None = None
    """None: an agent of an older version tells."""
    changed_wall_s: float | None = None
    """When another node became leader last; None: unknown."""
    heirs: tuple[str, ...] = ()
    """Who would take over if the leader died now, the first one first."""
    verdict: Verdict | None = None
    """What `quorate status` and the page begin with; None: an agent of an older version tells."""
    warnings: tuple[str, ...] = ()
    """What a failover or switchover would lose or delay. They do not affect the verdict."""


@dataclass(frozen=True, slots=True)
class WatchdogStatus:
    """This node's watchdog and what protects it: each `yes`, or why not. It guards without them, too."""

    alive: bool
    pid: int | None = None
    memory_locked: str = ""
    real_time: str = ""
    oom_protected: str = ""
    device: str = ""
    """The device that resets the machine: `yes` and when, or why not; empty: none is configured."""


@dataclass(frozen=True, slots=True)
class RemediationStatus:
    """One run. `state`: open, asks (a person has to agree), acting on NODE, helped, not needed, gave up, dry run."""

    identity: str
    remediation: str
    node: str
    alert: str
    state: str
    sentence: str
    arrived_wall_s: float
    steps_taken: int = 0
    """Passed over ones as well."""
    approved_by: str = ""


def state_label(state: str) -> str:
    """`RemediationStatus.state` for display."""
    return {"open": "pending", "asks": "approval needed", "helped": "fixed"}.get(state, state)


@dataclass(frozen=True, slots=True)
class RemediationsStatus:
    """What is being done about alerts now. `paused`: who paused all remediations and why; empty: nobody did."""

    paused: str
    open: tuple[RemediationStatus, ...]


@dataclass(frozen=True, slots=True)
class StatusDocument:
    """Everything that one node has to say."""

    version: str
    node: str
    wall_s: float
    coordination: CoordinationStatus
    checks: tuple[CheckStatus, ...] = ()
    groups: tuple[GroupStatus, ...] = ()
    watchdog: WatchdogStatus | None = None
    """None: this node needs none."""
    state_problems: tuple[str, ...] = ()
    """What is wrong with the folder in which this node remembers things: with a full disk it cannot act when it has to.
    And with a changed configuration file that it did not take."""

    gates: tuple[GateStatus, ...] = ()
    ha: HaStatus | None = None
    """None: it is not configured."""
    others: tuple[OtherNode, ...] = ()
    """The checks of the other nodes, as their agents tell them."""
    remediations: RemediationsStatus | None = None
    """None: none is configured."""

    def group(self, name: str) -> GroupStatus | None:
        return next((g for g in self.groups if g.name == name), None)


# ------------------------------------------------------------------ JSON


@cache
def _adapter() -> TypeAdapter[StatusDocument]:
    return TypeAdapter(StatusDocument)


def to_json(document: StatusDocument) -> bytes:
    """The document as JSON in one line."""
    return _adapter().dump_json(document)


def from_json(text: bytes | str) -> StatusDocument:
    """The document in JSON text; fields of a newer version are passed over. Raises StatusUnreadable."""
    try:
        return _adapter().validate_json(text)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        place = ".".join(str(step) for step in first["loc"]) or "the top level"
        raise StatusUnreadable(f"this version cannot read the status document (at {place}): {first['msg']}") from None

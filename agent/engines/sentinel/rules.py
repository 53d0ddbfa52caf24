"""Determine the master from the reports of several Sentinels. Pure; quorate elects and fences nothing here.

A choice is valid once a majority of the Sentinels reports it. It stays valid until so many are unreachable or report another master that
they could have agreed on a new one without this node's knowledge: a majority, and n - majority + 1 Sentinels that keep the old choice,
cannot both exist. A Sentinel that rejects the agent (a wrong password, or a stopped process on a reachable host) is not behind a partition
and does not count as unreachable, so that a password mistake cannot remove the VIP from a healthy master.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from agent.decision.situation import SentinelSituation
from agent.toolkit.instant import Instant, observer_elapsed_s

MAX_DISAGREEMENT_S = 5.0
"""How long Sentinels may report different masters. The result of a failover reaches all of them within 2 s."""


REJECTION_GRACE_S = 300.0
"""How long Sentinels that reject the agent still count for the last majority's master. This leaves time to fix a password file."""


class PollOutcome(StrEnum):
    """The outcome of the last query to a Sentinel."""

    RESPONDED = "answers"
    REJECTED = "refuses"
    """The host is reachable, but the query failed: the process is not running, or the login is wrong."""
    UNREACHABLE = "silent"


@dataclass(frozen=True, slots=True)
class RedisView:
    """One Redis of the group, as a Sentinel sees it."""

    address: str
    is_down: bool
    is_linked: bool
    """Whether a replica's link to its master is up."""
    priority: int
    offset_bytes: int
    last_reply_s: float
    """The time since its last valid reply to that Sentinel."""
    is_stale: bool = False
    """Its link has been down for so long that Sentinel would not choose it."""


@dataclass(frozen=True, slots=True)
class SentinelView:
    """The last report of one Sentinel. `queried_at` is when the query was sent, and `since` when it first reported this master."""

    name: str
    outcome: PollOutcome
    queried_at: Instant
    since: Instant
    problem: str = ""
    """Why the query failed."""
    master: str = ""
    epoch: int = 0
    is_down: bool = False
    is_failing_over: bool = False
    is_tilted: bool = False
    sentinels: int = 1
    """The number of Sentinels that it knows of."""
    refusal: str = ""
    """Its own explanation of why it could not get a failover authorised."""
    instances: tuple[RedisView, ...] = ()
    announced_master: str = ""
    """`master` as the Sentinel spells it, which may differ from the configuration."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The master that Sentinel has chosen. No other master can have been agreed on before `confirmed_at`."""

    address: str
    epoch: int
    confirmed_at: Instant
    majority_at: Instant
    """When a majority last reported it."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The conclusion from all Sentinels' reports. If `choice` is None, the master is unknown and VIPs expire with their lifetime."""

    situation: SentinelSituation
    sentence: str
    choice: Choice | None = None
    leader: str | None = None
    """The member at the chosen address, or None if there is no choice or it is not a member."""
    obstacles: tuple[str, ...] = ()
    """Why Sentinel could not fail over right now."""


def majority_of(sentinels: int) -> int:
    """Return how many Sentinels must agree."""
    return sentinels // 2 + 1


def evaluate(views: tuple[SentinelView, ...], members: Mapping[str, str], previous: Choice | None, now: Instant) -> Verdict:
    """Return the verdict from all configured Sentinels.

    `members` maps addresses to nodes, and `previous` is the choice of the last verdict.
    """
    choice = choose(views, previous, now)
    leader = None if choice is None else members.get(choice.address)
    obstacles = tuple(_obstacles(views, choice, members))
    situation, sentence = _situation_of(views, choice, leader, now)
    return Verdict(situation, sentence, choice, leader, obstacles)


def choose(views: tuple[SentinelView, ...], previous: Choice | None, now: Instant) -> Choice | None:
    """Return the master that a majority of the Sentinels reports, or None if the master is unknown.

    Without a majority, the `previous` master is kept as long as no other master can have been elected. A Sentinel that rejects the agent's
    login is counted as supporting that master, but only for REJECTION_GRACE_S. The rejection proves that there is no partition, but it
    could still hide a failover.
    """
    responding = [view for view in views if view.outcome is PollOutcome.RESPONDED]
    most_reported = Counter(view.master for view in responding).most_common(1)
    if most_reported and most_reported[0][1] >= majority_of(len(views)):
        address = most_reported[0][0]
        majority_at = now
        epoch = max(view.epoch for view in responding if view.master == address)
    elif previous is not None:
        address = previous.address
        epoch = previous.epoch
        majority_at = previous.majority_at
    else:
        return None
    tolerated = {PollOutcome.REJECTED} if observer_elapsed_s(majority_at, now) < REJECTION_GRACE_S else set[PollOutcome]()
    supporting = [view for view in views if view.outcome in tolerated or (view.outcome is PollOutcome.RESPONDED and view.master == address)]
    required = len(views) - majority_of(len(views)) + 1
    if len(supporting) < required:
        return None
    confirmed_at = sorted((view.queried_at for view in supporting), key=lambda queried_at: queried_at.boot_ns, reverse=True)[required - 1]
    return Choice(address, epoch, confirmed_at, majority_at)


def _situation_of(
    views: tuple[SentinelView, ...], choice: Choice | None, leader: str | None, now: Instant
) -> tuple[SentinelSituation, str]:
    """Return the most severe situation that applies, and its message."""
    responding = [view for view in views if view.outcome is PollOutcome.RESPONDED]
    needed = majority_of(len(views))
    if len(responding) < needed:
        problems = "; ".join(view.problem for view in views if view.outcome is not PollOutcome.RESPONDED)
        consequence = (
            "the master is unknown" if choice is None else (f"{choice.address} remains the master, because no other can have been elected")
        )
        return (
            SentinelSituation.UNHEARD,
            f"only {len(responding)} of {len(views)} Sentinels respond ({needed} required); {consequence} ({problems})",
        )
    dissenting = [view for view in responding if choice is None or view.master != choice.address]
    if dissenting and any(observer_elapsed_s(view.since, now) > MAX_DISAGREEMENT_S for view in dissenting):
        reports = ", ".join(f"{view.name} reports {view.master}" for view in responding)
        return SentinelSituation.DISAGREED, f"the Sentinels report different masters: {reports}"
    if choice is None or dissenting or any(view.is_down or view.is_failing_over for view in responding):
        newest = max(responding, key=lambda view: view.epoch)
        return SentinelSituation.SWITCHING, (
            f"a failover is in progress; the latest reported master is {newest.master} (epoch {newest.epoch})"
        )
    if leader is None:
        sentence = f"the Sentinels report {choice.address} as the master, but no member has this address, so clients are not routed to it"
        return SentinelSituation.UNKNOWN_MASTER, sentence
    return _situation_when_agreed(
        responding, len(views), f"{len(responding)} of {len(views)} Sentinels report {leader} ({choice.address}) as the master"
    )


def _situation_when_agreed(responding: list[SentinelView], listed: int, summary: str) -> tuple[SentinelSituation, str]:
    """Return the group's state and a message, for the case that all responding Sentinels report the same master.

    The state may still be a warning, for example if they lack the quorum for a failover.
    """
    without_quorum = [view for view in responding if view.refusal]
    if len(responding) - len(without_quorum) < majority_of(listed):
        return SentinelSituation.NO_QUORUM, f"{summary}; a failover cannot be authorised: {without_quorum[0].refusal}"
    tilted = [view.name for view in responding if view.is_tilted]
    if tilted:
        return SentinelSituation.TILTED, f"{summary}; Sentinels in TILT mode take no part in failovers for 30 s: {', '.join(tilted)}"
    known = max(view.sentinels for view in responding)
    if known != listed:
        advice = ". Run SENTINEL RESET to remove dead ones" if known > listed else ""
        return SentinelSituation.UNLISTED, f"{summary}; the configuration lists {listed} Sentinels, but they know of {known}{advice}"
    if listed % 2 == 0:
        return SentinelSituation.EVEN, f"{summary}; {listed} Sentinels tolerate no more failures than {listed - 1}. Use an odd number"
    return SentinelSituation.AGREED, summary


# ------------------------------------------------------------------ failover forecast


def newest_view(views: tuple[SentinelView, ...], choice: Choice | None) -> SentinelView | None:
    """Return the most recent Sentinel reply that reports the chosen master, or None if there is none.

    The group's list of Redis instances is taken from this reply.
    """
    responding = [view for view in views if view.outcome is PollOutcome.RESPONDED and (choice is None or view.master == choice.address)]
    return max(responding, key=lambda view: (view.epoch, view.queried_at.boot_ns), default=None)


def rank_members(
    views: tuple[SentinelView, ...], choice: Choice | None, members: Mapping[str, str]
) -> tuple[tuple[str, ...], dict[str, str]]:
    """Return the eligible members in the order in which Sentinel would choose them, and the reason for each ineligible one."""
    view = newest_view(views, choice)
    replicas = {} if view is None or choice is None else {instance.address: instance for instance in view.instances}
    rejected: dict[str, str] = {}
    eligible: list[tuple[int, int, str]] = []
    for address, node in members.items():
        if choice is not None and address == choice.address:
            continue
        replica = replicas.get(address)
        reason = _ineligibility(replica)
        if reason or replica is None:
            rejected[node] = reason
        else:
            eligible.append((replica.priority, -replica.offset_bytes, node))
    return tuple(node for *_, node in sorted(eligible)), rejected


def candidates(views: tuple[SentinelView, ...], master: str) -> tuple[str, ...]:
    """Return the addresses of the replicas that any Sentinel could promote, including those that are not members."""
    replicas = (
        instance for view in views if view.outcome is PollOutcome.RESPONDED and view.master == master for instance in view.instances
    )
    return tuple(sorted({instance.address for instance in replicas if instance.address != master and not _ineligibility(instance)}))


def _ineligibility(replica: RedisView | None) -> str:
    if replica is None:
        return "no Sentinel lists it as a replica of this master"
    if replica.is_down:
        return "the Sentinels cannot reach it"
    if replica.is_stale:
        return "its link to the master has been down for too long"
    return "" if replica.priority else "its replica-priority is 0"


def _obstacles(views: tuple[SentinelView, ...], choice: Choice | None, members: Mapping[str, str]) -> Iterator[str]:
    responding = [view for view in views if view.outcome is PollOutcome.RESPONDED]
    needed = majority_of(len(views))
    usable = [view for view in responding if not view.refusal and not view.is_tilted]
    if len(responding) < needed:
        yield f"only {len(responding)} of {len(views)} Sentinels respond ({needed} required)"
    elif len(usable) < needed:
        yield next((view.refusal for view in responding if view.refusal), "too many Sentinels are in TILT mode")
    if choice is not None and not rank_members(views, choice, members)[0]:
        yield "no replica is eligible for promotion"

"""A group's history: the record of its leaders and its outages, for `history`, `uptime` and notifications. No rule reads it."""

from __future__ import annotations

import contextlib
import math
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache
from itertools import zip_longest

from agent.coordination.coordinator import Coordinator
from agent.coordination.values import decode, encode
from agent.decision.lease import history_key, history_prefix
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError

MAX_ENTRIES = 1000
"""The number of entries that are kept for each group. Older ones are deleted."""
MIN_RECORDED_OUTAGE_S = 1.0
"""A shorter write outage without a leader change is not written to the history."""
DELETE_BATCH_SIZE = 60
PARSED_HISTORIES = 8
"""An open web UI reads the history every few seconds, and decoding a full one would hold up the event loop each time."""
VACATED = "vacated"
"""The step that both the old and the new leader record: the release of the lease."""
PREDECESSOR_SUFFIX = "-before"
"""The suffix, after an epoch's key, of the key that holds the previous leader's steps."""
LAST_COMMIT_SUFFIX = "-served"
"""The suffix, after an epoch's key, of the key that holds the time of its leader's last commit."""


class HistoryReason(StrEnum):
    """The reason why an epoch began. Also a metric label, so keep the values short and few."""

    FORMED = "formed"
    CRASHED = "crashed"
    """The previous leader's service crashed, and its agent released the lease."""
    FENCED = "fenced"
    """The previous leader's agent or watchdog killed its service. The entry's message gives the reason."""
    EXPIRED = "expired"
    """The previous leader stopped renewing, and a quorum found its service down."""
    FORCED = "forced"
    """The previous leader kept renewing, but a quorum could not use its service. It was replaced, or stepped down because of the votes."""
    SWITCHOVER = "switchover"
    FAILOVER = "failover"
    """An operator promoted a member that was not eligible."""
    RECOVERED = "recovered"
    """An operator ran `quorate recover`. The epoch may skip numbers."""
    RESUMED = "resumed"
    """The same leader was fenced, and then started the next epoch itself."""
    SENTINEL = "sentinel"
    """Redis Sentinel chose another primary. Its epochs skip numbers."""
    PAUSED = "paused"
    """An operator paused the group. The epoch and the leader are unchanged."""
    UNPAUSED = "unpaused"
    """An operator ended the pause."""
    BACK = "back"
    """The leader accepts writes again, in the same epoch."""
    LEASE_REWRITTEN = "lease_rewritten"
    """An operator recovered the group while its primary kept running: no new epoch."""
    REINIT = "reinit"
    """An operator had a member rebuilt: no new epoch."""


PAUSES = frozenset({HistoryReason.PAUSED, HistoryReason.UNPAUSED})
WITHOUT_DOWNTIME = PAUSES | {HistoryReason.LEASE_REWRITTEN, HistoryReason.REINIT}
LEADER_CHANGES = tuple(reason for reason in HistoryReason if reason not in WITHOUT_DOWNTIME | {HistoryReason.BACK})
"""The reasons that start a new epoch."""
_PAUSE_LIMITS = PAUSES | {HistoryReason.RECOVERED, HistoryReason.FORMED}


@dataclass(frozen=True, slots=True)
class HistoryStep:
    """One step of a failover (detected, fenced, stopped, vacated, elected, promoted), `at_s` seconds after the last write."""

    name: str
    at_s: float


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """The start of an epoch, or an event within it. Times are Unix times by the writer's clock; `duration_s` is the write outage."""

    epoch: int
    leader: str
    previous_leader: str | None
    reason: HistoryReason
    started_wall_s: float
    ended_wall_s: float
    duration_s: float
    timeline: int | None
    lost_bytes: int | None
    """Acknowledged WAL that the new primary lacks, measured against the last renewal, so a lower bound. None if unknown."""
    sentence: str
    steps: tuple[HistoryStep, ...] = ()
    """The steps that led to this leader, in chronological order. Empty if they are unknown."""
    moved_to: str = ""
    """The site to whose own coordinator a switchover took the lease. Such a switchover skips epochs, as a recovery does."""
    served_s: float = 0.0
    """For how long before `started_wall_s` the other nodes saw an outage, although the previous leader's clients were committing."""


@dataclass(frozen=True, slots=True)
class _PredecessorSteps:
    """The previous leader's steps, timed relative to its release of the lease, because clocks on different hosts are never compared."""

    steps: tuple[HistoryStep, ...]


@dataclass(frozen=True, slots=True)
class _LastCommit:
    """When a leader that has been replaced last saw a client commit. The other nodes could not see that if it was cut off from them."""

    epoch: int
    wall_s: float


@dataclass(frozen=True, slots=True)
class RecordedOutage:
    """An outage, which may span several entries. Until `paused_until_wall_s` it is maintenance, because it began during a pause."""

    started_wall_s: float
    ended_wall_s: float
    sentence: str
    paused_until_wall_s: float = 0.0
    served_s: float = 0.0
    """As in HistoryEntry."""


OutageReader = Callable[[str], Awaitable[Sequence[RecordedOutage] | None]]
"""Returns the outages of the group with this name, or None if its history cannot be read."""


async def append(coordinator: Coordinator, group: str, entry: HistoryEntry, timeout_s: float = 5.0) -> None:
    """Write the entry, replacing any earlier one for its epoch, and delete the oldest entries beyond MAX_ENTRIES. Idempotent.

    An event within an epoch gets a separate key, which sorts after the epoch's key.
    """
    suffix = "" if entry.reason in LEADER_CHANGES else f"-{entry.ended_wall_s:.3f}"
    write = Operation(Verb.SET, f"{history_key(group, entry.epoch)}{suffix}", value=encode(entry))
    await coordinator.transact((write,), timeout_s)
    with contextlib.suppress(CoordinationError):  # the entry is stored, and the next append retries the cleanup
        snapshot = await coordinator.read(history_prefix(group), timeout_s)
        surplus = sorted(snapshot.entries)[:-MAX_ENTRIES][:DELETE_BATCH_SIZE]
        if surplus:
            await coordinator.transact(
                tuple(Operation(Verb.DELETE_CAS, key, index=snapshot.entries[key].index) for key in surplus), timeout_s
            )


async def append_predecessor_steps(
    coordinator: Coordinator, group: str, epoch: int, steps: tuple[HistoryStep, ...], timeout_s: float = 5.0
) -> None:
    """Store the failover steps that the previous leader took up to its release of the lease, for the history entry of `epoch`.

    Each step's `at_s` is relative to that release.
    """
    await coordinator.transact(
        (Operation(Verb.SET, f"{history_key(group, epoch)}{PREDECESSOR_SUFFIX}", value=encode(_PredecessorSteps(steps))),), timeout_s
    )


async def append_last_commit(coordinator: Coordinator, group: str, epoch: int, wall_s: float, timeout_s: float = 5.0) -> None:
    """Store when the leader of `epoch` last saw a commit. The outage that has ended this epoch cannot have begun earlier."""
    value = encode(_LastCommit(epoch, wall_s))
    await coordinator.transact((Operation(Verb.SET, f"{history_key(group, epoch)}{LAST_COMMIT_SUFFIX}", value=value),), timeout_s)


async def read_predecessor_steps(coordinator: Coordinator, group: str, epoch: int, timeout_s: float = 5.0) -> tuple[HistoryStep, ...]:
    """Return what `append_predecessor_steps` has stored. There are no steps unless the previous leader has released its lease."""
    key = f"{history_key(group, epoch)}{PREDECESSOR_SUFFIX}"
    stored = (await coordinator.read(key, timeout_s)).entries.get(key)
    predecessor = None if stored is None else decode(_PredecessorSteps, stored.value)
    return () if predecessor is None else predecessor.steps


async def read_history(coordinator: Coordinator, group: str, timeout_s: float = 5.0) -> tuple[HistoryEntry, ...]:
    """Return all readable entries, oldest first."""
    snapshot = await coordinator.read(history_prefix(group), timeout_s)
    return _parse_history(tuple((key, stored.value) for key, stored in snapshot.entries.items()))


@lru_cache(PARSED_HISTORIES)
def _parse_history(stored: tuple[tuple[str, bytes], ...]) -> tuple[HistoryEntry, ...]:
    values = dict(stored)
    entries = (
        _merge_steps(decode(HistoryEntry, value), values.get(f"{key}{PREDECESSOR_SUFFIX}"))
        for key, value in values.items()
        if not key.endswith((PREDECESSOR_SUFFIX, LAST_COMMIT_SUFFIX))
    )
    ordered = sorted(filter(None, entries), key=lambda entry: (entry.epoch, entry.ended_wall_s))
    commits = filter(None, (decode(_LastCommit, value) for key, value in values.items() if key.endswith(LAST_COMMIT_SUFFIX)))
    last_commits = sorted(commits, key=lambda commit: commit.epoch)
    return tuple(_after_last_commit(entry, last_commits) for entry in ordered)


def _after_last_commit(entry: HistoryEntry, commits: Sequence[_LastCommit]) -> HistoryEntry:
    """Return the entry without the time in which an earlier leader still served.

    A commit after the outage is due to a wrong clock, except after a recovery, for which that leader may wrongly have been assumed down.
    """
    count = bisect_left(commits, entry.epoch, key=lambda commit: commit.epoch)
    latest_wall_s = math.inf if entry.reason is HistoryReason.RECOVERED else entry.ended_wall_s
    if not count or not entry.started_wall_s < commits[count - 1].wall_s < latest_wall_s:
        return entry
    served_s = min(entry.duration_s, commits[count - 1].wall_s - entry.started_wall_s)
    steps = tuple(replace(step, at_s=max(0.0, round(step.at_s - served_s, 3))) for step in entry.steps)
    started_wall_s = entry.started_wall_s + served_s
    return replace(entry, started_wall_s=started_wall_s, duration_s=entry.duration_s - served_s, steps=steps, served_s=served_s)


def recorded_outages(entries: Sequence[HistoryEntry]) -> list[RecordedOutage]:
    """Return the outages of a history, oldest first. If the leader changed again during one, its entries overlap, and are joined."""
    marks = [entry for entry in entries if entry.reason in _PAUSE_LIMITS]
    pauses = [
        (entry.ended_wall_s, math.inf if following is None else following.ended_wall_s)
        for entry, following in zip_longest(marks, marks[1:])
        if entry.reason is HistoryReason.PAUSED
    ]
    outages: list[RecordedOutage] = []
    with_downtime = (entry for entry in entries if entry.duration_s + entry.served_s > 0 and entry.reason is not HistoryReason.FORMED)
    for entry in sorted(with_downtime, key=lambda entry: entry.started_wall_s):
        if outages and entry.started_wall_s < outages[-1].ended_wall_s:
            outages[-1] = replace(outages[-1], ended_wall_s=max(outages[-1].ended_wall_s, entry.ended_wall_s))
        else:
            paused_until_wall_s = next((end_s for start_s, end_s in pauses if start_s <= entry.started_wall_s < end_s), 0.0)
            outages.append(RecordedOutage(entry.started_wall_s, entry.ended_wall_s, entry.sentence, paused_until_wall_s, entry.served_s))
    return outages


def _merge_steps(entry: HistoryEntry | None, predecessor_value: bytes | None) -> HistoryEntry | None:
    """Return the entry with the previous leader's steps merged in. A step that both leaders recorded gets the earlier time."""
    released_at_s = None if entry is None else next((step.at_s for step in entry.steps if step.name == VACATED), None)
    predecessor = None if predecessor_value is None else decode(_PredecessorSteps, predecessor_value)
    if entry is None or predecessor is None or released_at_s is None:
        return entry
    at_s = {step.name: step.at_s for step in entry.steps}
    for step in predecessor.steps:
        at_s[step.name] = min(at_s.get(step.name, math.inf), max(0.0, round(released_at_s + step.at_s, 3)))
    return replace(entry, steps=sorted_steps(at_s))


def sorted_steps(at_s: Mapping[str, float]) -> tuple[HistoryStep, ...]:
    """Return the steps in chronological order."""
    return tuple(HistoryStep(name, at_s[name]) for name in sorted(at_s, key=at_s.__getitem__))

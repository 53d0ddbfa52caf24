"""The rules for the watchdog's deadlines: when one may move, when it expires, and what follows. Pure: no clock, process or file.

A leader's service may accept writes until its deadline. When that passes, the watchdog kills the service regardless of the agent's state. A
deadline must never be moved by a leader whose lease has ended, so it moves only forwards, only within its epoch, and only before it
expires. An expired deadline latches until the service is proven fenced. A new epoch (or the same one again) is armed only for a service
that is proven not writable, so a service that never stopped is not carried from one lease into the next. Only the very first lease may find
it running.

A writable service without a valid deadline is fenced every time it is found (level-triggered). Only a pause prevents that, and only in the
epoch that was paused.
"""

from __future__ import annotations

from enum import Enum, StrEnum
from typing import NamedTuple

NANOSECONDS = 1_000_000_000
FARTHEST_NS = 600 * NANOSECONDS
"""No lease is this long: a deadline farther ahead is somebody's mistake, and would switch the fence off."""


class Moment(NamedTuple):
    """A point in time on CLOCK_BOOTTIME and on CLOCK_MONOTONIC_RAW, in nanoseconds of this boot."""

    boot_ns: int
    raw_ns: int


class Kind(StrEnum):
    """The meaning of a target's `data_dir`, which determines what is killed and when the service counts as active."""

    POSTGRES = "postgres"
    """A cluster's directory: its processes are killed; its own files say whether it takes writes."""
    FOLDER = "folder"
    """The working directory of all processes of a service that is active while it runs."""
    NOTED = "noted"
    """The same of one that runs on each member and is active on the leader alone: the agent notes which process it tells to lead."""
    CGROUP = "cgroup"
    """The same of a cgroup (version 2), by its path."""
    ADDRESSES = "addresses"
    """Nothing (it is empty): the service runs everywhere, and only the leader has the addresses."""


class Target(NamedTuple):
    """The fencing target: every process of `uid` whose working directory is `data_dir`, to be killed within `fence_budget_s`.

    `addresses` are the VIPs, which are removed from the host once the service is fenced.
    """

    data_dir: str
    uid: int
    fence_budget_s: float
    addresses: tuple[str, ...] = ()
    kind: str = Kind.POSTGRES.value


class Deadline(NamedTuple):
    """The time until which the service may be writable, with the epoch and the renewal attempt that granted it."""

    epoch: int
    at: Moment
    nonce: str


class GroupState(NamedTuple):
    """The watchdog's state for one group. Initially nothing is armed, so the service is held: fenced if it becomes writable."""

    target: Target
    highest_epoch: int = 0
    """No older epoch is ever armed again."""
    deadline: Deadline | None = None
    latched: bool = False
    """The deadline passed, or a fence was asked for, and the service is not yet proven fenced."""
    suspended: bool = False
    """Paused in `deadline`'s epoch: the deadline does not pass and nothing is held, until it is armed again."""


class Refusal(Enum):
    """The reason why a request was rejected. The value is the message for operators."""

    LATCHED = "the deadline expired or fencing was requested, and fencing is not yet confirmed"
    PASSED = "the deadline has already expired, and the service is being fenced"
    ALREADY_OVER = "the new deadline is in the past"
    TOO_FAR = "the new deadline is more than ten minutes ahead"
    BACKWARDS = "a deadline can only be extended"
    OLDER_EPOCH = "a newer epoch has already been armed on this node"
    NOT_PROVEN = "cannot verify that the service is stopped or read-only"
    NOT_ARMED = "no deadline is armed for this epoch"
    ARMED = "this group's previous target, or another group with the same target, is still armed or being fenced"
    UNKNOWN_GROUP = "this group is not registered"
    CANNOT_KILL = "the watchdog cannot kill the service's processes; run it as the service's user, or grant it CAP_KILL and CAP_SYS_PTRACE"
    TOO_MANY = "too many groups are registered"
    NOT_KEPT = "cannot write to the state directory"
    DEVICE_NEEDED = "the watchdog device cannot be disarmed while a service is being fenced"


def has_passed(at: Moment, now: Moment) -> bool:
    """Whether a holder's deadline has expired. Either clock is enough."""
    return now.boot_ns >= at.boot_ns or now.raw_ns >= at.raw_ns


def left_ns(at: Moment, now: Moment) -> int:
    """Nanoseconds until the deadline by the clock that is nearer to it; never negative."""
    return max(0, min(at.boot_ns - now.boot_ns, at.raw_ns - now.raw_ns))


def is_valid(state: GroupState, now: Moment) -> bool:
    """Whether the service may be writable now under a deadline that has not passed."""
    return state.deadline is not None and not state.latched and not state.suspended and not has_passed(state.deadline.at, now)


def is_due(state: GroupState, now: Moment) -> bool:
    """Whether an armed deadline has passed and nobody has acted on it yet."""
    return state.deadline is not None and not state.latched and not state.suspended and has_passed(state.deadline.at, now)


def must_hold(state: GroupState, now: Moment) -> bool:
    """Whether a writable service must be fenced: there is no valid deadline, and no pause."""
    return not state.suspended and not is_valid(state, now)


def expire(state: GroupState, now: Moment) -> GroupState:
    """Latch a deadline that has passed; any other state as it is."""
    return state._replace(latched=True) if is_due(state, now) else state


def demand_fence(state: GroupState) -> GroupState:
    """Fence whatever is armed: asked for by the agent, or because an unarmed service was found writable. Ends a pause."""
    return state._replace(deadline=None, latched=True, suspended=False)


def prove_fenced(state: GroupState) -> GroupState:
    """The whole tree was seen dead: the latch opens, nothing is armed."""
    return state._replace(deadline=None, latched=False, suspended=False)


def needs_proof(state: GroupState, epoch: int) -> bool:
    """Whether a hand-over for this epoch asks for a service proven not writable: all but a move inside the armed or paused epoch."""
    return state.deadline is None or state.deadline.epoch != epoch


def hand_over(state: GroupState, new: Deadline, now: Moment, *, proven_not_writable: bool) -> GroupState | Refusal:
    """Take a deadline from the agent: a move inside its epoch, the end of a pause, or a new arming, whichever it is by the rules."""
    if state.latched:
        return Refusal.LATCHED
    if is_due(state, now):
        return Refusal.PASSED
    if has_passed(new.at, now):
        return Refusal.ALREADY_OVER
    if max(new.at.boot_ns - now.boot_ns, new.at.raw_ns - now.raw_ns) > FARTHEST_NS:
        return Refusal.TOO_FAR
    if needs_proof(state, new.epoch):
        return arm(state, new, proven_not_writable=proven_not_writable)
    return move(state, new)


def arm(state: GroupState, new: Deadline, *, proven_not_writable: bool) -> GroupState | Refusal:
    """Begin an epoch, or begin it anew: only upwards, and only for a service that is proven not writable."""
    if new.epoch < state.highest_epoch:
        return Refusal.OLDER_EPOCH
    if not proven_not_writable:
        return Refusal.NOT_PROVEN
    return state._replace(highest_epoch=new.epoch, deadline=new, suspended=False)


def adopt(state: GroupState, first: Deadline, now: Moment) -> GroupState | Refusal:
    """Begin with a service that takes writes already: only one that nobody ever guarded, so that no older lease is carried on."""
    if state != GroupState(state.target):
        return Refusal.NOT_PROVEN
    if has_passed(first.at, now):
        return Refusal.ALREADY_OVER
    if max(first.at.boot_ns - now.boot_ns, first.at.raw_ns - now.raw_ns) > FARTHEST_NS:
        return Refusal.TOO_FAR
    return state._replace(highest_epoch=first.epoch, deadline=first)


def move(state: GroupState, new: Deadline) -> GroupState | Refusal:
    """Move the deadline inside its epoch (the same one again is no error: its acknowledgement may have been lost). Ends a pause."""
    old = state.deadline
    if old is None or old.epoch != new.epoch:
        return Refusal.NOT_ARMED
    if new.at.boot_ns < old.at.boot_ns or new.at.raw_ns < old.at.raw_ns:
        return Refusal.BACKWARDS
    return state._replace(deadline=new, suspended=False)


def suspend(state: GroupState, epoch: int, now: Moment) -> GroupState | Refusal:
    """For a pause that is committed in the lease: stop the clock of this epoch's deadline, and hold nothing, until it is armed again."""
    if state.latched:
        return Refusal.LATCHED
    if is_due(state, now):
        return Refusal.PASSED
    if state.deadline is None or state.deadline.epoch != epoch:
        return Refusal.NOT_ARMED
    return state._replace(suspended=True)


def recall_pause(state: GroupState, kept: Deadline) -> GroupState:
    """A pause of an earlier life of this watchdog, in the same boot: it goes on. Only for a group of which nothing else is known."""
    return state._replace(highest_epoch=kept.epoch, deadline=kept, suspended=True)


def disarm(state: GroupState, now: Moment, *, proven_not_writable: bool) -> GroupState | Refusal:
    """Give a deadline (or a pause) up early: only for a service that is proven not writable. It is held from then on."""
    if state.latched:
        return Refusal.LATCHED
    if is_due(state, now):
        return Refusal.PASSED
    if not proven_not_writable:
        return Refusal.NOT_PROVEN
    return state._replace(deadline=None, suspended=False)


def is_idle(state: GroupState) -> bool:
    """Whether nothing is armed, paused or being fenced: the target may be given to somebody else."""
    return state.deadline is None and not state.latched and not state.suspended

"""The rules for the watchdog's deadlines: when one may move, when it expires, and what follows. Pure: no clock, process or file.

A leader's service may accept writes until its deadline. When that passes, the watchdog kills the service regardless of the agent's state. A
leader whose lease has ended must never be able to move a deadline, so it moves only forwards, only within its epoch, and only before it
expires. An expired deadline latches until the service is proven fenced. A new epoch (or the same one again) is armed only for a service
that is proven not writable, so a service that never stopped is not carried from one lease into the next. Only a group's first lease may
adopt a service that is already writable.

If the agent has allowed it for the epoch, the service is *suspended* at the deadline instead, and killed only after a time limit. An
ordinary new deadline does not end a suspension. That takes a request of its own (see "Suspension" in docs/protocol.md).

A service without a valid deadline is *held*: it is fenced every time it is found writable (level-triggered). Only a pause prevents that,
and only in the epoch that was paused.
"""

from __future__ import annotations

from enum import Enum, StrEnum
from typing import NamedTuple

NANOSECONDS = 1_000_000_000
MAX_DEADLINE_AHEAD_NS = 600 * NANOSECONDS
"""No lease is this long. A deadline that is further ahead is a mistake, and would in effect disable fencing."""


class Moment(NamedTuple):
    """A point in time on CLOCK_BOOTTIME and on CLOCK_MONOTONIC_RAW, in nanoseconds of this boot."""

    boot_ns: int
    raw_ns: int


class TargetKind(StrEnum):
    """The meaning of a target's `data_dir`, which determines what is killed and when the service counts as active."""

    POSTGRES = "postgres"
    """A Postgres data directory. Its processes are killed, and its files show whether it accepts writes."""
    FOLDER = "folder"
    """The working directory of all processes of a service that is active whenever it runs."""
    NOTED = "noted"
    """The working directory of a service that runs on every member. The agent records in a role file which process is the primary."""
    CGROUP = "cgroup"
    """The path of a cgroup (version 2) whose service is active whenever it runs."""
    ADDRESSES = "addresses"
    """`data_dir` is empty. The service runs on every member, and only the leader has the VIPs."""


class Target(NamedTuple):
    """The fencing target: every process of `uid` whose working directory is `data_dir`, to be killed within `fence_budget_s`.

    `addresses` are the VIPs, which are removed from the host once the service is fenced.
    """

    data_dir: str
    uid: int
    fence_budget_s: float
    addresses: tuple[str, ...] = ()
    kind: str = TargetKind.POSTGRES.value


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
    """Whether the deadline has passed or a fence was requested, and the service is not yet proven fenced."""
    paused: bool = False
    """Whether `deadline`'s epoch is paused. Until it is armed again, the deadline does not expire and the service is not held."""
    suspension_limit_ns: int = 0
    """For how long the service may be suspended when `deadline` passes. With 0, it is killed at once."""
    suspended_until: Moment | None = None
    """When the suspended service is killed, or None if it is not suspended."""


class Refusal(Enum):
    """The reason why a request was rejected. The value is the message for operators."""

    LATCHED = "the deadline expired or fencing was requested, and fencing is not yet confirmed"
    PASSED = "the deadline has already expired, and the service is being fenced"
    SUSPENDED = "the service is suspended because its deadline has expired"
    NOT_SUSPENDED = "the service is not suspended in this epoch"
    NO_SUSPENSION = "a suspension was not allowed in this epoch"
    ALREADY_OVER = "the new deadline is in the past"
    TOO_FAR = "the new deadline is more than ten minutes ahead"
    BACKWARDS = "a deadline can only be extended"
    OLDER_EPOCH = "a newer epoch has already been armed on this node"
    NOT_PROVEN = "cannot verify that the service is stopped or read-only"
    NOT_ARMED = "no deadline is armed for this epoch"
    ARMED = "this group's previous target, or another group with the same target, is still armed or being fenced"
    NOT_PAUSED = "the group is armed or being fenced, and not paused"
    UNKNOWN_GROUP = "this group is not registered"
    CANNOT_KILL = "the watchdog cannot kill the service's processes; run it as the service's user, or grant it CAP_KILL and CAP_SYS_PTRACE"
    TOO_MANY = "too many groups are registered"
    NOT_KEPT = "cannot write to the state directory"
    DEVICE_NEEDED = "the watchdog device cannot be disarmed while a service is being fenced"


def has_passed(at: Moment, now: Moment) -> bool:
    """Return whether a leader's deadline has expired. Either clock is enough."""
    return now.boot_ns >= at.boot_ns or now.raw_ns >= at.raw_ns


def remaining_ns(at: Moment, now: Moment) -> int:
    """Return the time until the deadline by the clock that is nearer to it, or 0 if it has passed."""
    return max(0, min(at.boot_ns - now.boot_ns, at.raw_ns - now.raw_ns))


def is_valid(state: GroupState, now: Moment) -> bool:
    """Return whether the service may be writable now under a deadline that has not passed."""
    return is_counting_down(state) and not is_due(state, now)


def is_counting_down(state: GroupState) -> bool:
    """Return whether a deadline is armed, and has been neither paused nor acted on."""
    return state.deadline is not None and not state.latched and not state.paused and state.suspended_until is None


def is_due(state: GroupState, now: Moment) -> bool:
    """Return whether an armed deadline has passed and has not been acted on yet."""
    return state.deadline is not None and is_counting_down(state) and has_passed(state.deadline.at, now)


def must_hold(state: GroupState, now: Moment) -> bool:
    """Return whether the service must be fenced if it is writable, because there is no valid deadline, pause or suspension."""
    return not state.paused and state.suspended_until is None and not is_valid(state, now)


def expire(state: GroupState, now: Moment) -> GroupState:
    """Return the state marked as suspended or latched if its deadline or its suspension has run out, and otherwise unchanged.

    A latched state accepts no new deadline until the service is proven fenced.
    """
    if is_due(state, now):
        return _suspended(state, now) if state.suspension_limit_ns else state._replace(latched=True)
    return begin_fence(state) if state.suspended_until is not None and has_passed(state.suspended_until, now) else state


def _suspended(state: GroupState, now: Moment) -> GroupState:
    return state._replace(suspended_until=Moment(now.boot_ns + state.suspension_limit_ns, now.raw_ns + state.suspension_limit_ns))


def allow_suspension(state: GroupState, epoch: int, limit_ns: int, now: Moment) -> GroupState | Refusal:
    """Return the state in which the service is suspended, for at most `limit_ns`, whenever a deadline of this epoch passes."""
    if refusal := _expiry_refusal(state, now):
        return refusal
    if needs_proof(state, epoch):
        return Refusal.NOT_ARMED
    return Refusal.TOO_FAR if limit_ns > MAX_DEADLINE_AHEAD_NS else state._replace(suspension_limit_ns=limit_ns)


def suspend(state: GroupState, epoch: int, now: Moment) -> GroupState | Refusal:
    """Suspend the service at the request of the agent, whose own deadline may be the earlier one. Repeating this is harmless."""
    if state.latched:
        return Refusal.LATCHED
    if needs_proof(state, epoch) or state.paused or not state.suspension_limit_ns:
        return Refusal.NO_SUSPENSION
    return _suspended(state, now) if state.suspended_until is None else state


def end_suspension(state: GroupState, new: Deadline, now: Moment) -> GroupState | Refusal:
    """Return the state in which a suspended service continues until a new deadline of the same epoch, or the reason for refusing."""
    if state.suspended_until is None or has_passed(state.suspended_until, now) or needs_proof(state, new.epoch):
        return Refusal.NOT_SUSPENDED
    return _range_refusal(new, now) or extend(state._replace(suspended_until=None), new)


def _expiry_refusal(state: GroupState, now: Moment) -> Refusal | None:
    """Return why the deadline can no longer be changed, or None if it can."""
    if state.latched:
        return Refusal.LATCHED
    if state.suspended_until is not None:
        return Refusal.SUSPENDED
    return Refusal.PASSED if is_due(state, now) else None


def _range_refusal(new: Deadline, now: Moment) -> Refusal | None:
    if has_passed(new.at, now):
        return Refusal.ALREADY_OVER
    return Refusal.TOO_FAR if max(new.at.boot_ns - now.boot_ns, new.at.raw_ns - now.raw_ns) > MAX_DEADLINE_AHEAD_NS else None


def begin_fence(state: GroupState) -> GroupState:
    """Return the state for a service that is about to be fenced: latched, with no deadline and no pause.

    This is used when the agent requests a fence, or a service without a deadline is found writable.
    """
    return _disarmed(state)._replace(latched=True)


def mark_fenced(state: GroupState) -> GroupState:
    """Clear the latch and the deadline, once all of the service's processes were seen to be gone."""
    return _disarmed(state)


def _disarmed(state: GroupState) -> GroupState:
    return GroupState(state.target, state.highest_epoch)


def needs_proof(state: GroupState, epoch: int) -> bool:
    """Return whether a deadline for this epoch may be accepted only if the service is proven not writable.

    That is so unless a deadline of the same epoch is already armed.
    """
    return state.deadline is None or state.deadline.epoch != epoch


def hand_over(state: GroupState, new: Deadline, now: Moment, *, proven_not_writable: bool) -> GroupState | Refusal:
    """Return the state with a new deadline from the agent, or the reason for refusing that deadline.

    The new deadline extends the current one, ends a pause or arms an epoch. A deadline that has expired is never extended, because another
    node may already be taking over.
    """
    if refusal := _expiry_refusal(state, now) or _range_refusal(new, now):
        return refusal
    if needs_proof(state, new.epoch):
        return arm(state, new, proven_not_writable=proven_not_writable)
    return extend(state, new)


def arm(state: GroupState, new: Deadline, *, proven_not_writable: bool) -> GroupState | Refusal:
    """Return the state with the deadline `new` armed for its epoch, or the reason for refusing it.

    The epoch must not be older than any that was armed before, and the service must be proven not writable.
    """
    if new.epoch < state.highest_epoch:
        return Refusal.OLDER_EPOCH
    if not proven_not_writable:
        return Refusal.NOT_PROVEN
    return GroupState(state.target, new.epoch, new)


def adopt(state: GroupState, first: Deadline, now: Moment) -> GroupState | Refusal:
    """Arm the first deadline of a service that is already writable.

    This is allowed only for a service that was never guarded, so that no primary is carried over from an older lease.
    """
    if state != GroupState(state.target):
        return Refusal.NOT_PROVEN
    return _range_refusal(first, now) or state._replace(highest_epoch=first.epoch, deadline=first)


def extend(state: GroupState, new: Deadline) -> GroupState | Refusal:
    """Move the deadline forwards within its epoch. This ends a pause.

    The same deadline is accepted again, because the reply to the first request may have been lost.
    """
    old = state.deadline
    if old is None or old.epoch != new.epoch:
        return Refusal.NOT_ARMED
    if new.at.boot_ns < old.at.boot_ns or new.at.raw_ns < old.at.raw_ns:
        return Refusal.BACKWARDS
    return state._replace(deadline=new, paused=False)


def pause(state: GroupState, epoch: int, now: Moment) -> GroupState | Refusal:
    """Return the state with this epoch's deadline paused, or the reason for refusing.

    The pause must already be committed in the lease. Nothing is fenced until a deadline is armed again.
    """
    if refusal := _expiry_refusal(state, now):
        return refusal
    if state.deadline is None or state.deadline.epoch != epoch:
        return Refusal.NOT_ARMED
    return state._replace(paused=True)


def restore_pause(state: GroupState, stored: Deadline) -> GroupState:
    """Continue a pause that an earlier watchdog process stored during this boot. Use it only for a group that has no other state."""
    return state._replace(highest_epoch=stored.epoch, deadline=stored, paused=True)


def restore_deadline(state: GroupState, saved: Deadline, now: Moment) -> GroupState:
    """Continue a deadline that an earlier watchdog process was enforcing during this boot, unless it has expired meanwhile.

    Use it only for a group that has no other state. The lease becomes no longer than it was.
    """
    restored = adopt(state, saved, now)
    return state if isinstance(restored, Refusal) else restored


def disarm(state: GroupState, now: Moment, *, proven_not_writable: bool) -> GroupState | Refusal:
    """Return the state without its deadline or pause, or the reason for refusing.

    The service must be proven not writable. From then on, it is fenced whenever it is found writable.
    """
    if refusal := _expiry_refusal(state, now):
        return refusal
    if not proven_not_writable:
        return Refusal.NOT_PROVEN
    return _disarmed(state)


def abandon_suspension(state: GroupState) -> GroupState:
    """Return the state in which a suspended service is killed, because no agent will continue it. Any other state is unchanged."""
    return state if state.suspended_until is None else begin_fence(state)


def is_idle(state: GroupState) -> bool:
    """Return whether nothing is armed, paused or being fenced, so that the target may be assigned to another group."""
    return state.deadline is None and not state.latched and not state.paused

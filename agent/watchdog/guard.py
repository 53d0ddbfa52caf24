"""Guards the registered groups. Each iteration fences those whose deadline has expired, then checks those without a deadline.

The order matters: kill first, then reply and log. Fencing makes one kill attempt per iteration instead of looping, so a group whose
processes will not exit never delays another group's deadline. deadline.py has the rules, process.py kills, and evidence.py detects
writability. The kernel fence needs nothing from here, because it expires at the same deadline on its own.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Protocol

from agent.watchdog import deadline as rules
from agent.watchdog.address import remove_address
from agent.watchdog.deadline import NANOSECONDS, Deadline, GroupState, Kind, Moment, Refusal, Target
from agent.watchdog.evidence import is_writable, lock_holder_lives, says_production
from agent.watchdog.host import moment
from agent.watchdog.places import is_active, may_kill, strike_place
from agent.watchdog.process import strike
from agent.watchdog.protocol import (
    MOST_GROUPS,
    Acknowledged,
    Done,
    Fenced,
    GroupReport,
    HandOver,
    Refused,
    Register,
    Release,
    Reply,
    Report,
    Suspend,
)
from agent.watchdog.watch import Fence, Watch, longest_ns, why_not_feed

MILLISECOND_NS = 1_000_000
BLOW_NS = 2 * MILLISECOND_NS
"""The interval between the kill attempts of one fence. A killed process takes about a millisecond to exit."""
PATIENT_BLOW_NS = 50 * MILLISECOND_NS
"""The interval once fence_budget is used up. The kernel cannot kill some process then, and faster attempts would not help."""
LOOK_NS = 75 * MILLISECOND_NS
"""The interval between polls of held services. A wake-up costs a quarter of a millisecond, so polling uses under 0.5 % of a core."""
SLOW_LOOK_NS = 250 * MILLISECOND_NS
"""The interval while nothing runs (a start takes longer than this), or while finding out what runs needs a scan of /proc."""
SCAN_NS = NANOSECONDS
"""The interval between full scans of /proc for a held service whose lock file names no live process."""


class Memory(Protocol):
    """State that survives a restart of the watchdog. Both methods raise OSError, and then the previous state remains."""

    def keep_groups(self, groups: dict[str, Target]) -> None:
        """Save all groups durably."""

    def keep_pauses(self, pauses: dict[str, Deadline]) -> None:
        """Save the paused groups for this boot."""


class Guard:
    """Guards all groups. `log` receives the log lines."""

    def __init__(self, say: Callable[[str], None], memory: Memory) -> None:
        self._say = say
        self._memory = memory
        self._watches: dict[str, Watch] = {}
        self._kept_pauses: dict[str, Deadline] = {}
        self._next_keep_ns = 0

    # ------------------------------------------------------------------ requests from the agent

    def remember(self, groups: dict[str, Target], pauses: dict[str, Deadline]) -> None:
        """Hold the groups that an earlier watchdog process had registered. Those that were paused stay paused."""
        self._watches = {group: Watch(target) for group, target in groups.items()}
        self._kept_pauses = dict(pauses)
        for group, watch in self._watches.items():
            if group in pauses:
                watch.state = rules.recall_pause(watch.state, pauses[group])

    def register(self, request: Register) -> Reply:
        """Start guarding a service.

        A group may change its target, or take another group's, only while the old registration is idle. The exception is a service that has
        moved, such as a recreated container: its deadline moves with it, provided that the old target is proven not writable.

        A service that is already writable is registered with its first deadline. That is accepted only if neither the group nor the target
        was ever guarded.
        """
        target = Target(request.data_dir, request.uid, request.fence_budget_s, request.addresses, request.kind)
        watch = self._watches.get(request.group)
        first = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce) if request.epoch else None
        if watch is not None and first is not None:
            return _refused(Refusal.NOT_PROVEN)
        if watch is not None:
            watch.is_on_trial = False  # the agent relies on this registration, so a release must not undo it
            if watch.state.target == target:
                return Done()
        if not may_kill(target):
            return _refused(Refusal.CANNOT_KILL)
        others = [name for name, other in self._watches.items() if name != request.group and _same_place(other.state.target, target)]
        if first is not None:
            return _refused(Refusal.ARMED) if others else self._adopt(request.group, target, first)
        moved = watch is not None and _place(watch.state.target) != _place(target)
        leaves = watch is not None and moved and not _proven_not_writable(watch.state.target)
        given_up = [*others, request.group] if leaves else others
        if not all(rules.is_idle(self._watches[name].state) for name in given_up):
            return _refused(Refusal.ARMED)
        if watch is None and len(self._watches) - len(others) >= MOST_GROUPS:
            return _refused(Refusal.TOO_MANY)
        return self._guard_from_now(request.group, target, others, fresh=watch is None or (moved and rules.is_idle(watch.state)))

    def _adopt(self, group: str, target: Target, first: Deadline) -> Reply:
        """Guard an already writable service under its first deadline.

        The registration is saved first, so that a restarted watchdog holds the service. The deadline may expire during that write.
        """
        if len(self._watches) >= MOST_GROUPS:
            return _refused(Refusal.TOO_MANY)
        try:
            self._memory.keep_groups({name: watch.state.target for name, watch in self._watches.items()} | {group: target})
        except OSError:
            return _refused(Refusal.NOT_KEPT)
        result = rules.adopt(GroupState(target), first, moment())
        if isinstance(result, Refusal):
            return _refused(result)
        watch = self._watches[group] = Watch(target)
        watch.state = result
        watch.end = first.at
        watch.span_ns = rules.left_ns(first.at, moment())
        watch.is_on_trial = True
        return Done()

    def _leave(self, group: str) -> Reply:
        """Stop guarding the group."""
        try:
            self._memory.keep_groups({name: watch.state.target for name, watch in self._watches.items() if name != group})
        except OSError:
            return _refused(Refusal.NOT_KEPT)
        del self._watches[group]
        return Done()

    def _guard_from_now(self, group: str, target: Target, others: list[str], *, fresh: bool) -> Reply:
        kept = {name: watch.state.target for name, watch in self._watches.items() if name not in others} | {group: target}
        try:
            self._memory.keep_groups(kept)
        except OSError:
            return _refused(Refusal.NOT_KEPT)
        for name in others:
            del self._watches[name]
        if fresh:
            self._watches[group] = Watch(target)
        watch = self._watches[group]
        watch.state = watch.state._replace(target=target)
        return Done()

    def hand_over(self, request: HandOver) -> Reply:
        """Arm or extend a deadline, according to the rules in deadline.py."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        new = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce)
        is_new = rules.needs_proof(watch.state, new.epoch)
        if is_new and not may_kill(watch.state.target):  # an earlier watchdog with more privileges may have registered it
            return _refused(Refusal.CANNOT_KILL)
        proven = is_new and _proven_not_writable(watch.state.target)

        def judge() -> GroupState | Refusal:
            return rules.hand_over(watch.state, new, moment(), proven_not_writable=proven)

        result = self._settle_pause(request.group, watch, judge)
        if isinstance(result, Refusal):
            return _refused(result)
        watch.is_on_trial = False
        is_old = watch.state.deadline is not None and watch.state.deadline.epoch == new.epoch
        watch.state = result
        watch.end = new.at
        watch.span_ns = max(watch.span_ns if is_old else 0, rules.left_ns(new.at, moment()))
        return Acknowledged(new.epoch, new.at.boot_ns, new.at.raw_ns, new.nonce)

    def suspend(self, request: Suspend) -> Reply:
        """Begin a pause. It is saved first, because a pause must survive a restart of the watchdog."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        return self._take(request.group, watch, lambda: rules.suspend(watch.state, request.epoch, moment()))

    def release(self, request: Release) -> Reply:
        """Disarm a service that is proven not writable; it is held from now on.

        An adopted primary whose first lease was refused is unregistered instead, and keeps running as before.
        """
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        if watch.is_on_trial and not watch.state.latched:
            return self._leave(request.group)
        proven = _proven_not_writable(watch.state.target)
        return self._take(request.group, watch, lambda: rules.disarm(watch.state, moment(), proven_not_writable=proven))

    def _take(self, group: str, watch: Watch, judge: Callable[[], GroupState | Refusal]) -> Reply:
        result = self._settle_pause(group, watch, judge)
        if isinstance(result, Refusal):
            return _refused(result)
        watch.state = result
        watch.end = None
        return Done()

    def _settle_pause(self, group: str, watch: Watch, judge: Callable[[], GroupState | Refusal]) -> GroupState | Refusal:
        """Return the result of `transition`, after saving any pause that it begins or ends.

        The transition is evaluated again after the write, because the deadline may have passed meanwhile.
        """
        result = judge()
        if isinstance(result, Refusal) or result.suspended == watch.state.suspended:
            return result
        wanted = {name: deadline for name, deadline in self._kept_pauses.items() if name != group}
        if result.suspended and result.deadline is not None:
            wanted[group] = result.deadline
        return judge() if self._keep_pauses(wanted) else Refusal.NOT_KEPT

    def _keep_pauses(self, wanted: dict[str, Deadline]) -> bool:
        if wanted != self._kept_pauses:
            try:
                self._memory.keep_pauses(wanted)
            except OSError:
                return False
            self._kept_pauses = wanted
        return True

    def fence_now(self, group: str) -> Refused | None:
        """Begin a fence. `fence_result` reports its outcome."""
        watch = self._watches.get(group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        if not watch.state.latched:
            watch.state = rules.demand_fence(watch.state)
            self._strike(watch, "the agent requested it")
        return None

    def fenced(self, group: str, now: Moment) -> Fenced | None:
        """Return the result of the group's fence once it is proven or has used up its fence_budget, or None until then."""
        watch = self._watches.get(group)
        if watch is None or watch.fence is None:
            return Fenced(0, 0) if watch is None else watch.last
        used_up = now.raw_ns - watch.fence.began.raw_ns >= watch.state.target.fence_budget_s * NANOSECONDS
        return Fenced(watch.fence.left, len(watch.fence.killed)) if used_up else None

    def report_on(self, group: str) -> Reply:
        """Return the state of this group."""
        watch = self._watches.get(group)
        return _refused(Refusal.UNKNOWN_GROUP) if watch is None else _report(group, watch)

    def report(self) -> Report:
        """Return the state of all groups."""
        return Report(tuple(_report(group, watch) for group, watch in self._watches.items()))

    # ------------------------------------------------------------------ enforcement

    def turn(self) -> None:
        """Run one iteration: first fence every group whose deadline has expired, and then poll the held services."""
        now = moment()
        for watch in self._watches.values():
            watch.state = rules.expire(watch.state, now)
            if watch.state.latched:
                self._strike(watch, "the lease expired")
        for group, watch in self._watches.items():
            self._finish(group, watch)
            if watch.fence is not None and watch.fence.is_patient:  # clients must not reach processes that cannot be killed
                self._take_addresses(group, watch)
        for watch in self._watches.values():
            if rules.must_hold(watch.state, now) and not watch.state.latched:
                self._look(watch, now)
        if now.raw_ns >= self._next_keep_ns:  # a fence ends a pause without waiting for the disk, so that is saved here
            wanted = {name: watch.state.deadline for name, watch in self._watches.items() if watch.state.suspended and watch.state.deadline}
            self._next_keep_ns = 0 if self._keep_pauses(wanted) else now.raw_ns + NANOSECONDS

    def _strike(self, watch: Watch, cause: str) -> None:
        """Make one attempt to kill the service's processes, if one is due."""
        now = moment()
        fence = watch.fence or Fence(now, cause)
        if now.raw_ns < fence.next_blow_ns:
            return
        target = watch.state.target
        try:
            seen = _blow(target)
            proof = 1
        except (OSError, MemoryError):
            # /proc could not be read, for lack of memory or descriptors. Nothing is proven, so try again.
            seen = ()
            proof = 0
        patient = now.raw_ns - fence.began.raw_ns > target.fence_budget_s * NANOSECONDS
        watch.fence = fence._replace(
            killed=fence.killed.union(seen),
            left=len(seen),
            clean_looks=0 if seen else fence.clean_looks + proof,
            next_blow_ns=moment().raw_ns + (PATIENT_BLOW_NS if patient else BLOW_NS),
            is_patient=patient,
        )

    def _finish(self, group: str, watch: Watch) -> None:
        """Clear the latch once two scans in a row have found no process. The fence is logged only after that."""
        fence = watch.fence
        if fence is None or fence.clean_looks < 2:
            return
        took_ms = (moment().raw_ns - fence.began.raw_ns) / MILLISECOND_NS
        epoch = watch.state.deadline.epoch if watch.state.deadline else watch.state.highest_epoch
        self._take_addresses(group, watch)
        watch.state = rules.prove_fenced(watch.state)
        watch.fence = watch.end = None
        watch.last = Fenced(0, len(fence.killed))
        watch.last_fence_ms = took_ms
        watch.fences += 1
        if watch.fences <= 10 or watch.fences & (watch.fences - 1) == 0:  # a service that keeps being restarted must not fill the log
            self._say(
                f"fenced {group} because {fence.cause} (epoch {epoch}, {len(fence.killed)} processes killed in {took_ms:.1f} ms, "
                f"fence number {watch.fences})"
            )

    def _take_addresses(self, group: str, watch: Watch) -> None:
        """Remove the VIPs. This follows the kill, so that the dying processes' last packets to clients still leave from those addresses."""
        for address in watch.state.target.addresses:
            refused = remove_address(address)
            if refused and refused != watch.refused:
                self._say(f"{group}: {refused}; the address will expire if the agent gave it a lifetime")
            watch.refused = refused

    def _look(self, watch: Watch, now: Moment) -> None:
        """Fence a held service if it is writable. A standby is never fenced here."""
        if now.raw_ns < watch.next_look_ns:
            return
        watch.next_look_ns = (now.raw_ns // LOOK_NS + 1) * LOOK_NS  # aligned, so that one wake-up serves all groups
        target = watch.state.target
        if target.kind != Kind.POSTGRES:
            self._look_at_place(watch, now)
            return
        if not says_production(target.data_dir):
            return
        if not lock_holder_lives(target.data_dir, target.uid):
            watch.next_look_ns = now.raw_ns + SLOW_LOOK_NS
            if now.raw_ns < watch.next_scan_ns:
                return
        watch.next_scan_ns = now.raw_ns + SCAN_NS
        writable = is_writable(target.data_dir, target.uid)
        if writable:
            watch.state = rules.demand_fence(watch.state)
            self._strike(watch, "it was writable without a valid lease")
        elif writable is None:
            watch.next_look_ns = now.raw_ns + SLOW_LOOK_NS

    def _look_at_place(self, watch: Watch, now: Moment) -> None:
        """Fence a held service other than Postgres if it is active.

        A directory target needs a scan of /proc, so it is polled less often.
        """
        if watch.state.target.kind in {Kind.FOLDER, Kind.NOTED}:
            watch.next_look_ns = now.raw_ns + SLOW_LOOK_NS
        if is_active(watch.state.target):
            watch.state = rules.demand_fence(watch.state)
            self._strike(watch, "it was active without a valid lease")

    def wait_ns(self, now: Moment) -> int:
        """Return the time until the next work is due, at most a second.

        With an armed deadline it is at most a quarter of fence_budget, because the wait does not advance during a system suspend.
        """
        return max(0, min((_wait_ns(watch, now) for watch in self._watches.values()), default=NANOSECONDS))

    def is_needed(self) -> str:
        """Return why the watchdog must not exit now, or an empty string: a fence is in progress, or an armed service may be writable."""
        for group, watch in self._watches.items():
            if watch.state.latched:
                return f"{group} is being fenced"
            if watch.state.deadline is not None and not watch.state.suspended and not _proven_not_writable(watch.state.target):
                return f"{group} may accept writes under the lease of epoch {watch.state.deadline.epoch}"
        return ""

    def longest_lease_left_ns(self, now: Moment) -> int:
        """Return the time until the last armed deadline, or 0 if none is armed."""
        deadlines = (watch.state.deadline for watch in self._watches.values())
        return max([0, *(rules.left_ns(deadline.at, now) for deadline in deadlines if deadline is not None)])

    def why_not_feed(self, now: Moment, timeout_ns: int) -> str:
        """Return why a device with this timeout should get no keepalive and reset the host, or an empty string if it should get one."""
        reasons = (why_not_feed(group, watch, now, timeout_ns) for group, watch in self._watches.items())
        return next(filter(None, reasons), "")

    def outlived_by(self, timeout_ns: int) -> str:
        """Return an armed group whose lease would end before a device with this timeout resets the host, or an empty string."""
        armed = (group for group, watch in self._watches.items() if watch.end is not None and longest_ns(watch) < timeout_ns)
        return next(armed, "")

    def is_fencing(self) -> bool:
        """Return whether a fence is in progress."""
        return any(watch.state.latched for watch in self._watches.values())

    def is_idle(self) -> bool:
        """Return whether nothing is armed, paused or being fenced."""
        return all(rules.is_idle(watch.state) for watch in self._watches.values())


def _wait_ns(watch: Watch, now: Moment) -> int:
    state = watch.state
    if state.latched:
        return watch.fence.next_blow_ns - now.raw_ns if watch.fence else 0
    if rules.must_hold(state, now):
        return watch.next_look_ns - now.raw_ns
    if state.deadline is None or state.suspended:
        return NANOSECONDS
    tick_ns = int(state.target.fence_budget_s * NANOSECONDS / 4)
    return min(NANOSECONDS, tick_ns, rules.left_ns(state.deadline.at, now))


def _same_place(one: Target, other: Target) -> bool:
    return bool(one.data_dir) and os.path.realpath(one.data_dir) == os.path.realpath(other.data_dir)


def _place(target: Target) -> tuple[str, str, int]:
    return target.kind, target.data_dir, target.uid


def _blow(target: Target) -> tuple[int, ...]:
    return strike(target.data_dir, target.uid) if target.kind == Kind.POSTGRES else strike_place(target)


def _proven_not_writable(target: Target) -> bool:
    return (is_writable(target.data_dir, target.uid) if target.kind == Kind.POSTGRES else is_active(target)) is False


def _refused(refusal: Refusal) -> Refused:
    return Refused(refusal.name.lower(), refusal.value)


def _report(group: str, watch: Watch) -> GroupReport:
    state = watch.state
    if state.latched:
        phase = "fencing"
    elif state.suspended:
        phase = "paused"
    else:
        phase = "held" if state.deadline is None else "armed"
    epoch, at, nonce = state.deadline or Deadline(0, Moment(0, 0), "")
    target = state.target
    return GroupReport(
        group=group,
        data_dir=target.data_dir,
        uid=target.uid,
        fence_budget_s=target.fence_budget_s,
        phase=phase,
        epoch=epoch,
        boot_ns=at.boot_ns,
        raw_ns=at.raw_ns,
        nonce=nonce,
        highest_epoch=state.highest_epoch,
        fences=watch.fences,
        last_fence_ms=round(watch.last_fence_ms, 3),
    )

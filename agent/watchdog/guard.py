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
"""Between two blows of one fence: a killed process needs about a millisecond to be gone."""
PATIENT_BLOW_NS = 50 * MILLISECOND_NS
"""The same once fence_budget is used up: the kernel cannot end something; striking faster would not help."""
LOOK_NS = 75 * MILLISECOND_NS
"""Between two looks at held services: a wake-up costs a quarter of a millisecond, and all of them less than 0.5 % of a core."""
SLOW_LOOK_NS = 250 * MILLISECOND_NS
"""The same while nothing runs (its start takes longer than that), or while it cannot be told what does (which costs a scan of /proc)."""
SCAN_NS = NANOSECONDS
"""Between two full scans of a held service whose lock file names nobody alive."""


class Memory(Protocol):
    """State that survives a restart of the watchdog. Both methods raise OSError, and then the previous state remains."""

    def keep_groups(self, groups: dict[str, Target]) -> None:
        """Save all groups durably."""

    def keep_pauses(self, pauses: dict[str, Deadline]) -> None:
        """Save the paused groups for this boot."""


class Guard:
    """Guards all groups. `say` receives the log lines."""

    def __init__(self, say: Callable[[str], None], memory: Memory) -> None:
        self._say = say
        self._memory = memory
        self._watches: dict[str, Watch] = {}
        self._kept_pauses: dict[str, Deadline] = {}
        self._next_keep_ns = 0

    # ------------------------------------------------------------------ what the agent asks

    def remember(self, groups: dict[str, Target], pauses: dict[str, Deadline]) -> None:
        """Hold these from now on: they were registered in an earlier life. Those that were paused in it stay so."""
        self._watches = {group: Watch(target) for group, target in groups.items()}
        self._kept_pauses = dict(pauses)
        for group, watch in self._watches.items():
            if group in pauses:
                watch.state = rules.recall_pause(watch.state, pauses[group])

    def register(self, request: Register) -> Reply:
        """Guard a service. Another target, or a target that another group has, only when the old one is idle.

        One that takes writes already comes with its first deadline: only where neither the group nor the place was ever guarded.

        What is armed goes along with a service that moved (a container made anew): its old place is proven empty.
        """
        target = Target(request.data_dir, request.uid, request.fence_budget_s, request.addresses, request.kind)
        watch = self._watches.get(request.group)
        first = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce) if request.epoch else None
        if watch is not None and first is not None:
            return _refused(Refusal.NOT_PROVEN)
        if watch is not None:
            watch.is_on_trial = False  # its agent counts on this registration: no release may undo it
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
        """Its registration is kept first: a restarted watchdog holds it. That may take until the deadline is over."""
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
        """Guard it no more."""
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
        """Arm or move a deadline, whichever fits by the rules."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        new = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce)
        is_new = rules.needs_proof(watch.state, new.epoch)
        if is_new and not may_kill(watch.state.target):  # registered in an earlier life, which may have had more rights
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
        """Begin a pause. It is kept first: one that this watchdog would not survive is none."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        return self._take(request.group, watch, lambda: rules.suspend(watch.state, request.epoch, moment()))

    def release(self, request: Release) -> Reply:
        """Disarm a service that is proven not writable; it is held from now on. One that ran before and got no lease is left as it ran."""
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
        """A pause that begins or ends by it is kept BEFORE it does; then judged anew: the deadline may have passed meanwhile."""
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
        """Begin a fence; `fenced` says how it goes."""
        watch = self._watches.get(group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        if not watch.state.latched:
            watch.state = rules.demand_fence(watch.state)
            self._strike(watch, "the agent requested it")
        return None

    def fenced(self, group: str, now: Moment) -> Fenced | None:
        """How the group's fence ended, once it is proven or has used up its fence_budget; None: not yet."""
        watch = self._watches.get(group)
        if watch is None or watch.fence is None:
            return Fenced(0, 0) if watch is None else watch.last
        used_up = now.raw_ns - watch.fence.began.raw_ns >= watch.state.target.fence_budget_s * NANOSECONDS
        return Fenced(watch.fence.left, len(watch.fence.killed)) if used_up else None

    def report_on(self, group: str) -> Reply:
        """What is armed in this group."""
        watch = self._watches.get(group)
        return _refused(Refusal.UNKNOWN_GROUP) if watch is None else _report(group, watch)

    def report(self) -> Report:
        """What is armed in all groups."""
        return Report(tuple(_report(group, watch) for group, watch in self._watches.items()))

    # ------------------------------------------------------------------ what is done without being asked

    def turn(self) -> None:
        """Fence what is due, in all groups, before anything else; then look after what is held."""
        now = moment()
        for watch in self._watches.values():
            watch.state = rules.expire(watch.state, now)
            if watch.state.latched:
                self._strike(watch, "the lease expired")
        for group, watch in self._watches.items():
            self._finish(group, watch)
            if watch.fence is not None and watch.fence.is_patient:  # what will not die must not be reached by its address
                self._take_addresses(group, watch)
        for watch in self._watches.values():
            if rules.must_hold(watch.state, now) and not watch.state.latched:
                self._look(watch, now)
        if now.raw_ns >= self._next_keep_ns:  # a fence ends a pause, and waits for no disk
            wanted = {name: watch.state.deadline for name, watch in self._watches.items() if watch.state.suspended and watch.state.deadline}
            self._next_keep_ns = 0 if self._keep_pauses(wanted) else now.raw_ns + NANOSECONDS

    def _strike(self, watch: Watch, cause: str) -> None:
        """One blow, if it is time for one."""
        now = moment()
        fence = watch.fence or Fence(now, cause)
        if now.raw_ns < fence.next_blow_ns:
            return
        target = watch.state.target
        try:
            seen = _blow(target)
            proof = 1
        except (OSError, MemoryError):
            # /proc could not be read (no memory, no descriptor): nothing is proven, strike again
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
        """Open the latch once the tree was seen dead, and only then speak."""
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
        if watch.fences <= 10 or watch.fences & (watch.fences - 1) == 0:  # a service that is started again and again must not fill the log
            self._say(
                f"fenced {group} because {fence.cause} (epoch {epoch}, {len(fence.killed)} processes killed in {took_ms:.1f} ms, "
                f"fence number {watch.fences})"
            )

    def _take_addresses(self, group: str, watch: Watch) -> None:
        """After the kill: what the dying processes say to their clients leaves with that address."""
        for address in watch.state.target.addresses:
            refused = remove_address(address)
            if refused and refused != watch.refused:
                self._say(f"{group}: {refused}; the address will expire if the agent gave it a lifetime")
            watch.refused = refused

    def _look(self, watch: Watch, now: Moment) -> None:
        """Fence a held service if it is writable. A standby never is."""
        if now.raw_ns < watch.next_look_ns:
            return
        watch.next_look_ns = (now.raw_ns // LOOK_NS + 1) * LOOK_NS  # the same moments for all groups: one wake-up for all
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
        """The same of a service that is no Postgres. A folder's processes are found by a scan of /proc only: seldom."""
        if watch.state.target.kind in {Kind.FOLDER, Kind.NOTED}:
            watch.next_look_ns = now.raw_ns + SLOW_LOOK_NS
        if is_active(watch.state.target):
            watch.state = rules.demand_fence(watch.state)
            self._strike(watch, "it was active without a valid lease")

    def wait_ns(self, now: Moment) -> int:
        """How long nothing will have to be done, at most a second. The wait stops in suspend, so never over a quarter of fence_budget."""
        return max(0, min((_wait_ns(watch, now) for watch in self._watches.values()), default=NANOSECONDS))

    def is_needed(self) -> str:
        """Why the watchdog must not end now, as a sentence; empty: it may. A deadline over a writable service, or a fence under way."""
        for group, watch in self._watches.items():
            if watch.state.latched:
                return f"{group} is being fenced"
            if watch.state.deadline is not None and not watch.state.suspended and not _proven_not_writable(watch.state.target):
                return f"{group} may accept writes under the lease of epoch {watch.state.deadline.epoch}"
        return ""

    def longest_lease_left_ns(self, now: Moment) -> int:
        """The time until the last armed deadline; 0 if none is armed."""
        deadlines = (watch.state.deadline for watch in self._watches.values())
        return max([0, *(rules.left_ns(deadline.at, now) for deadline in deadlines if deadline is not None)])

    def why_not_feed(self, now: Moment, timeout_ns: int) -> str:
        """Why a device that waits so long should reset this machine rather than be fed, as a sentence; empty: it should be fed."""
        reasons = (why_not_feed(group, watch, now, timeout_ns) for group, watch in self._watches.items())
        return next(filter(None, reasons), "")

    def outlived_by(self, timeout_ns: int) -> str:
        """An armed group whose leases are too short for a device that waits so long: it comes after their end. Empty: there is none."""
        armed = (group for group, watch in self._watches.items() if watch.end is not None and longest_ns(watch) < timeout_ns)
        return next(armed, "")

    def is_fencing(self) -> bool:
        """Whether a fence is under way."""
        return any(watch.state.latched for watch in self._watches.values())

    def is_idle(self) -> bool:
        """Whether nothing is armed, paused or being fenced."""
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
    phase = "fencing" if state.latched else "paused" if state.suspended else "held" if state.deadline is None else "armed"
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

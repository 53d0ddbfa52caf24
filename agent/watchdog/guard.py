"""Guards the registered groups. Each iteration fences those whose deadline has expired, then checks those without a deadline.

The order matters: kill first, then reply and log. Fencing makes one kill attempt per iteration instead of looping, so a group whose
processes will not exit never delays another group's deadline. deadline.py has the rules, process.py kills, suspension.py suspends,
and evidence.py detects writability. The kernel fence needs nothing from here, because it expires at the same deadline on its own.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Protocol

from agent.watchdog import deadline as rules
from agent.watchdog.address import remove_address
from agent.watchdog.deadline import NANOSECONDS, Deadline, GroupState, Moment, Refusal, Target, TargetKind
from agent.watchdog.disk_thread import DiskThread
from agent.watchdog.evidence import is_in_production, is_postmaster_alive, is_writable, require_no_hidden_postgres
from agent.watchdog.guarded_group import Fence, GuardedGroup, keepalive_objection, longest_lease_and_budget_ns
from agent.watchdog.host import read_clocks
from agent.watchdog.process import PidAndStartTime, is_alive, kill_once
from agent.watchdog.protocol import (
    MAX_GROUPS,
    Acknowledged,
    AllowSuspension,
    Continue,
    Done,
    Fenced,
    GroupReport,
    HandOver,
    Pause,
    Refused,
    Register,
    Release,
    Reply,
    Report,
    SuspendNow,
    SuspensionRequest,
)
from agent.watchdog.suspension import Suspension, suspension_objection
from agent.watchdog.targets import can_kill, is_active, kill_target

MILLISECOND_NS = 1_000_000
KILL_INTERVAL_NS = 2 * MILLISECOND_NS
"""The interval between the kill attempts of one fence. A killed process takes about a millisecond to exit."""
SLOW_KILL_INTERVAL_NS = 50 * MILLISECOND_NS
"""The interval once fence_budget is used up. The kernel cannot kill some process then, and faster attempts would not help."""
POLL_INTERVAL_NS = 75 * MILLISECOND_NS
"""The interval between polls of held services. A wake-up costs a quarter of a millisecond, so polling uses under 0.5 % of a core."""
SLOW_POLL_INTERVAL_NS = 250 * MILLISECOND_NS
"""The interval while nothing runs (a start takes longer than this), or while finding out what runs needs a scan of /proc."""
SCAN_INTERVAL_NS = NANOSECONDS
"""The interval between full scans of /proc for a held service whose lock file names no live process."""


class StateStore(Protocol):
    """State that survives a restart of the watchdog. Both methods raise OSError, and then the previous state remains."""

    def save_groups(self, groups: dict[str, Target]) -> None:
        """Save all groups durably."""

    def save_pauses(self, pauses: dict[str, Deadline]) -> None:
        """Save the paused groups for this boot."""


class Guard:
    """Guards all groups. `log` receives the log lines."""

    def __init__(self, log: Callable[[str], None], store: StateStore) -> None:
        self._log = log
        self._store = store
        self._watches: dict[str, GuardedGroup] = {}
        self._threads: dict[str, DiskThread] = {}
        self._saved_pauses: dict[str, Deadline] = {}
        self._next_save_ns = 0

    # ------------------------------------------------------------------ requests from the agent

    def restore(self, groups: dict[str, Target], pauses: dict[str, Deadline], deadlines: dict[str, Deadline]) -> None:
        """Resume guarding the groups that an earlier watchdog process had registered.

        Pauses and unexpired deadlines continue. The service of any other group is fenced if it is found writable.
        """
        self._watches = {group: GuardedGroup(target) for group, target in groups.items()}
        self._saved_pauses = dict(pauses)
        now = read_clocks()
        for group, watch in self._watches.items():
            if group in pauses:
                watch.state = rules.restore_pause(watch.state, pauses[group])
            elif group in deadlines:
                watch.state = rules.restore_deadline(watch.state, deadlines[group], now)
                watch.lease_end = watch.state.deadline and watch.state.deadline.at
                watch.longest_lease_ns = rules.remaining_ns(deadlines[group].at, now)

    def armed_deadlines(self) -> dict[str, Deadline]:
        """Return the deadlines that a restarted watchdog may continue. A first lease that may still be refused is not among them."""
        states = ((group, watch.state) for group, watch in self._watches.items() if not watch.is_provisional)
        return {group: state.deadline for group, state in states if state.deadline and rules.is_counting_down(state)}

    def register(self, request: Register) -> Reply:
        """Start guarding a service.

        A group may change its target, or take another group's, only while the old registration is idle. The exception is a service that has
        moved, such as a recreated container: its deadline moves with it, provided that the old target is proven not writable.

        A service that is already writable is registered with its first deadline. That is accepted only if neither the group nor the target
        was ever guarded.
        """
        target = Target(request.data_dir, request.uid, request.fence_budget_s, request.addresses, request.kind)
        watch = self._watches.get(request.group)
        first_deadline = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce) if request.epoch else None
        if watch is not None and first_deadline is not None:
            return _refused(Refusal.NOT_PROVEN)
        if watch is not None:
            watch.is_provisional = False  # the agent relies on this registration, so a release must not undo it
            if watch.state.target == target:
                return Done()
        if not can_kill(target):
            return _refused(Refusal.CANNOT_KILL)
        conflicting_groups = [
            name for name, other in self._watches.items() if name != request.group and _is_same_path(other.state.target, target)
        ]
        if first_deadline is not None:
            return _refused(Refusal.ARMED) if conflicting_groups else self._adopt(request.group, target, first_deadline)
        has_moved = watch is not None and _location(watch.state.target) != _location(target)
        abandons_writable_target = watch is not None and has_moved and not self._is_proven_not_writable(request.group)
        displaced_groups = [*conflicting_groups, request.group] if abandons_writable_target else conflicting_groups
        if not all(rules.is_idle(self._watches[name].state) for name in displaced_groups):
            return _refused(Refusal.ARMED)
        if watch is None and len(self._watches) - len(conflicting_groups) >= MAX_GROUPS:
            return _refused(Refusal.TOO_MANY)
        return self._store_registration(
            request.group, target, conflicting_groups, is_new=watch is None or (has_moved and rules.is_idle(watch.state))
        )

    def _adopt(self, group: str, target: Target, first_deadline: Deadline) -> Reply:
        """Guard an already writable service under its first deadline.

        The registration is saved first, so that a restarted watchdog holds the service. The deadline may expire during that write.
        """
        if len(self._watches) >= MAX_GROUPS:
            return _refused(Refusal.TOO_MANY)
        try:
            self._store.save_groups({name: watch.state.target for name, watch in self._watches.items()} | {group: target})
        except OSError:
            return _refused(Refusal.NOT_KEPT)
        result = rules.adopt(GroupState(target), first_deadline, read_clocks())
        if isinstance(result, Refusal):
            return _refused(result)
        watch = self._watches[group] = GuardedGroup(target)
        watch.state = result
        watch.lease_end = first_deadline.at
        watch.longest_lease_ns = rules.remaining_ns(first_deadline.at, read_clocks())
        watch.is_provisional = True
        return Done()

    def unregister(self, group: str) -> Reply:
        """Stop guarding a group that is paused or has no deadline. Repeating the request is harmless."""
        watch = self._watches.get(group)
        if watch is None:
            return Done()
        if not rules.is_idle(watch.state) and (watch.state.latched or not watch.state.paused):
            return _refused(Refusal.NOT_PAUSED)
        return self._unregister(group)

    def _unregister(self, group: str) -> Reply:
        """Stop guarding the group."""
        try:
            self._store.save_groups({name: watch.state.target for name, watch in self._watches.items() if name != group})
        except OSError:
            return _refused(Refusal.NOT_KEPT)
        del self._watches[group]
        return Done()

    def _store_registration(self, group: str, target: Target, conflicting_groups: list[str], *, is_new: bool) -> Reply:
        targets = {name: watch.state.target for name, watch in self._watches.items() if name not in conflicting_groups} | {group: target}
        try:
            self._store.save_groups(targets)
        except OSError:
            return _refused(Refusal.NOT_KEPT)
        for name in conflicting_groups:
            del self._watches[name]
        if is_new:
            self._watches[group] = GuardedGroup(target)
        watch = self._watches[group]
        watch.state = watch.state._replace(target=target)
        return Done()

    def hand_over(self, request: HandOver) -> Reply:
        """Arm or extend a deadline, according to the rules in deadline.py."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        deadline = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce)
        is_new_epoch = rules.needs_proof(watch.state, deadline.epoch)
        if is_new_epoch and not can_kill(watch.state.target):  # an earlier watchdog with more privileges may have registered it
            return _refused(Refusal.CANNOT_KILL)
        is_proven_not_writable = is_new_epoch and self._is_proven_not_writable(request.group)

        def transition() -> GroupState | Refusal:
            return rules.hand_over(watch.state, deadline, read_clocks(), proven_not_writable=is_proven_not_writable)

        result = self._transition_with_saved_pause(request.group, watch, transition)
        if isinstance(result, Refusal):
            return _refused(result)
        watch.is_provisional = False
        is_same_epoch = watch.state.deadline is not None and watch.state.deadline.epoch == deadline.epoch
        watch.state = result
        watch.lease_end = deadline.at
        watch.longest_lease_ns = max(watch.longest_lease_ns if is_same_epoch else 0, rules.remaining_ns(deadline.at, read_clocks()))
        return Acknowledged(deadline.epoch, deadline.at.boot_ns, deadline.at.raw_ns, deadline.nonce)

    def change_suspension(self, request: SuspensionRequest, sender: PidAndStartTime | None) -> Reply:
        """Allow, begin or end a suspension. No suspension outlives the agent process `sender`, if that is known."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        watch.agent_process = sender
        if isinstance(request, Continue):
            return self._continue(request, watch)
        return self._suspend(request, watch) if isinstance(request, SuspendNow) else self._allow_suspension(request, watch)

    def _allow_suspension(self, request: AllowSuspension, watch: GuardedGroup) -> Reply:
        try:
            objection = self._on_disk(request.group, suspension_objection, watch.state.target)
        except BlockingIOError:
            objection = "the server's directory does not respond"
        if objection:
            return Refused("host", objection)
        result = rules.allow_suspension(watch.state, request.epoch, max(0, int(request.limit_s * NANOSECONDS)), read_clocks())
        if isinstance(result, Refusal):
            return _refused(result)
        watch.state = result
        watch.spared_peers = request.spared_peers
        return Done()

    def _suspend(self, request: SuspendNow, watch: GuardedGroup) -> Reply:
        """Reply once the processes are stopped, which normally takes two scans. Their clients are disconnected afterwards."""
        result = rules.suspend(watch.state, request.epoch, read_clocks())
        if isinstance(result, Refusal):
            return _refused(result)
        watch.state = result
        while not watch.state.latched and not (watch.suspension and watch.suspension.is_stopped):  # a suspension has a time limit
            self._advance_suspension(request.group, watch, read_clocks())
        return _refused(Refusal.LATCHED) if watch.state.latched else Done()

    def _continue(self, request: Continue, watch: GuardedGroup) -> Reply:
        deadline = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce)
        result = rules.end_suspension(watch.state, deadline, read_clocks())
        if isinstance(result, Refusal):
            return _refused(result)
        suspension = watch.suspension or Suspension(watch.state.target, watch.spared_peers)
        try:
            watch.idle_backends = self._on_disk(request.group, suspension.end, deadline.at)
        except OSError as error:
            self._kill_suspended(request.group, watch, error)
            return Refused("host", f"cannot continue the server ({error.strerror})")
        watch.state = result
        watch.suspension = None
        watch.lease_end = deadline.at
        self._log(f"continued {request.group} after {(read_clocks().raw_ns - suspension.began.raw_ns) / NANOSECONDS:.1f} s")
        return Acknowledged(deadline.epoch, deadline.at.boot_ns, deadline.at.raw_ns, deadline.nonce)

    def pause(self, request: Pause) -> Reply:
        """Begin a pause. It is saved first, because a pause must survive a restart of the watchdog."""
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        return self._apply_transition(request.group, watch, lambda: rules.pause(watch.state, request.epoch, read_clocks()))

    def release(self, request: Release) -> Reply:
        """Remove the deadline of a service that is proven not writable.

        From then on, the service is fenced whenever it is found writable. An adopted primary whose first lease was refused is unregistered
        instead, and keeps running as before.
        """
        watch = self._watches.get(request.group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        if watch.is_provisional and not watch.state.latched:
            return self._unregister(request.group)
        watch.state = rules.abandon_suspension(watch.state)
        is_proven_not_writable = self._is_proven_not_writable(request.group)
        return self._apply_transition(
            request.group, watch, lambda: rules.disarm(watch.state, read_clocks(), proven_not_writable=is_proven_not_writable)
        )

    def _apply_transition(self, group: str, watch: GuardedGroup, transition: Callable[[], GroupState | Refusal]) -> Reply:
        result = self._transition_with_saved_pause(group, watch, transition)
        if isinstance(result, Refusal):
            return _refused(result)
        watch.state = result
        watch.lease_end = None
        return Done()

    def _transition_with_saved_pause(
        self, group: str, watch: GuardedGroup, transition: Callable[[], GroupState | Refusal]
    ) -> GroupState | Refusal:
        """Return the result of `transition`, after saving any pause that it begins or ends.

        The transition is evaluated again after the write, because the deadline may have passed meanwhile.
        """
        result = transition()
        if isinstance(result, Refusal) or result.paused == watch.state.paused:
            return result
        pauses = {name: deadline for name, deadline in self._saved_pauses.items() if name != group}
        if result.paused and result.deadline is not None:
            pauses[group] = result.deadline
        return transition() if self._save_pauses(pauses) else Refusal.NOT_KEPT

    def _save_pauses(self, pauses: dict[str, Deadline]) -> bool:
        if pauses != self._saved_pauses:
            try:
                self._store.save_pauses(pauses)
            except OSError:
                return False
            self._saved_pauses = pauses
        return True

    def fence_now(self, group: str) -> Refused | None:
        """Begin a fence. `fence_result` reports its outcome."""
        watch = self._watches.get(group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        if not watch.state.latched:
            watch.state = rules.begin_fence(watch.state)
            self._attempt_kill(group, watch, "the agent requested it")
        return None

    def fence_result(self, group: str, now: Moment) -> Fenced | None:
        """Return the result of the group's fence once it is proven or has used up its fence_budget, or None until then."""
        watch = self._watches.get(group)
        if watch is None or watch.fence is None:
            return Fenced(0, 0) if watch is None else watch.last_result
        is_budget_used_up = now.raw_ns - watch.fence.began.raw_ns >= watch.state.target.fence_budget_s * NANOSECONDS
        return Fenced(watch.fence.left, len(watch.fence.killed)) if is_budget_used_up else None

    def adopt(self, group: str) -> Reply:
        """Return the state of this group to an agent that has started. That agent cannot continue a suspended service."""
        watch = self._watches.get(group)
        if watch is None:
            return _refused(Refusal.UNKNOWN_GROUP)
        watch.state = rules.abandon_suspension(watch.state)
        return _report(group, watch)

    def report(self) -> Report:
        """Return the state of all groups."""
        return Report(tuple(_report(group, watch) for group, watch in self._watches.items()))

    # ------------------------------------------------------------------ enforcement

    def enforce(self) -> None:
        """Run one iteration: first fence every group whose deadline has expired, and then poll the held services."""
        now = read_clocks()
        for group, watch in self._watches.items():
            watch.state = rules.expire(watch.state, now)
            if watch.state.suspended_until is not None and watch.agent_process is not None and not is_alive(watch.agent_process):
                watch.state = rules.abandon_suspension(watch.state)
            if watch.state.latched:
                self._attempt_kill(group, watch, "the lease expired")
            elif watch.state.suspended_until is not None:
                self._advance_suspension(group, watch, now)
            else:
                watch.idle_backends.advance(now)
        for group, watch in self._watches.items():
            self._finish_fence(group, watch)
            if watch.fence is not None and watch.fence.is_over_budget:  # clients must not reach processes that cannot be killed
                self._remove_addresses(group, watch)
        for group, watch in self._watches.items():
            if rules.must_hold(watch.state, now) and not watch.state.latched:
                self._poll_held_service(group, watch, now)
        if now.raw_ns >= self._next_save_ns:  # a fence ends a pause without waiting for the disk, so that is saved here
            pauses = {name: watch.state.deadline for name, watch in self._watches.items() if watch.state.paused and watch.state.deadline}
            self._next_save_ns = 0 if self._save_pauses(pauses) else now.raw_ns + NANOSECONDS

    def _advance_suspension(self, group: str, watch: GuardedGroup, now: Moment) -> None:
        """Do the next step of a suspension, if one is due. Any failure turns it into a kill."""
        suspension = watch.suspension = watch.suspension or Suspension(watch.state.target, watch.spared_peers)
        was_complete = suspension.is_complete
        if was_complete and now.raw_ns < watch.next_poll_ns:
            return
        watch.next_poll_ns = now.raw_ns + POLL_INTERVAL_NS
        try:
            self._on_disk(group, Suspension.advance, suspension)
        except (OSError, MemoryError) as error:
            self._kill_suspended(group, watch, error)
            return
        if suspension.is_stopped:
            watch.lease_end = None
        if suspension.has_addresses and (was_complete or suspension.has_used(1.0)):  # one poll later, so that clients can answer a FIN
            suspension.has_addresses = False
            self._remove_addresses(group, watch)
        if suspension.is_complete and not was_complete:
            stopped = f"{len(suspension.pids)} processes stopped in {(suspension.stopped_after_ns or 0) / MILLISECOND_NS:.1f} ms"
            duration_ms = (read_clocks().raw_ns - suspension.began.raw_ns) / MILLISECOND_NS
            self._log(f"suspended {group} because the lease expired ({stopped}, clients disconnected after {duration_ms:.1f} ms)")

    def _kill_suspended(self, group: str, watch: GuardedGroup, error: OSError | MemoryError) -> None:
        watch.state = rules.begin_fence(watch.state)
        self._attempt_kill(group, watch, f"the lease expired, and {getattr(error, 'strerror', None) or 'the suspension failed'}")

    def _attempt_kill(self, group: str, watch: GuardedGroup, cause: str) -> None:
        """Make one attempt to kill the service's processes, if one is due."""
        now = read_clocks()
        watch.suspension = None
        watch.idle_backends.pids.clear()
        fence = watch.fence or Fence(now, cause)
        if now.raw_ns < fence.next_attempt_ns:
            return
        target = watch.state.target
        try:
            pids = self._on_disk(group, _kill_once, target, may_be_late=True)
            completed_scans = 1
        except OSError, MemoryError:
            # The directory stalls, or /proc could not be read for lack of memory, descriptors or permission. Nothing is proven yet.
            pids = ()
            completed_scans = 0
        is_over_budget = now.raw_ns - fence.began.raw_ns > target.fence_budget_s * NANOSECONDS
        watch.fence = fence._replace(
            killed=fence.killed.union(pids),
            left=len(pids),
            empty_scans=0 if pids else fence.empty_scans + completed_scans,
            next_attempt_ns=read_clocks().raw_ns + (SLOW_KILL_INTERVAL_NS if is_over_budget else KILL_INTERVAL_NS),
            is_over_budget=is_over_budget,
        )

    def _finish_fence(self, group: str, watch: GuardedGroup) -> None:
        """Clear the latch once two scans in a row have found no process. The fence is logged only after that."""
        fence = watch.fence
        if fence is None or fence.empty_scans < 2:
            return
        duration_ms = (read_clocks().raw_ns - fence.began.raw_ns) / MILLISECOND_NS
        epoch = watch.state.deadline.epoch if watch.state.deadline else watch.state.highest_epoch
        self._remove_addresses(group, watch)
        watch.state = rules.mark_fenced(watch.state)
        watch.fence = watch.lease_end = None
        watch.last_result = Fenced(0, len(fence.killed))
        watch.last_fence_ms = duration_ms
        watch.fence_count += 1
        if (
            watch.fence_count <= 10 or watch.fence_count & (watch.fence_count - 1) == 0
        ):  # a service that keeps being restarted must not fill the log
            self._log(
                f"fenced {group} because {fence.cause} (epoch {epoch}, {len(fence.killed)} processes killed in {duration_ms:.1f} ms, "
                f"fence number {watch.fence_count})"
            )

    def _remove_addresses(self, group: str, watch: GuardedGroup) -> None:
        """Remove the VIPs. This follows the kill, so that the dying processes' last packets to clients still leave from those addresses."""
        for address in watch.state.target.addresses:
            problem = remove_address(address)
            if problem and problem != watch.address_problem:
                self._log(f"{group}: {problem}; the address will expire if the agent gave it a lifetime")
            watch.address_problem = problem

    def _poll_held_service(self, group: str, watch: GuardedGroup, now: Moment) -> None:
        """Fence a service that has no valid deadline if it is writable.

        A standby is never fenced here.
        """
        if now.raw_ns < watch.next_poll_ns:
            return
        watch.next_poll_ns = (now.raw_ns // POLL_INTERVAL_NS + 1) * POLL_INTERVAL_NS  # aligned, so that one wake-up serves all groups
        try:
            state = self._on_disk(group, _forbidden_state, watch, may_be_late=True)
        except BlockingIOError:
            return
        if state:
            watch.state = rules.begin_fence(watch.state)
            self._attempt_kill(group, watch, f"it was {state} without a valid lease")

    def _is_proven_not_writable(self, group: str) -> bool:
        try:
            return self._on_disk(group, _is_writable, self._watches[group].state.target) is False
        except BlockingIOError:
            return False

    def _on_disk[A, T](self, group: str, function: Callable[[A], T], argument: A, *, may_be_late: bool = False) -> T:
        """Make a call that touches a group's directory. If that stalls and there are other groups to guard, raise BlockingIOError."""
        if group not in self._threads:
            if len(self._watches) == 1:
                return function(argument)
            try:
                self._threads[group] = DiskThread()
            except RuntimeError, MemoryError:
                return function(argument)
        return self._threads[group].call(function, argument, may_be_late=may_be_late)

    def wait_ns(self, now: Moment) -> int:
        """Return the time until the next work is due, at most a second.

        With an armed deadline it is at most a quarter of fence_budget, because the wait does not advance during a system suspend.
        """
        return max(0, min((_wait_ns(watch, now) for watch in self._watches.values()), default=NANOSECONDS))

    def abandon_suspensions(self) -> None:
        """Kill the suspended services, which no other process could continue, and leave no process of the others stopped."""
        for watch in self._watches.values():
            if watch.state.suspended_until is None and not watch.state.latched:
                watch.idle_backends.continue_next(len(watch.idle_backends.pids))
            watch.state = rules.abandon_suspension(watch.state)

    def exit_blocker(self) -> str:
        """Return why the watchdog must not exit now, or an empty string: a fence is in progress, or an armed service may be writable."""
        for group, watch in self._watches.items():
            if watch.state.latched:
                return f"{group} is being fenced"
            if watch.state.deadline is not None and not watch.state.paused and not self._is_proven_not_writable(group):
                return f"{group} may accept writes under the lease of epoch {watch.state.deadline.epoch}"
        return ""

    def longest_lease_remaining_ns(self, now: Moment) -> int:
        """Return the time until the last armed deadline, or 0 if none is armed."""
        deadlines = (watch.state.deadline for watch in self._watches.values())
        return max([0, *(rules.remaining_ns(deadline.at, now) for deadline in deadlines if deadline is not None)])

    def keepalive_objection(self, now: Moment, timeout_ns: int) -> str:
        """Return why the hardware watchdog should get no keepalive and so reset the host, or an empty string if it should get one.

        `timeout_ns` is the device's timeout.
        """
        reasons = (keepalive_objection(group, watch, now, timeout_ns) for group, watch in self._watches.items())
        return next(filter(None, reasons), "")

    def group_with_shorter_lease(self, timeout_ns: int) -> str:
        """Return an armed group whose lease would end before a device with this timeout resets the host, or an empty string."""
        armed = (
            group
            for group, watch in self._watches.items()
            if watch.lease_end is not None and longest_lease_and_budget_ns(watch) < timeout_ns
        )
        return next(armed, "")

    def is_fencing(self) -> bool:
        """Return whether a fence is in progress."""
        return any(watch.state.latched for watch in self._watches.values())

    def is_idle(self) -> bool:
        """Return whether nothing is armed, paused or being fenced."""
        return all(rules.is_idle(watch.state) for watch in self._watches.values())


def _wait_ns(watch: GuardedGroup, now: Moment) -> int:
    state = watch.state
    if state.latched:
        return watch.fence.next_attempt_ns - now.raw_ns if watch.fence else 0
    if state.suspended_until is not None:
        return watch.next_poll_ns - now.raw_ns if watch.suspension and watch.suspension.is_complete else 0
    if watch.idle_backends.pids:
        return KILL_INTERVAL_NS
    if rules.must_hold(state, now):
        return watch.next_poll_ns - now.raw_ns
    if state.deadline is None or state.paused:
        return NANOSECONDS
    tick_ns = int(state.target.fence_budget_s * NANOSECONDS / 4)
    return min(NANOSECONDS, tick_ns, rules.remaining_ns(state.deadline.at, now))


def _is_same_path(target: Target, other: Target) -> bool:
    return bool(target.data_dir) and os.path.realpath(target.data_dir) == os.path.realpath(other.data_dir)


def _location(target: Target) -> tuple[str, str, int]:
    return target.kind, target.data_dir, target.uid


def _kill_once(target: Target) -> tuple[int, ...]:
    if target.kind != TargetKind.POSTGRES:
        return kill_target(target)
    if not (pids := kill_once(target.data_dir, target.uid)):
        require_no_hidden_postgres(target.data_dir)
    return pids


def _is_writable(target: Target) -> bool | None:
    return is_writable(target.data_dir, target.uid) if target.kind == TargetKind.POSTGRES else is_active(target)


def _forbidden_state(watch: GuardedGroup) -> str:
    """Return "writable" or "active" if a held service must be fenced, and otherwise "". Scans of /proc postpone the next poll."""
    target = watch.state.target
    now_ns = read_clocks().raw_ns
    if target.kind != TargetKind.POSTGRES:
        if target.kind in {TargetKind.FOLDER, TargetKind.NOTED}:
            watch.next_poll_ns = now_ns + SLOW_POLL_INTERVAL_NS
        return "active" if is_active(target) else ""
    if not is_in_production(target.data_dir):
        return ""
    if not is_postmaster_alive(target.data_dir, target.uid):
        watch.next_poll_ns = now_ns + SLOW_POLL_INTERVAL_NS
        if now_ns < watch.next_scan_ns:
            return ""
    watch.next_scan_ns = now_ns + SCAN_INTERVAL_NS
    writable = is_writable(target.data_dir, target.uid)
    if writable is None:
        watch.next_poll_ns = now_ns + SLOW_POLL_INTERVAL_NS
    return "writable" if writable else ""


def _refused(refusal: Refusal) -> Refused:
    return Refused(refusal.name.lower(), refusal.value)


def _report(group: str, watch: GuardedGroup) -> GroupReport:
    state = watch.state
    if state.latched:
        phase = "fencing"
    elif state.suspended_until is not None:
        phase = "suspended"
    elif state.paused:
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
        fences=watch.fence_count,
        last_fence_ms=round(watch.last_fence_ms, 3),
    )

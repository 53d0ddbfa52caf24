"""The guard's state for one group: its deadline, any fencing in progress, and whether the watchdog device may be fed.

This module only holds and evaluates state.
"""

from __future__ import annotations

from typing import NamedTuple

from agent.watchdog.deadline import NANOSECONDS, GroupState, Moment, Target
from agent.watchdog.process import PidAndStartTime
from agent.watchdog.protocol import Fenced
from agent.watchdog.suspension import IdleBackends, Suspension


class Fence(NamedTuple):
    """A fence in progress."""

    began: Moment
    cause: str
    killed: frozenset[int] = frozenset()
    left: int = 0
    empty_scans: int = 0
    """The number of consecutive scans that found no process. Two are needed, because one may miss the child of an exiting parent."""
    next_attempt_ns: int = 0
    is_over_budget: bool = False
    """Whether fence_budget is used up, so that kill attempts are made less often."""


class GuardedGroup:
    """One group's deadline `state` and fencing progress."""

    def __init__(self, target: Target) -> None:
        self.state = GroupState(target)
        self.fence: Fence | None = None
        self.suspension: Suspension | None = None
        self.idle_backends = IdleBackends([])
        self.spared_peers: tuple[str, ...] = ()
        self.agent_process: PidAndStartTime | None = None
        """The agent that has allowed the suspension. No other process would continue the service."""
        self.last_result = Fenced(0, 0)
        self.fence_count = 0
        self.last_fence_ms = 0.0
        self.next_poll_ns = 0
        self.next_scan_ns = 0
        self.address_problem = ""
        """Why the last removal of an address failed. It is kept so that it is logged only once."""
        self.lease_end: Moment | None = None
        """The last deadline that was handed over. Unlike `state.deadline`, it is kept until a fence or suspension is proven."""
        self.is_provisional = False
        """Whether the service was adopted while running and has had only its first deadline, so that its lease may still be refused."""
        self.longest_lease_ns = 0
        """The longest remaining lease time that was handed over in this epoch."""


def longest_lease_and_budget_ns(watch: GuardedGroup) -> int:
    """Return fence_budget plus the longest remaining lease time that the agent has sent to the watchdog in this epoch."""
    return watch.longest_lease_ns + _budget_ns(watch)


def keepalive_objection(group: str, watch: GuardedGroup, now: Moment, timeout_ns: int) -> str:
    """Return why the hardware watchdog must get no keepalive now because of this group, or an empty string if it should get one.

    A keepalive postpones the reset of the host until `now + timeout_ns`, which must be before the lease and fence_budget have ended. A
    device whose timeout is too long for every lease of this epoch cannot guarantee that, so it gets keepalives until a fence fails.
    """
    if watch.fence is not None and now.raw_ns - watch.fence.began.raw_ns > _budget_ns(watch):
        return f"fencing of {group} has exceeded fence_budget"
    if watch.lease_end is None or timeout_ns > longest_lease_and_budget_ns(watch):
        return ""
    remaining_ns = min(watch.lease_end.boot_ns - now.boot_ns, watch.lease_end.raw_ns - now.raw_ns)
    return f"the lease of {group} has not been renewed" if remaining_ns + _budget_ns(watch) < timeout_ns else ""


def _budget_ns(watch: GuardedGroup) -> int:
    return int(watch.state.target.fence_budget_s * NANOSECONDS)

"""Closes the requests that this agent has stored and that no leader finishes.

A leader counts a request's time from when it first sees it, so one that returns hours later would otherwise carry it out.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from agent.coordination import intents
from agent.coordination.coordinator import Coordinator
from agent.decision.context import INTENT_TIMEOUT_S
from agent.decision.election.quorum import is_fresh
from agent.decision.view import IntentKind, View
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling

LEADER_WAIT_S = 30.0
"""How long a request with an obstacle waits. That is enough for a restart of the leader's agent."""
TIMEOUT_S = INTENT_TIMEOUT_S + LEADER_WAIT_S
POLL_S = 2.0
RETRY_S = 3600.0
"""For how long this agent tries to close a request while the coordinator is unreachable."""


def obstacle_to(kind: IntentKind, view: View | None, now: Instant) -> str:
    """Return why no agent can carry out a request of this kind, and what to do, or an empty string."""
    if kind is not IntentKind.RESUME or view is None or (record := view.lease.record) is None or not record.paused:
        return ""
    leader = view.members.get(record.holder)
    if record.holder == view.node or (leader is not None and is_fresh(leader, view.group.renew_s, now)):
        return ""
    return (
        f"only the leader can end a pause, and the agent on {record.holder} is unreachable. "
        f"Start it and resume then or, if its host is lost, recover the group. See: quorate status {view.group.name}"
    )


async def expire_unless_finished(coordinator: Coordinator, clock: Clock, group: str, identity: str, obstacle: Callable[[], str]) -> None:
    """Wait until the request, which has just been stored, is overdue, and then close it unless it has finished."""
    stored_at = clock.now()
    await asyncio.sleep(LEADER_WAIT_S)
    async for _ in Polling(RETRY_S, POLL_S):
        waited_s = observer_elapsed_s(stored_at, clock.now())
        cause = obstacle() or (f"no leader has finished it. See: quorate status {group}" if waited_s >= TIMEOUT_S else "")
        with contextlib.suppress(CoordinationError):
            if cause and await intents.expire(coordinator, group, identity, f"the request expired after {waited_s:.0f} s: {cause}"):
                return

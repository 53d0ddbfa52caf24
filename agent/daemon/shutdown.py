"""Hands this node's groups over before the agent exits. decision/shutdown.py has the rules.

SIGTERM only ends the agent, so that a restart disturbs nothing. The agent's systemd unit sends one of the signals below before it.
"""

from __future__ import annotations

import signal
from collections.abc import Mapping
from enum import Enum

import structlog

from agent.group.loop import GroupLoop
from agent.toolkit.polling import Polling
from agent.toolkit.system import sd_notify

log = structlog.get_logger()

POLL_S = 0.05
TIMEOUT_S = 900.0
"""The time limit for the whole shutdown. Each stop command has its own, shorter timeout."""
SYSTEMD_EXTENSION_S = 30


class Scope(Enum):
    """What is about to stop, by the signal that announces it."""

    HOST = signal.SIGUSR1
    """The host: every service is stopped, even in a paused group."""
    WATCHDOG = signal.SIGUSR2
    """The agent and the watchdog: a primary is stopped, because it would have no fence. Standbys and paused groups keep running."""


async def shut_down(groups: Mapping[str, GroupLoop], scope: Scope) -> None:
    """Shut down the groups affected by a stop of `scope` (the host or the watchdog), and wait up to TIMEOUT_S for them to finish."""
    affected = {name: loop for name, loop in groups.items() if scope is Scope.HOST or _needs_its_watchdog(loop)}
    for name, loop in affected.items():
        log.info("shutdown.started", group=name, sentence=f"leaving {name} because the {scope.name.lower()} is about to stop")
        loop.begin_shutdown()
    async for _ in Polling(TIMEOUT_S, POLL_S):
        affected = {name: loop for name, loop in affected.items() if not loop.has_shut_down and loop.task_error is None}
        if not affected:
            return
        sd_notify.notify(f"EXTEND_TIMEOUT_USEC={SYSTEMD_EXTENSION_S * 1_000_000}")
    log.error("shutdown.timed_out", sentence=f"gave up stopping {', '.join(affected)} after {TIMEOUT_S:g} s")


def _needs_its_watchdog(loop: GroupLoop) -> bool:
    held_lease = loop.context.runtime_state.held_lease
    return held_lease is not None and not held_lease.stays_paused

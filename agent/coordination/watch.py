"""The loop with which everything outside a group's control loop follows keys in the coordinator."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from enum import Enum, auto

from agent.coordination.coordinator import Coordinator, Snapshot
from agent.toolkit.errors import CoordinationError
from agent.toolkit.repeated_warning import RepeatedWarning

READ_TIMEOUT_S = 5.0
WAIT_TIMEOUT_S = 10.0
RETRY_DELAY_S = 1.0


class Then(Enum):
    """What a watch does after a snapshot has been handled."""

    WAIT = auto()
    """Block until the keys change, or until the timeout."""
    READ = auto()
    """Read them again at once."""
    STOP = auto()


async def watch(
    coordinator: Coordinator,
    key_prefix: str,
    on_snapshot: Callable[[Snapshot], Awaitable[Then]],
    warning: RepeatedWarning,
    *,
    on_error: Callable[[], None] = lambda: None,
    timeout_s: float = WAIT_TIMEOUT_S,
) -> None:
    """Pass the keys under the prefix to `on_snapshot`, until it returns STOP or the task is cancelled.

    A CoordinationError, also from `on_snapshot`, is logged and reported to `on_error`. After a delay the keys are then read without
    blocking, so that the end of an outage is seen even if they have not changed.
    """
    index: int | None = None
    while True:
        try:
            snapshot = await (
                coordinator.read(key_prefix, READ_TIMEOUT_S) if index is None else coordinator.wait(key_prefix, index, timeout_s)
            )
            then = await on_snapshot(snapshot)
        except CoordinationError as error:
            warning.warn(str(error))
            on_error()
            index = None
            await asyncio.sleep(RETRY_DELAY_S)
            continue
        warning.clear()
        if then is Then.STOP:
            return
        index = snapshot.index if then is Then.WAIT else None

"""The agent's entry point to notifications. The implementation is imported only if a channel is configured."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from agent.configuration.model import Configuration
from agent.monitoring.context import SubsystemContext
from agent.reporting.metrics import Metrics
from agent.reporting.status import StatusDocument
from agent.toolkit.background_import import import_in_thread

if TYPE_CHECKING:
    from agent.notifications.notifier import Notifier


class Notifications:
    """The notifications of one node."""

    def __init__(self, context: SubsystemContext, metrics: Metrics, status: Callable[[], StatusDocument]) -> None:
        self._dependencies = (context, metrics, status)
        self._notifier: Notifier | None = None

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration."""
        if self._notifier is None and configuration.notifications:
            await import_in_thread("agent.notifications.notifier")
            from agent.notifications.notifier import Notifier  # noqa: PLC0415 - see above

            self._notifier = Notifier(*self._dependencies)
        if self._notifier is not None:
            await self._notifier.reconfigure(configuration)

    @property
    def problems(self) -> tuple[str, ...]:
        """One message for each channel to which this node could not deliver its last notification."""
        by_channel = {} if self._notifier is None else self._notifier.problems
        return tuple(f"the last notification to channel {name} was not delivered: {problem}" for name, problem in by_channel.items())

    async def stop(self) -> None:
        """Stop sending notifications."""
        if self._notifier is not None:
            await self._notifier.stop()

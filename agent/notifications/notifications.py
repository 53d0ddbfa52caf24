"""The agent's entry point to notifications. The implementation is imported only if a channel is configured."""

from __future__ import annotations

from collections.abc import Callable

from agent.configuration.model import Configuration
from agent.monitoring.context import SubsystemContext
from agent.reporting.metrics import Metrics
from agent.reporting.status import StatusDocument
from agent.toolkit.background_import import import_in_thread
lazy from agent.notifications.notifier import Notifier


class Notifications:
    """The notifications of one node."""

    def __init__(self, context: SubsystemContext, metrics: Metrics, status: Callable[[], StatusDocument]) -> None:
        self._dependencies = (context, metrics, status)
        self._notifier: Notifier | None = None

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration."""
        if self._notifier is None and configuration.notifications:
            await import_in_thread("agent.notifications.notifier")
            self._notifier = Notifier(*self._dependencies)
        if self._notifier is not None:
            await self._notifier.reconfigure(configuration)

    def delivery_error(self, channel: str) -> str:
        """Return why the channel did not accept this node's last message, or "" if it did."""
        return "" if self._notifier is None else self._notifier.delivery_error(channel)

    async def stop(self) -> None:
        """Stop sending notifications."""
        if self._notifier is not None:
            await self._notifier.stop()

"""What a notification needs in order to reach a person."""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.configuration.notification_files import unusable_reason
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition
from agent.toolkit.threads import in_thread


@precondition(
    Scope.NODE,
    Severity.WARNING,
    consequence="",
    remedy="Repair the channel, and test it with `quorate notify test`",
    applies=lambda context: context.configuration.notifications,
    needs_agent=True,
    every_s=5.0,
    confirm_s=0.0,
)
async def channel_delivery(context: Context) -> AsyncIterator[Observation]:
    """Each notification channel has its files and its library, and has accepted its last message."""
    assert context.agent is not None
    channels = context.configuration.notifications
    for name in sorted(channels, key=lambda name: channels[name].has_files):  # so that a hung disk does not hide the others
        channel = channels[name]
        problem = await in_thread(unusable_reason, channel) if channel.has_files else ""
        if problem := problem or context.agent.delivery_error(name):
            yield failed(name, f"{context.node} cannot deliver notifications to channel {name}: {problem}")
        else:
            yield passed(name)

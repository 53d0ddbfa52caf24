"""`quorate notify test` sends a test notification. It needs no running agent."""

from __future__ import annotations

import asyncio
from typing import Annotated

import typer

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import Refused
from agent.cli.options import ConfigOption, NodeOption, echo, load_configuration, local_node, require_known
from agent.configuration.sections.notifications import Channel
from agent.notifications.notices import Notice, Stage, build_message
from agent.notifications.transports import DeliveryResult, build_transport, send_to_all
from agent.reporting.status import Level
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError

app = typer.Typer(help="Test notification channels.", no_args_is_help=True)


@app.callback()
def notify() -> None:
    """Test notification channels."""


@app.command(name="test")
def send_test(
    channel: Annotated[str | None, typer.Argument(metavar="CHANNEL", help="Channel to test (default: all).", show_default=False)] = None,
    config: ConfigOption = DEFAULT_FILE,
    node: NodeOption = None,
) -> None:
    """Send a test notification.

    Prints the result for each address, and exits 0 only if all deliveries succeeded.

    Example: quorate notify test ops
    """
    configuration = load_configuration(config)
    configured = configuration.notifications
    if channel is not None:
        require_known("channel", channel, configured)
    if not configured:
        raise UsageError(f"{config} configures no notification channels. See docs/notifications.md")
    selected = {name: settings for name, settings in configured.items() if channel in (None, name)}
    results = asyncio.run(_send_test_notice(selected, local_node(configuration, node)))
    for name, result in results:
        echo(f"{name}: {'delivered to' if result.is_delivered else 'NOT delivered to'} {result.label} ({result.sentence})")
    failed = sorted({name for name, result in results if not result.is_delivered})
    if failed:
        raise Refused(f"delivery failed for {', '.join(failed)}")


async def _send_test_notice(channels: dict[str, Channel], node: str) -> list[tuple[str, DeliveryResult]]:
    """Send a test notification to each channel, and return the channel name and delivery result of each address."""
    wall_s = SystemClock().wall_s()
    notice = Notice(
        "notify.test", node, Stage.HAPPENED, Level.GOOD, f"This is a test notification from quorate on {node}. No action is needed.", wall_s
    )
    message = build_message("test", node, wall_s, "", (notice,))
    results = await asyncio.gather(*(send_to_all(build_transport(channel, node), message, wall_s) for channel in channels.values()))
    return [(name, result) for name, channel_results in zip(channels, results, strict=True) for result in channel_results]

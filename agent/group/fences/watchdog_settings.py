"""This node's watchdog settings: whether one is required, what starts it, and which device it feeds. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.configuration.group_spec import group_spec_of
from agent.configuration.model import Configuration
from agent.decision.group import FenceLayer
from agent.group.fences.watchdog_client import NO_DEVICE
from agent.watchdog.protocol import UseDevice


def may_start_watchdog(environment: Mapping[str, str]) -> bool:
    """Return whether the agent may start a missing watchdog. It may not if systemd runs one, since both would race to restart it."""
    return environment.get("QUORATE_WATCHDOG") != "unit"


def watchdog_device(configuration: Configuration, node: str) -> UseDevice:
    """Return the hardware watchdog device that resets this node's machine, or NO_DEVICE."""
    settings = configuration.nodes[node].watchdog
    return NO_DEVICE if settings is None else UseDevice(str(settings.device), round(settings.timeout))


def needs_watchdog(configuration: Configuration, node: str) -> bool:
    """Return whether this node is a member of a group that requires the watchdog."""
    specs = (group_spec_of(configuration, name) for name in configuration.groups)
    return any(node in spec.members and FenceLayer.WATCHDOG in spec.required_fences for spec in specs)

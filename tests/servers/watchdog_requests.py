"""Watchdog requests that only tests make, sent over the agent's connection to the watchdog."""

from __future__ import annotations

from agent.group.fences.watchdog_client import WatchdogClient
from agent.watchdog import protocol

TIMEOUT_S = 2.0


async def reports_of(client: WatchdogClient) -> tuple[protocol.GroupReport, ...]:
    """Return the reports of all groups that the watchdog guards."""
    return (await client._request(protocol.Status(), protocol.Report, TIMEOUT_S)).groups


async def fence_now(client: WatchdogClient, group: str) -> protocol.Fenced:
    """Kill the service now. The reply comes when it is proven dead, or after its fence_budget."""
    return await client._request(protocol.FenceNow(group), protocol.Fenced, TIMEOUT_S)

"""Queries the demo's agents over HTTP, as any other client would."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping

import aiohttp

from agent.reporting.status import GroupStatus, Role, StatusDocument, StatusUnreadable, from_json
from agent.toolkit.clients.http_session import open_session
from agent.toolkit.errors import QuorateError
from agent.toolkit.polling import Polling

POLL_S = 0.1
REQUEST_TIMEOUT_S = 1.0


class NotReady(QuorateError):
    """The group did not come up in time."""


async def fetch_status(address: str) -> StatusDocument | None:
    """Return an agent's status document, or None if the agent does not respond or its reply is invalid."""
    with contextlib.suppress(aiohttp.ClientError, TimeoutError, OSError, StatusUnreadable):
        async with (
            asyncio.timeout(REQUEST_TIMEOUT_S),
            open_session() as session,
            session.get(f"http://{address}/api/v1/status") as response,
        ):
            return from_json(await response.read())
    return None


async def member_errors(api: Mapping[str, str]) -> dict[str, str]:
    """Return the error that each agent reports for its own member."""
    statuses = {name: await fetch_status(address) for name, address in api.items()}
    return {
        name: f"{name} reports: {member.last_error or member.problem}"
        for name, status in statuses.items()
        for group in (() if status is None else status.groups)
        for member in group.members
        if member.name == name and (member.last_error or member.state.value in ("unknown", "down"))
    }


async def describe_group(api: Mapping[str, str]) -> str:
    """Return what the group is waiting for, in the words of its agents."""
    statuses = {name: await fetch_status(address) for name, address in api.items()}
    silent = [f"The agent of {name} does not respond at {api[name]}" for name, status in statuses.items() if status is None]
    states = [f"{name} reports: {group.sentence}" for name, status in statuses.items() if status is not None for group in status.groups]
    return next(iter((*(await member_errors(api)).values(), *silent, *states)), "No agent has loaded the group")


async def wait_for_group(api: Mapping[str, str], timeout_s: float) -> str:
    """Wait until the group has a leader and all other members stream from it, and return the leader's name. Raises NotReady."""
    leader = await _poll(api, timeout_s, _leader_if_ready)
    if leader is None:
        raise NotReady(f"the group did not start within {timeout_s:.0f} s")
    return leader


async def wait_for_checks(api: Mapping[str, str], count: int, timeout_s: float) -> None:
    """Wait until every agent has run this many checks. Raises NotReady."""
    async for _ in Polling(timeout_s, POLL_S):
        statuses = [await fetch_status(address) for address in api.values()]
        if all(status is not None and sum(check.last_run_wall_s is not None for check in status.checks) == count for status in statuses):
            return
    raise NotReady(f"the checks did not start within {timeout_s:.0f} s")


async def wait_until_streaming(api: Mapping[str, str], node: str, timeout_s: float) -> bool:
    """Wait until `node` streams as a standby of another leader."""

    def streams(group: GroupStatus) -> str | None:
        member = next((status for status in group.members if status.name == node), None)
        is_streaming = member is not None and member.role is Role.STANDBY and member.receiving and group.leader not in (None, node)
        return node if is_streaming else None

    return await _poll(api, timeout_s, streams) is not None


async def _poll(api: Mapping[str, str], timeout_s: float, evaluate: Callable[[GroupStatus], str | None]) -> str | None:
    async for _ in Polling(timeout_s, POLL_S):
        for address in api.values():
            status = await fetch_status(address)
            result = evaluate(status.groups[0]) if status is not None and status.groups else None
            if result is not None:
                return result
    return None


def _leader_if_ready(group: GroupStatus) -> str | None:
    """Return the leader's name if the group is ready, or None if it is not.

    The group is ready when the leader runs as primary, all other members stream from it, and every member is healthy. With `durability:
    sync`, there must also be a synchronous standby.
    """
    leader = next((member for member in group.members if member.role is Role.LEADER and member.state.value == "primary"), None)
    standbys = [member for member in group.members if member.role is Role.STANDBY]
    has_sync_standby = group.durability != "sync" or bool(group.sync_set)
    is_ready = (
        leader is not None and len(standbys) == len(group.members) - 1 and all(member.receiving for member in standbys) and has_sync_standby
    )
    is_ready = is_ready and all(
        member.healthy for member in group.members
    )  # a resumed agent still shows its state from before the suspension
    return leader.name if is_ready and leader is not None else None

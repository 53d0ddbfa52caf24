"""Queries the demo's agents over HTTP, as any other client would."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping

import aiohttp

from agent.reporting.status import GroupStatus, Role, StatusDocument, StatusUnreadable, from_json
from agent.toolkit.errors import QuorateError
from agent.toolkit.http_session import open_session

POLL_S = 0.1


class NotReady(QuorateError):
    """The group did not come up in time."""


async def ask_status(address: str) -> StatusDocument | None:
    """Return an agent's status document, or None if the agent does not respond or its reply is invalid."""
    with contextlib.suppress(aiohttp.ClientError, TimeoutError, OSError, StatusUnreadable):
        async with (
            asyncio.timeout(1),
            open_session() as session,
            session.get(f"http://{address}/api/v1/status") as response,
        ):
            return from_json(await response.read())
    return None


async def wait_for_group(api: Mapping[str, str], within_s: float) -> str:
    """Wait until the group has a leader and all other members stream from it, and return the leader's name. Raises NotReady."""
    seen = await _poll(api, within_s, _is_whole)
    if seen is None:
        raise NotReady(f"the group did not start within {within_s:.0f} s; see the agent logs above")
    return seen


async def wait_until_streaming(api: Mapping[str, str], node: str, within_s: float) -> bool:
    """Wait until `node` streams as a standby of another leader."""

    def streams(group: GroupStatus) -> str | None:
        member = next((m for m in group.members if m.name == node), None)
        good = member is not None and member.role is Role.STANDBY and member.receiving and group.leader not in (None, node)
        return node if good else None

    return await _poll(api, within_s, streams) is not None


async def _poll(api: Mapping[str, str], within_s: float, judge: Callable[[GroupStatus], str | None]) -> str | None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(within_s):
            while True:
                for address in api.values():
                    status = await ask_status(address)
                    verdict = judge(status.groups[0]) if status is not None and status.groups else None
                    if verdict is not None:
                        return verdict
                await asyncio.sleep(POLL_S)
    return None


def _is_whole(group: GroupStatus) -> str | None:
    """Return the leader's name if it accepts writes, all others stream and, with `durability: sync`, the sync set is not empty."""
    leader = next((m for m in group.members if m.role is Role.LEADER and m.state.value == "primary"), None)
    others = [m for m in group.members if m.role is Role.STANDBY]
    synced = group.durability != "sync" or bool(group.sync_set)
    whole = leader is not None and len(others) == len(group.members) - 1 and all(m.receiving for m in others) and synced
    whole = whole and all(m.healthy for m in group.members)  # a resumed agent still shows its state from before the suspension
    return leader.name if whole and leader is not None else None

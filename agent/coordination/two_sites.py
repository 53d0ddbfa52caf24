"""A group's coordinator when each of two sites has its own. Requests go to that of the site that is active for the group."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping

from agent.coordination.coordinator import Committed, Coordinator, Refused, Snapshot
from agent.decision.transaction import Transaction
from agent.toolkit.errors import CoordinationError


class ActiveSiteCoordinator:
    """Implements Coordinator by delegation. A response that arrives after a move is dropped, because its indexes no longer apply."""

    def __init__(self, by_site: Mapping[str, Coordinator], active_site: str) -> None:
        self.by_site = by_site
        self._active = by_site[active_site]
        self.move_count = 0

    def move_to(self, site: str) -> None:
        self._active = self.by_site[site]
        self.move_count += 1

    @property
    def description(self) -> str:
        return self._active.description

    async def identity(self) -> str:
        return await self._unless_moved(self._active.identity())

    async def open_session(self, name: str) -> str:
        return await self._unless_moved(self._active.open_session(name))

    async def session_is_alive(self, session: str) -> bool:
        return await self._unless_moved(self._active.session_is_alive(session))

    async def close_session(self, session: str) -> None:
        await self._active.close_session(session)

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        return await self._unless_moved(self._active.transact(transaction, timeout_s))

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        return await self._unless_moved(self._active.read(key_prefix, timeout_s))

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        return await self._unless_moved(self._active.wait(key_prefix, index, timeout_s))

    async def close(self) -> None:
        """All groups share the sites' coordinators, so the agent closes them."""

    async def _unless_moved[T](self, request: Awaitable[T]) -> T:
        move_count = self.move_count
        result = await request
        if move_count != self.move_count:
            raise CoordinationError("the group moved to the other site during the request")
        return result

"""Restart the primary of a paused group as the primary, as an operator may.

Only a server that starts as a primary can lower max_connections and its relatives, because a standby needs at least the values of the
primary that wrote its data. This never removes standby.signal. If the pause ends meanwhile, the agent seals the server, and it starts
read-only.
"""

from __future__ import annotations

from actions.base import ActionError, Guard
from actions.instance_process import POLL_S, Process
from actions.postgres.file_modes import correct_modes
from actions.postgres.files import is_sealed
from actions.postgres.lifecycle import Start
from actions.postgres.process import current_postmaster
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread


class StartInSameRole(Start):
    """Start a server that was shut down cleanly and is not sealed."""

    async def _apply(self, guard: Guard) -> Process:
        data_dir = self.instance.data_dir
        if await in_thread(is_sealed, data_dir):
            raise ActionError("the pause has ended, so Postgres was not started as the primary")
        if await in_thread(current_postmaster, data_dir) is None:
            await in_thread(self._require_startable)
            await guard.step("start")
            await correct_modes(self.instance)
            await self._launch()
        await Polling(None, POLL_S).until(self._accepts_connections)
        postmaster = await in_thread(current_postmaster, data_dir)
        if postmaster is None:
            raise ActionError("Postgres exited immediately after starting")
        return postmaster

    async def _settings_to_raise(self) -> dict[str, int]:
        return {}

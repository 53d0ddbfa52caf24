"""A VIP that keepalived holds on the host whose track_file permits it.

The file is quorate's only input to keepalived; the address itself is checked separately. If the agent dies, keepalived keeps the file's
last value and restores an address that the watchdog removes, so it needs a second condition that ends with the agent (docs/vip.md).
"""

from __future__ import annotations

from actions.base import ActionError, ActionTimeout
from actions.proxies.common import AtomicFile
from actions.vip.address import NetlinkVip, Vip
from actions.vip.external import ExternalVip
from actions.vip.options import KeepalivedVipOptions
from agent.toolkit.polling import Polling

FILE_TIMEOUT_S = 0.5
"""Short, because the file is in memory (/run), and lease renewals wait while it is read."""
POLL_S = 0.05
RELEASE_TIMEOUT_S = 1.0
"""keepalived is notified of a change to its file immediately, and releases the address within tens of milliseconds."""


class KeepalivedVip(ExternalVip):
    """Manages one VIP through keepalived. The addresses of one entry share its track_file."""

    def __init__(self, vip: Vip, options: KeepalivedVipOptions) -> None:
        super().__init__(vip)
        self._options = options
        self._netlink = NetlinkVip(vip)
        self._file = AtomicFile(options.track_file, FILE_TIMEOUT_S)

    async def is_assigned(self) -> bool:
        """Return whether the address is assigned to this host.

        Raises ActionError if that contradicts the value in keepalived's track file. After that error the agents write their track files
        again: the leader to request the address, and every other node to forbid it.
        """
        value = (await self._file.read()).strip()
        is_assigned = await self._netlink.is_present()
        if value == str(self._options.leader if is_assigned else self._options.others):
            return is_assigned
        state = "is assigned to this host" if is_assigned else "is not assigned to this host"
        raise ActionError(f"{self.vip.text} {state}, although {self._file.path} contains {value or 'nothing'}")

    async def probe_conflict(self) -> str | None:
        """Probe for a conflict while the address is assigned here. VRRP has no quorum, so in a partition two hosts assign it."""
        return await self._netlink.probe_conflict() if await self._netlink.is_present() else None

    async def assign_address(self) -> None:
        await self._write_track_file(self._options.leader)
        if not await self._wait_for_address(is_assigned=True, timeout_s=self._options.patience):
            message = f"keepalived did not assign {self.vip.text} within {self._options.patience:g} s"
            raise ActionTimeout(f"{message}, although {self._file.path} contains {self._options.leader}. See keepalived's log")

    async def remove_address(self) -> None:
        """Make keepalived release the address. If it does not, it may be dead, so remove the address and raise ActionError."""
        await self._write_track_file(self._options.others)
        if not await self._wait_for_address(is_assigned=False, timeout_s=RELEASE_TIMEOUT_S):
            await self._netlink.remove()
            message = f"keepalived did not release {self.vip.text} although {self._file.path} contains {self._options.others}"
            raise ActionError(f"{message}, so the agent removed it. Check that keepalived is running and tracks that file")

    async def _write_track_file(self, value: int) -> None:
        if (await self._file.read()).strip() != str(value):
            await self._file.write(f"{value}\n")

    async def _wait_for_address(self, *, is_assigned: bool, timeout_s: float) -> bool:
        """Return whether the address reaches the expected state within `timeout_s`."""
        async for _ in Polling(timeout_s, POLL_S):
            if await self._netlink.is_present() is is_assigned:
                return True
        return False

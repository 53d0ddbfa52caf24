"""Sends an address to the leader's host with the operator's commands (`mode: exec`), as at a provider that quorate does not know."""

from __future__ import annotations

import contextlib
from typing import ClassVar

from actions.base import ActionError, Guard
from actions.clouds.floating_ip import FloatingIp
from actions.endpoint import EndpointState, Leader
from actions.vip.address import NetlinkVip, Vip
from actions.vip.exec import VipCommands
from actions.vip.interfaces import Interface
from actions.vip.options import ExecVipOptions
from agent.toolkit.system import capabilities

NOT_ON_HOST = "this host does not have the address"


class CommandAssignment(FloatingIp[ExecVipOptions]):
    """Runs `check` and `up` for one address.

    An entry with `down` may add the local address itself, so quorate adds it only if it is still missing after `up`. It gets
    `lifetime_s`, and from then on ExecVip renews it.
    """

    kind: ClassVar[str] = "exec"

    def __init__(self, options: ExecVipOptions, address: Interface, lifetime_s: float) -> None:
        super().__init__(options, address.ip)
        self.timeout_s = options.timeout + 1
        self._interface = address
        self._lifetime_s = lifetime_s
        self._local = NetlinkVip(Vip(address, is_routed=True))
        self._is_assigned = False

    async def read_state(self, leader: Leader) -> EndpointState:
        self._is_assigned = False
        try:
            self._is_assigned = await self._commands(leader).check()
        except ActionError as error:  # `up` may be what it lacks
            return EndpointState(is_current=False, sentence=str(error))
        if not self._is_assigned:
            return EndpointState(is_current=False, sentence=f"check {self._options.check[0]} reports that it is not assigned here")
        if not await self._lacks_local_address():
            return EndpointState(is_current=True)
        if obstacle := await self._obstacle():
            return EndpointState(is_current=True, warning=f"{NOT_ON_HOST}, and {obstacle}. If it needs none, set local_address: false")
        return EndpointState(is_current=False, sentence=NOT_ON_HOST)

    async def update(self, leader: Leader, guard: Guard) -> None:
        if not self._is_assigned:
            guard.permit()
            await self._commands(leader).run("up", self._options.up)
        if await self._lacks_local_address() and not await self._obstacle():
            await self._local.assign(guard, lambda: self._lifetime_s)

    def _commands(self, leader: Leader) -> VipCommands:
        return VipCommands(self._options, self._interface, leader.group, leader.node)

    async def _lacks_local_address(self) -> bool:
        return self._options.local_address and self._options.down is not None and not await self._local.is_present()

    async def _obstacle(self) -> str:
        """Return why the address cannot be added, or "". It may not be meant for this host, but for a router that forwards it."""
        if not capabilities.is_effective(capabilities.CAP_NET_ADMIN):
            return "the agent lacks CAP_NET_ADMIN"
        with contextlib.suppress(ActionError):  # it is in none of this host's networks
            if mac := await NetlinkVip(Vip(self._interface)).probe_conflict():
                return f"{mac} answers for it"
        return ""

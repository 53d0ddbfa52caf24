"""Assigns a Floating IP of Hetzner Cloud to the leader's server. The API runs the assignment as an action, which is awaited."""

from __future__ import annotations

from typing import ClassVar, Literal

from pydantic import BaseModel, IPvAnyNetwork

from actions.base import ActionError, Guard
from actions.clouds.floating_ip import FloatingIp
from actions.clouds.hetzner_client import HetznerClient, NotFound
from actions.endpoint import EndpointState, Leader
from actions.vip.interfaces import Address
from actions.vip.options import HetznerOptions
from agent.toolkit.text import as_suffix

PAGE_SIZE = 50
MAX_PAGES = 10


class _FloatingIp(BaseModel):
    id: int
    ip: IPvAnyNetwork
    """An IPv4 address, or an IPv6 network."""
    server: int | None
    blocked: bool


class _ActionError(BaseModel):
    message: str


class _Action(BaseModel):
    id: int
    status: Literal["running", "success", "error"]
    error: _ActionError | None = None


class _Server(BaseModel):
    id: int


class HetznerFloatingIp(FloatingIp[HetznerOptions]):
    """One Floating IP, which is found by its address."""

    kind: ClassVar[str] = "hetzner"

    def __init__(self, options: HetznerOptions, address: Address) -> None:
        super().__init__(options, address)
        self._client = HetznerClient(options)
        self._id: int | None = None
        self._action: _Action | None = None
        """This node's last assignment, until it has been seen to take effect."""
        self._action_epoch = 0

    async def read_state(self, leader: Leader) -> EndpointState:
        action = await self._last_action(leader.epoch)
        if action is not None and action.status == "running":
            return EndpointState(is_current=False, is_pending=True, sentence="Hetzner has accepted the assignment, but has not finished it")
        if action is not None and action.status == "error":
            reason = as_suffix(action.error.message if action.error else "")
            return EndpointState(is_current=False, sentence=f"the assignment has failed at Hetzner{reason}")
        floating_ip = await self._request_floating_ip("GET")
        if floating_ip.server == self._options.servers[leader.node]:
            self._action = None
            return EndpointState(is_current=True, problem="Hetzner has blocked the address" if floating_ip.blocked else "")
        sentence = "it is not assigned" if floating_ip.server is None else f"it is assigned to server {floating_ip.server}"
        return EndpointState(is_current=False, sentence=f"{sentence}{', although Hetzner has accepted the change' if action else ''}")

    async def update(self, leader: Leader, guard: Guard) -> None:
        path = f"{await self._path()}/actions/assign"
        guard.permit()
        self._action = await self._client.request("POST", path, "action", _Action, {"server": self._options.servers[leader.node]})
        self._action_epoch = leader.epoch

    async def verify_access(self, candidate: Leader) -> None:
        """Update none of the address's fields, which a read-only token may not do either, and look the server up."""
        await self._request_floating_ip("PUT", {})
        server = self._options.servers[candidate.node]
        try:
            await self._client.request("GET", f"/servers/{server}", "server", _Server)
        except NotFound:
            raise ActionError(f"the token's project at Hetzner has no server {server}") from None

    async def _last_action(self, epoch: int) -> _Action | None:
        if self._action_epoch != epoch:
            self._action = None
        if self._action is not None and self._action.status == "running":
            try:
                self._action = await self._client.request("GET", f"/actions/{self._action.id}", "action", _Action)
            except NotFound:
                self._action = None
        return self._action

    async def _request_floating_ip(self, method: str, body: object = None) -> _FloatingIp:
        try:
            return await self._client.request(method, await self._path(), "floating_ip", _FloatingIp, body)
        except NotFound:
            self._id = None
            raise self._missing() from None

    async def _path(self) -> str:
        self._id = self._id or await self._find_id()
        return f"/floating_ips/{self._id}"

    async def _find_id(self) -> int:
        for page in range(1, MAX_PAGES + 1):
            path = f"/floating_ips?per_page={PAGE_SIZE}&page={page}"
            floating_ips = await self._client.request("GET", path, "floating_ips", list[_FloatingIp])
            for floating_ip in floating_ips:
                if self._address in floating_ip.ip:
                    return floating_ip.id
            if len(floating_ips) < PAGE_SIZE:
                break
        raise self._missing()

    def _missing(self) -> ActionError:
        return ActionError(f"the token's project at Hetzner has no Floating IP {self._address}")

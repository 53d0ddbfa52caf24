"""HAProxy: the weights of one backend's servers, set and counted through the runtime socket.

A reload resets the weights, and the next poll sets them again. A client with a persistence cookie stays on a server that has the weight 0
or is draining, so a side at 0 is put in maintenance. Requests in progress finish.
"""

from __future__ import annotations

import csv
import math
from collections.abc import Iterator, Mapping
from typing import Annotated, ClassVar

from pydantic import BaseModel, Field

from actions.base import ActionError
from actions.proxies.haproxy import Server, ask, named, read_servers
from actions.proxies.options import Socket, Word
from actions.proxies.parts import asking
from actions.weights.base import Counters, ProxyState, WeightedProxy, WeightOptions, Weights, percentages, server_weights
from agent.toolkit.words import clean

MAX_WEIGHT = 256
_SET_TO_MAINT = 0x01
_ANSWERED = ("hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx", "hrsp_5xx", "hrsp_other")
_UNANSWERED = ("econ", "eresp", "cli_abrt", "wredis")
"""A dead or hanging server has no 5xx response. `wredis` counts the requests that were sent to another server instead."""


class HAProxyWeightOptions(WeightOptions):
    """Options for one backend of HAProxy."""

    sides_key: ClassVar[str] = "servers"
    measures: ClassVar[frozenset[str]] = frozenset({"errors"})

    socket: Socket
    """The runtime socket, with `level admin`: a path or HOST:PORT."""
    backend: Word
    """The backend that has the servers of both sides."""
    servers: dict[str, Annotated[tuple[Word, ...], Field(min_length=1, max_length=64)]]
    """The names of each side's servers."""


class HAProxyWeights(WeightedProxy[HAProxyWeightOptions]):
    """One backend of this host's HAProxy."""

    kind: ClassVar[str] = "haproxy"
    options_model: ClassVar[type[BaseModel]] = HAProxyWeightOptions
    leads_by: ClassVar[str] = "the server weights of an HAProxy backend, through the runtime socket"

    async def read(self) -> ProxyState:
        options, servers = self._options, await self._servers()
        missing = {
            side: f"the HAProxy backend {options.backend} has no server {', '.join(absent)}"
            for side, names in options.servers.items()
            if (absent := [name for name in names if name not in servers])
        }
        ready = {name: server.weight for name, server in servers.items() if server.is_ready}
        return ProxyState(
            percentages({side: sum(ready.get(name, 0) for name in names) for side, names in options.servers.items()}), missing
        )

    async def update(self, weights: Weights) -> None:
        options = self._options
        commands = list(self._commands(weights, await self._servers()))
        for command in commands:  # one at a time, so that no side is taken out after the other was refused
            async with asking(named(options.socket), options.timeout):
                if refusal := clean(await ask(options.socket, command)):
                    raise ActionError(f"{named(options.socket)} rejected the command: {refusal}")
        if commands and any(self._commands(weights, await self._servers())):
            raise ActionError(f"{named(options.socket)} does not have the weights even after the update")

    async def counters(self, slow_s: float | None) -> Mapping[str, Counters]:  # noqa: ARG002 - HAProxy only has an average latency
        options = self._options
        async with asking(named(options.socket), options.timeout):
            answer = await ask(options.socket, f"show stat {options.backend} 4 -1")
        try:
            rows = {row["svname"]: row for row in csv.DictReader(answer.removeprefix("# ").strip().splitlines())}
            if any(row["mode"] != "http" for row in rows.values()):
                raise ActionError(f"the HAProxy backend {options.backend} has no HTTP counters. Use `mode http`, or set `counts`")
            return {side: _counters([rows[name] for name in names if name in rows]) for side, names in options.servers.items()}
        except (KeyError, ValueError, TypeError, csv.Error):
            raise ActionError(f"{named(options.socket)} did not return the counters of {options.backend}: {clean(answer)}") from None

    async def _servers(self) -> Mapping[str, Server]:
        options = self._options
        async with asking(named(options.socket), options.timeout):
            return {server.name: server for server in await read_servers(options.socket, options.backend)}

    def _commands(self, weights: Weights, servers: Mapping[str, Server]) -> Iterator[str]:
        """Servers are added before others are removed. One that an operator has set to `drain` stays so."""
        wanted, prefix = _within_range(server_weights(weights, self._options.servers)), f"set server {self._options.backend}"
        known = [(servers[name], weight) for name, weight in wanted.items() if name in servers]
        yield from (f"{prefix}/{server.name} weight {weight}" for server, weight in known if weight and server.weight != weight)
        yield from (f"{prefix}/{server.name} state ready" for server, weight in known if weight and server.admin_state & _SET_TO_MAINT)
        yield from (
            f"{prefix}/{server.name} state maint" for server, weight in known if not weight and not server.admin_state & _SET_TO_MAINT
        )


def _within_range(weights: Mapping[str, int]) -> Mapping[str, int]:
    """The same proportions as exactly as HAProxy's range allows."""
    divisor = 1 if max(weights.values()) <= MAX_WEIGHT else max(math.gcd(*weights.values()), max(weights.values()) / MAX_WEIGHT)
    return {name: weight and max(1, round(weight / divisor)) for name, weight in weights.items()}


def _counters(rows: list[dict[str, str]]) -> Counters:
    def total(*columns: str) -> int:
        return sum(int(row[column] or 0) for row in rows for column in columns)

    return Counters(total(*_ANSWERED, *_UNANSWERED), total("hrsp_5xx", *_UNANSWERED), open_requests=total("scur"))

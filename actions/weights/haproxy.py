"""HAProxy: the weights of one backend's servers, set and counted through the runtime socket.

A reload or restart would reset the weights until the next poll, so each change is saved in the file from which HAProxy loads its servers'
state. A client with a persistence cookie stays on a server that has the weight 0 or is draining, so a side at 0 is put in maintenance.
Requests in progress finish.

Maintenance erases the state `drain`. A server that an operator has drained is therefore given the weight 0 first, which marks it within
HAProxy, and returns to `drain` when its side gets traffic again.
"""

from __future__ import annotations

import contextlib
import csv
import math
from collections.abc import Iterator, Mapping
from typing import Annotated, ClassVar

from pydantic import BaseModel, Field

from actions.base import ActionError
from actions.proxies.common import AtomicFile, request_deadline
from actions.proxies.haproxy import Server, label_of, read_servers, send_commands
from actions.proxies.options import Identifier, Socket
from actions.weights.base import Counters, ProxyState, Reading, WeightedProxy, WeightOptions, Weights, percentages, server_weights
from actions.weights.haproxy_counters import COLUMNS, ServerTally
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.text import clean

MAX_WEIGHT = 256
_SET_TO_MAINT = 0x01
_SET_TO_DRAIN = 0x08
_CHECK_FIELDS = range(9, 13)
"""The fields of a state file from srv_time_since_last_change to srv_check_health."""
_OUT_OF_SERVICE = ("DOWN", "MAINT", "DRAIN", "NOLB")


class HAProxyWeightOptions(WeightOptions):
    """Options for one backend of HAProxy."""

    sides_key: ClassVar[str] = "servers"

    socket: Socket
    """The runtime socket, with `level admin`: a path or HOST:PORT."""
    backend: Identifier
    """The backend that has the servers of both sides."""
    servers: dict[str, Annotated[tuple[Identifier, ...], Field(min_length=1, max_length=64)]]
    """The names of each side's servers."""
    state_file: AbsolutePath | None = None
    """The backend's `server-state-file-name`, which quorate keeps current, so that a reload or restart keeps the weights."""

    @property
    def measures(self) -> frozenset[str]:
        return frozenset({"errors"})

    @property
    def may_be_sticky(self) -> bool:
        return True


class HAProxyWeights(WeightedProxy[HAProxyWeightOptions]):
    """One backend of this host's HAProxy."""

    kind: ClassVar[str] = "haproxy"
    options_model: ClassVar[type[BaseModel]] = HAProxyWeightOptions
    description: ClassVar[str] = "the server weights of an HAProxy backend, through the runtime socket"

    def __init__(self, options: HAProxyWeightOptions) -> None:
        super().__init__(options)
        self._tallies = {name: ServerTally() for names in options.servers.values() for name in names}
        self._state_file = None if options.state_file is None else AtomicFile(options.state_file, options.timeout)

    async def read(self) -> ProxyState:
        options = self._options
        servers = await self._servers()
        rows = await self._statistics()
        backend = f"the HAProxy backend {options.backend}"
        missing = {}
        down = {}
        shares = {}
        open_requests = {}
        for side, names in options.servers.items():
            existing = [servers[name] for name in names if name in servers and name in rows]
            serving = [server for server in existing if not rows[server.name]["status"].startswith(_OUT_OF_SERVICE)]
            shares[side] = sum(server.weight for server in serving)
            open_requests[side] = _total([rows[server.name] for server in existing], "scur", "qcur")
            if absent := [name for name in names if name not in servers]:
                missing[side] = f"{backend} has no server {', '.join(absent)}"
            elif all(map(_is_drained, existing)):
                missing[side] = f"every server of {side} in {backend} was set to drain; set one to ready"
            elif not serving and not any(server.admin_state & _SET_TO_MAINT for server in existing):
                down[side] = f"every server of {side} in {backend} is down"
        outage = "" if any(shares.values()) else f"neither side has a server in service in {backend}"
        return ProxyState(percentages(shares), missing, down, outage, open_requests)

    async def update(self, weights: Weights) -> None:
        options = self._options
        commands = list(self._commands(weights, await self._servers()))
        for command in commands:  # one at a time, so that no side is taken out after the other was refused
            async with request_deadline(label_of(options.socket), options.timeout):
                if error := clean(await send_commands(options.socket, command)):
                    raise ActionError(f"{label_of(options.socket)} rejected the command: {error}")
        if commands and any(self._commands(weights, await self._servers())):
            raise ActionError(f"{label_of(options.socket)} does not have the weights even after the update")
        if self._state_file is not None:
            await self._save_state(self._state_file)

    async def _save_state(self, file: AtomicFile) -> None:
        options = self._options
        async with request_deadline(label_of(options.socket), options.timeout):
            state = await send_commands(options.socket, f"show servers state {options.backend}")
        if not (lines := _lasting_fields(state)):
            raise ActionError(f"{label_of(options.socket)} did not return the state of backend {options.backend}: {clean(state)}")
        saved = await file.read()
        if saved.strip() and not _lasting_fields(saved):
            raise ActionError(f"{file.path} is not a state file of HAProxy. Configure a dedicated file, which does not have to exist yet")
        if any(fields[1] != options.backend for fields in _lasting_fields(saved)):
            raise ActionError(f"{file.path} has the state of another backend. Configure a file for {options.backend} alone")
        if lines != _lasting_fields(saved):
            await file.write(state)

    async def counters(self, slow_s: float | None) -> Reading:  # noqa: ARG002 - HAProxy only has an average latency
        options = self._options
        rows = await self._statistics()
        if any(row.get("mode") != "http" for row in rows.values()):
            raise ActionError(f"the HAProxy backend {options.backend} has no HTTP counters. Use `mode http`, or set `counts`")
        for name in self._tallies.keys() & rows.keys():
            self._tallies[name] = self._tallies[name].advanced_to({column: _total([rows[name]], column) for column in COLUMNS})
        sides = {side: _sum([self._tallies[name].totals for name in names]) for side, names in options.servers.items()}
        return Reading(sides, ("gRPC statuses, which HAProxy does not count; `counts` can query Prometheus",))

    async def _statistics(self) -> Mapping[str, dict[str, str]]:
        """Return the rows of `show stat`, by server."""
        options = self._options
        async with request_deadline(label_of(options.socket), options.timeout):
            response = await send_commands(options.socket, f"show stat {options.backend} 4 -1")
        with contextlib.suppress(csv.Error):
            reader = csv.DictReader(response.removeprefix("# ").strip().splitlines(), restval="")
            if {"svname", "status"} <= set(reader.fieldnames or ()):
                return {row["svname"]: row for row in reader}
        raise ActionError(f"{label_of(options.socket)} did not return the counters of {options.backend}: {clean(response)}")

    async def _servers(self) -> Mapping[str, Server]:
        options = self._options
        async with request_deadline(label_of(options.socket), options.timeout):
            return {server.name: server for server in await read_servers(options.socket, options.backend)}

    def _commands(self, weights: Weights, servers: Mapping[str, Server]) -> Iterator[str]:
        """Return the commands that apply the weights. Servers are enabled before others are disabled.

        A side's share is divided among its servers that are not drained.
        """
        options = self._options
        drained = {name for name, server in servers.items() if _is_drained(server)}
        usable = {side: tuple(name for name in names if name not in drained) or names for side, names in options.servers.items()}
        target_weights = _scale_to_range(server_weights(weights, usable))
        existing = [
            (servers[name], target_weights[usable[side][0]]) for side, names in options.servers.items() for name in names if name in servers
        ]
        changes = [(server, change) for server, weight in existing if weight for change in _enable_commands(server, weight)]
        changes.sort(key=lambda pair: pair[1] == "state ready")  # all weights are in place before a server gets traffic
        changes += [(server, change) for server, weight in existing if not weight for change in _disable_commands(server)]
        return (f"set server {options.backend}/{server.name} {change}" for server, change in changes)


def _lasting_fields(state: str) -> list[list[str]]:
    """Return each server's line of a state file without its age and its last health check, or nothing for any other text."""
    version, _, lines = state.partition("\n")
    rows = [line.split() for line in lines.splitlines() if line and not line.startswith("#")]
    is_valid = version == "1" and all(len(row) > _CHECK_FIELDS.stop for row in rows)
    return [row[: _CHECK_FIELDS.start] + row[_CHECK_FIELDS.stop :] for row in rows] if is_valid else []


def _is_drained(server: Server) -> bool:
    is_marked = server.admin_state & _SET_TO_MAINT and server.configured_weight and not server.weight
    return bool(is_marked or server.admin_state & _SET_TO_DRAIN)


def _enable_commands(server: Server, weight: int) -> Iterator[str]:
    is_in_maintenance = server.admin_state & _SET_TO_MAINT
    if is_in_maintenance and _is_drained(server):
        yield "state drain"
    if server.weight != weight:
        yield f"weight {weight}"
    if is_in_maintenance and not _is_drained(server):
        yield "state ready"


def _disable_commands(server: Server) -> Iterator[str]:
    """Yield the commands that put a server into maintenance.

    Maintenance erases the state `drain`, so a drained server first gets the weight 0 as a reminder. That is impossible if its configured
    weight is already 0, so such a server is left as it is.
    """
    if server.admin_state & _SET_TO_MAINT:
        return
    if not _is_drained(server):
        yield "state maint"
        if server.configured_weight and not server.weight:
            yield f"weight {server.configured_weight}"
    elif server.configured_weight:
        yield "weight 0"
        yield "state maint"


def _scale_to_range(weights: Mapping[str, int]) -> Mapping[str, int]:
    """Scale the weights into HAProxy's range, keeping their proportions as exactly as possible."""
    divisor = 1 if max(weights.values()) <= MAX_WEIGHT else max(math.gcd(*weights.values()), max(weights.values()) / MAX_WEIGHT)
    return {name: weight and max(1, round(weight / divisor)) for name, weight in weights.items()}


def _total(rows: list[dict[str, str]], *columns: str) -> int:
    try:
        return sum(int(row[column] or 0) for row in rows for column in columns)
    except KeyError, ValueError:
        raise ActionError(f"HAProxy did not return the counters {', '.join(columns)}") from None


def _sum(totals: list[Counters]) -> Counters:
    return Counters(
        requests=sum(total.requests for total in totals),
        errors=sum(total.errors for total in totals),
        client_errors=sum(total.client_errors for total in totals),
    )

"""Counts each side's requests in an access log of nginx, which has no counters."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections import Counter
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import NamedTuple

from actions.base import ActionError
from actions.proxies.common import split_socket
from actions.weights.base import Counters
from actions.weights.statuses import Result, grpc_result, http_result
from agent.toolkit.hosts import with_port
from agent.toolkit.latencies import Latencies
from agent.toolkit.resolver import addresses_of
from agent.toolkit.text import reason_of
from agent.toolkit.threads import in_thread

MAX_READ_BYTES = 1 << 19
"""If the log has grown by more between two readings, only its end is counted."""
LATENCY_BOUNDS_S = (0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 60.0)


class _Entry(NamedTuple):
    """One line. The fields are variables of nginx, which writes "-" for one that has no value."""

    upstream_addr: str
    request_method: str
    status: str
    upstream_http_grpc_status: str
    upstream_trailer_grpc_status: str
    upstream_http_content_length: str
    upstream_response_length: str
    upstream_header_time: str


FORMAT = "|".join(f"${name}" for name in _Entry._fields)


class AccessLog:
    """Follows the file from its end at the first reading, and across rotations."""

    def __init__(self, path: Path, upstream: str, servers: Mapping[str, tuple[str, ...]], timeout_s: float) -> None:
        self._path = path
        self._upstream = upstream
        self._servers = servers
        self._timeout_s = timeout_s
        self._inode: int | None = None
        self._offset = 0
        self._totals: dict[str, Counter[str]] = {side: Counter() for side in servers}
        self._latencies = dict.fromkeys(servers, Latencies())
        self._reading: asyncio.Future[None] | None = None

    async def counters(self, serving: Collection[str], slow_s: float | None) -> Mapping[str, Counters]:
        """Return the counters of each side. `serving` are the sides that have a weight."""
        try:
            async with asyncio.timeout(self._timeout_s):
                sides = await self._sides_by_address(serving)
                if self._reading is None or self._reading.done():  # a disk that hangs holds only one thread
                    self._reading = in_thread(self._count, sides, slow_s)
                await asyncio.shield(self._reading)
        except TimeoutError:
            raise ActionError(f"cannot count the requests in {self._path} within {self._timeout_s:g} s") from None
        except OSError as error:
            raise ActionError(f"cannot count the requests in {self._path}: {reason_of(error)}") from None
        return {
            side: Counters(**totals, latencies=None if slow_s is None else self._latencies[side]) for side, totals in self._totals.items()
        }

    async def _sides_by_address(self, serving: Collection[str]) -> Mapping[str, Collection[str]]:
        """Map each logged address to its sides. nginx logs IP addresses, or the upstream's name if it considers all servers down."""
        sides = {self._upstream: serving}
        for side in serving:
            for server in self._servers[side]:
                sides |= dict.fromkeys(await _addresses(server), (side,))
        return sides

    def _count(self, sides: Mapping[str, Collection[str]], slow_s: float | None) -> None:
        lines = self._new_lines()
        entries = [_Entry(*values) for line in lines if len(values := line.split("|")) == len(_Entry._fields)]
        if lines and not entries:
            raise ActionError(f"{self._path} has another format. In nginx, use: access_log {self._path} quorate_{self._upstream};")
        durations_s: dict[str, list[float]] = {side: [] for side in self._servers}
        for entry in entries:
            *failed, last = _attempts(entry.upstream_addr)
            for address in failed:
                for side in sides.get(address, ()):
                    self._totals[side].update(requests=1, errors=1)
            result = _result(entry)
            for side in sides.get(last, ()):
                totals = self._totals[side]
                totals["requests"] += 1
                totals["errors"] += result is Result.ERROR
                totals["client_errors"] += result is Result.CLIENT_ERROR
                totals["slow"] += slow_s is not None and _last_number(entry.upstream_header_time) > slow_s
                durations_s[side].append(_last_number(entry.upstream_header_time))
        bounds_s = sorted({*LATENCY_BOUNDS_S, *filter(None, (slow_s,))})
        for side, measured_s in durations_s.items():
            slower = tuple((bound_s, sum(duration_s > bound_s for duration_s in measured_s)) for bound_s in bounds_s)
            self._latencies[side] += Latencies(len(measured_s), sum(measured_s), slower)

    def _new_lines(self) -> list[str]:
        with self._path.open("rb") as file:
            status = os.fstat(file.fileno())
            if self._inode is None:
                self._offset = status.st_size
            elif status.st_ino != self._inode or status.st_size < self._offset:
                self._offset = 0
            self._inode = status.st_ino
            start = file.seek(max(self._offset, status.st_size - MAX_READ_BYTES))
            data = file.read(MAX_READ_BYTES)
        complete = data[: data.rfind(b"\n") + 1]
        lines = complete.decode("ascii", "replace").splitlines()
        has_skipped = start > self._offset
        self._offset = start + len(complete)
        return lines[1:] if has_skipped else lines


async def _addresses(server: str) -> list[str]:
    if server.startswith("unix:"):
        return [server]
    host, port = split_socket(server)
    return [server, *(with_port(address, port) for address in await addresses_of(host))]


def _attempts(value: str) -> list[str]:
    """Split a variable that has one value for each server that nginx has tried."""
    return re.split(", | : ", value)


def _last_number(value: str) -> float:
    with contextlib.suppress(ValueError):
        return float(_attempts(value)[-1])
    return 0.0


def _result(entry: _Entry) -> Result:
    for status in (entry.upstream_trailer_grpc_status, entry.upstream_http_grpc_status):
        if status.isdigit():
            return grpc_result(int(status))
    has_body = entry.request_method != "HEAD" and entry.status not in ("101", "204", "304")
    if has_body and _last_number(entry.upstream_response_length) < _last_number(entry.upstream_http_content_length):
        return Result.CLIENT_ERROR if entry.status.startswith("4") else Result.ERROR  # nginx skips a body that `error_page` replaces
    return http_result(int(entry.status)) if entry.status.isdigit() else Result.ERROR

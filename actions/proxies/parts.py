"""Helpers shared by the client routing types: addresses, update markers, files, fan-out to several servers, and error messages.

This module knows no specific type. If the target system can store a little text beside its route, an `UpdateMark` is kept there. A newer
epoch then wins, and another group learns that the route is in use.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, TypeVar

from actions.base import ActionError, ActionTimeout, ActionTooLate, Guard
from actions.endpoint import EndpointState, Leader, Overtaken
from actions.ownership import give
from agent.toolkit import names
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded
from agent.toolkit.words import reason_of

T = TypeVar("T")


# ------------------------------------------------------------------ addresses


def split_socket(socket: str) -> tuple[str, int]:
    """Return the host and port of a `Socket` that is not a path."""
    host, _, port = socket.rpartition(":")
    return host.removeprefix("[").removesuffix("]"), int(port)


def join_address(address: str, port: int) -> str:
    """Return `host:port`, with an IPv6 address in brackets."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def port_of(leader: Leader, own: int | None) -> int:
    """Return the endpoint's configured port, or else the service's. Raises ActionError if there is neither."""
    port = own or leader.port
    if port is None:
        raise ActionError(f"the service of {leader.group} has no port; set `port` in this follows_leader entry")
    return port


# ------------------------------------------------------------------ the mark of the last update


@dataclass(frozen=True, slots=True)
class Mark:
    """The group, epoch and node of the last update of a route."""

    group: str
    epoch: int
    node: str

    @classmethod
    def of(cls, leader: Leader) -> Mark:
        """Return the mark that this leader writes."""
        return cls(leader.group, leader.epoch, leader.node)

    @classmethod
    def read(cls, text: str) -> Mark | None:
        """Parse a mark. Return None if the text is not a valid one."""
        try:
            raw = json.loads(text)
            return cls(str(raw["group"]), int(raw["epoch"]), str(raw["node"]))
        except (ValueError, KeyError, TypeError):
            return None

    @property
    def text(self) -> str:
        """The mark as one line of JSON."""
        return json.dumps(asdict(self))


def may_turn(leader: Leader, mark: Mark | None, where: str) -> None:
    """Raise Superseded if the mark has a newer epoch, and ActionError if it belongs to another group. `label` names the route."""
    if mark is None:
        return
    if mark.group != leader.group:
        raise ActionError(
            f"{where} belongs to group {mark.group}. Configure a separate one for {leader.group}, or delete it if {mark.group} "
            "no longer exists"
        )
    if mark.epoch > leader.epoch:
        raise Overtaken(f"{where} was updated to {mark.node} in epoch {mark.epoch}, which is newer than epoch {leader.epoch}")


# ------------------------------------------------------------------ files that another program reads


class WholeFile:
    """A file that another program reads. It is replaced atomically.

    One agent writes it at a time. Disks can hang, so each access has a thread and a deadline, and no second access starts while one hangs.
    """

    def __init__(self, path: Path, timeout_s: float) -> None:
        self.path = path
        self._timeout_s = timeout_s
        self._running: asyncio.Future[Any] | None = None

    async def read(self) -> str:
        """Return the content, or an empty string if the file does not exist. Raises ActionError if it cannot be read."""
        return await self._within_deadline(lambda: _read_text(self.path))

    async def write(self, text: str) -> None:
        """Replace the content. Raises ActionError if the file cannot be written."""
        await self._within_deadline(lambda: _write_whole(self.path, text))

    async def _within_deadline(self, access: Callable[[], T]) -> T:
        if self._running is not None and not self._running.done():  # its caller was cancelled or timed out
            await asyncio.wait({self._running}, timeout=self._timeout_s)
            if not self._running.done():
                raise ActionTimeout(f"an earlier access to {self.path} has not finished: its disk is not responding")
            self._running.exception()  # retrieve it, so that asyncio does not log it
        self._running = running = in_thread(access, "file")
        async with asking(str(self.path), self._timeout_s):
            return await shielded(running)


class MarkedFile:
    """A file that quorate writes in another program's syntax. Its first line is a comment that contains the marker."""

    def __init__(self, path: Path, comment: str, timeout_s: float) -> None:
        self.path = path
        self._begin = f"{comment} quorate: "
        self._file = WholeFile(path, timeout_s)

    async def read(self) -> tuple[str, Mark | None]:
        """Return the content and its mark. Raises ActionError if the file cannot be read."""
        text = await self._file.read()
        first = text.partition("\n")[0]
        return text, Mark.read(first.removeprefix(self._begin)) if first.startswith(self._begin) else None

    def text(self, leader: Leader, body: str) -> str:
        """Return the complete content of the file after an update by this leader."""
        return f"{self._begin}{Mark.of(leader).text}\n{body}"

    async def update(self, leader: Leader, body: str, guard: Guard) -> None:
        """Write the body with this leader's mark. Raises Superseded, and ActionError if the file is not quorate's or cannot be written."""
        held, mark = await self.read()
        may_turn(leader, mark, str(self.path))
        if held.strip() and mark is None:
            raise ActionError(f"{self.path} was not written by quorate. Configure a dedicated file, which does not have to exist yet")
        if held != self.text(leader, body):
            guard.permit()
            await self._file.write(self.text(leader, body))


async def addresses_of(host: str, timeout_s: float) -> frozenset[str]:
    """Resolve a host name or IP address to its IP addresses. Raises ActionError if the lookup fails or times out."""
    try:
        async with asyncio.timeout(timeout_s):
            return frozenset(await names.addresses_of(host))
    except TimeoutError:
        raise ActionTimeout(f"the lookup of {host} timed out after {timeout_s:g} s") from None
    except OSError as error:
        raise ActionError(str(error.strerror)) from None


def _read_text(path: Path) -> str:
    """Return the content of a file, or an empty string if it does not exist."""
    try:
        return path.read_text(encoding="utf-8")
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise ActionError(f"cannot read {path}: {getattr(error, 'strerror', None) or 'not a text file'}") from None


def _write_whole(path: Path, text: str) -> None:
    """Replace a file atomically, keeping its mode and owner. A reader sees the old or the new text, even after a crash."""
    target = path.resolve()
    half = target.with_name(f".{target.name}.half")
    try:
        with half.open("w", encoding="utf-8") as file:
            file.write(text)
            if target.exists():
                known = target.stat()
                give(file.fileno(), known.st_uid, known.st_gid, known.st_mode & 0o7777)
            file.flush()
            os.fsync(file.fileno())
        half.replace(target)
    except OSError as error:
        raise ActionError(f"cannot write {path}: {error.strerror}") from None


# ------------------------------------------------------------------ requests with deadlines


@asynccontextmanager
async def asking(whom: str, timeout_s: float) -> AsyncIterator[None]:
    """Enforce the deadline of one read or update, and convert connection errors to ActionError. `label` names the server."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:  # a subclass of OSError, so it must be caught first
        raise ActionTimeout(f"{whom} did not respond within {timeout_s:g} s") from None
    except OSError as error:
        raise ActionError(f"{whom} is unreachable: {reason_of(error)}") from None


async def look_until(look: Callable[[], Awaitable[T]], is_enough: Callable[[T], bool], patience_s: float, every_s: float) -> T:
    """Poll until the result satisfies `is_done` or `timeout_s` has passed, and return the last result.

    The timeout applies only between polls, because cancelling a poll may close its connection.
    """
    is_over = asyncio.Event()
    patience = asyncio.get_running_loop().call_later(patience_s, is_over.set)
    try:
        while not is_enough(found := await look()) and not is_over.is_set():
            with suppress(TimeoutError):
                await asyncio.wait_for(is_over.wait(), every_s)
    finally:
        patience.cancel()
    return found


async def look_at_all(looks: Iterable[Awaitable[EndpointState]]) -> EndpointState:
    """Combine the states of several servers. The route is current only if it is on all of them.

    An unreachable server counts as not current. Raises ActionError if all are unreachable.
    """
    found = await asyncio.gather(*looks, return_exceptions=True)
    failed = _failures(found)
    directions = [each for each in found if isinstance(each, EndpointState)]
    if not directions:
        raise ActionError(_said(map(str, failed)))
    off = [each.sentence for each in directions if not each.here]
    sentence = _said((*off, *map(str, failed))) or directions[0].sentence
    epochs = [each.epoch for each in directions if each.epoch is not None]
    return EndpointState(not off and not failed, max(epochs, default=None), sentence)


async def turn_all(turns: Iterable[Awaitable[None]]) -> None:
    """Update several servers concurrently, so that a failure of one delays no other. Then raise ActionError for all that failed."""
    failed = _failures(await asyncio.gather(*turns, return_exceptions=True))
    for error in failed:
        if isinstance(error, ActionTooLate | Overtaken):
            raise error
    if failed:
        raise ActionError(_said(map(str, failed)))


def _failures(outcomes: Iterable[object]) -> list[ActionError | Overtaken]:
    """Return the expected errors among the outcomes, and raise the first unexpected one."""
    failed = [each for each in outcomes if isinstance(each, BaseException)]
    for error in failed:
        if not isinstance(error, ActionError | Overtaken):
            raise error
    return [error for error in failed if isinstance(error, ActionError | Overtaken)]


def _said(sentences: Iterable[str]) -> str:
    return "; ".join(sentences)

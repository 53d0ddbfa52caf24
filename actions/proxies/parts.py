"""Helpers shared by the client routing types: addresses, update markers, files, fan-out to several servers, and error messages.

This module knows no specific type. If the target system can store a little text beside its route, a `Mark` is kept there. A newer epoch
then wins, and another group learns that the route is in use.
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


# ------------------------------------------------------------------ places


def split_socket(socket: str) -> tuple[str, int]:
    """Host and port of a `Socket` that is no path."""
    host, _, port = socket.rpartition(":")
    return host.removeprefix("[").removesuffix("]"), int(port)


def join_address(address: str, port: int) -> str:
    """`host:port`, an IPv6 address in its brackets."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def port_of(leader: Leader, own: int | None) -> int:
    """The signpost's own port if it has one, else the service's. ActionError when neither has."""
    port = own or leader.port
    if port is None:
        raise ActionError(f"the service of {leader.group} has no port; set `port` in this follows_leader entry")
    return port


# ------------------------------------------------------------------ who turned it last


@dataclass(frozen=True, slots=True)
class Mark:
    """The group, epoch and node of the last update of a route."""

    group: str
    epoch: int
    node: str

    @classmethod
    def of(cls, leader: Leader) -> Mark:
        """What this leader leaves."""
        return cls(leader.group, leader.epoch, leader.node)

    @classmethod
    def read(cls, text: str) -> Mark | None:
        """The mark that `text` is; None: it is none."""
        try:
            raw = json.loads(text)
            return cls(str(raw["group"]), int(raw["epoch"]), str(raw["node"]))
        except (ValueError, KeyError, TypeError):
            return None

    @property
    def text(self) -> str:
        """One line."""
        return json.dumps(asdict(self))


def may_turn(leader: Leader, mark: Mark | None, where: str) -> None:
    """Raises Overtaken when a newer epoch stands there, ActionError when another group does. `where`: what a person finds it by."""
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
        """What it holds; empty: there is none. ActionError when it cannot be read."""
        return await self._within_deadline(lambda: _read_text(self.path))

    async def write(self, text: str) -> None:
        """Have it hold that. ActionError when it cannot be written."""
        await self._within_deadline(lambda: _write_whole(self.path, text))

    async def _within_deadline(self, access: Callable[[], T]) -> T:
        if self._running is not None and not self._running.done():  # whoever began it was cancelled, or gave up on it
            await asyncio.wait({self._running}, timeout=self._timeout_s)
            if not self._running.done():
                raise ActionTimeout(f"an earlier access to {self.path} has not finished: its disk is not responding")
            self._running.exception()  # nobody else asks for it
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
        """What it holds, and the mark in it. ActionError when it cannot be read."""
        text = await self._file.read()
        first = text.partition("\n")[0]
        return text, Mark.read(first.removeprefix(self._begin)) if first.startswith(self._begin) else None

    def text(self, leader: Leader, body: str) -> str:
        """All that it holds when this leader has turned it."""
        return f"{self._begin}{Mark.of(leader).text}\n{body}"

    async def update(self, leader: Leader, body: str, guard: Guard) -> None:
        """Have it hold that. Raises Overtaken, and ActionError when it is somebody else's file or cannot be written."""
        held, mark = await self.read()
        may_turn(leader, mark, str(self.path))
        if held.strip() and mark is None:
            raise ActionError(f"{self.path} was not written by quorate. Configure a dedicated file, which does not have to exist yet")
        if held != self.text(leader, body):
            guard.permit()
            await self._file.write(self.text(leader, body))


async def addresses_of(host: str, timeout_s: float) -> frozenset[str]:
    """The IP addresses of a host's name; an address is its own. ActionError when it has none, or nobody says."""
    try:
        async with asyncio.timeout(timeout_s):
            return frozenset(await names.addresses_of(host))
    except TimeoutError:
        raise ActionTimeout(f"the lookup of {host} timed out after {timeout_s:g} s") from None
    except OSError as error:
        raise ActionError(str(error.strerror)) from None


def _read_text(path: Path) -> str:
    """Empty: there is none."""
    try:
        return path.read_text(encoding="utf-8")
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise ActionError(f"cannot read {path}: {getattr(error, 'strerror', None) or 'not a text file'}") from None


def _write_whole(path: Path, text: str) -> None:
    """Replace it at once: whoever reads it finds the old or the new text, also after a crash. It keeps its mode and its owner."""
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


# ------------------------------------------------------------------ asking, with an end


@asynccontextmanager
async def asking(whom: str, timeout_s: float) -> AsyncIterator[None]:
    """The deadline of one look or turn, and the failures of its connection as one sentence."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:  # an OSError, too: it goes first
        raise ActionTimeout(f"{whom} did not respond within {timeout_s:g} s") from None
    except OSError as error:
        raise ActionError(f"{whom} is unreachable: {reason_of(error)}") from None


async def look_until(look: Callable[[], Awaitable[T]], is_enough: Callable[[T], bool], patience_s: float, every_s: float) -> T:
    """What it finds once that is enough, or when patience has ended: between looks, for one that is cut short may end a connection."""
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
    """Several servers as one signpost: `here` when all are. One that cannot be asked is not; ActionError when none can be."""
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
    """Turn several servers at once: one that fails holds up no other. Then ActionError names all that failed."""
    failed = _failures(await asyncio.gather(*turns, return_exceptions=True))
    for error in failed:
        if isinstance(error, ActionTooLate | Overtaken):
            raise error
    if failed:
        raise ActionError(_said(map(str, failed)))


def _failures(outcomes: Iterable[object]) -> list[ActionError | Overtaken]:
    """Those that are foreseen; the first other one is raised."""
    failed = [each for each in outcomes if isinstance(each, BaseException)]
    for error in failed:
        if not isinstance(error, ActionError | Overtaken):
            raise error
    return [error for error in failed if isinstance(error, ActionError | Overtaken)]


def _said(sentences: Iterable[str]) -> str:
    return "; ".join(sentences)

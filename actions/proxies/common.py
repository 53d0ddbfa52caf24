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
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from actions.base import ActionError, ActionTimeout, ActionTooLate, Guard
from actions.endpoint import EndpointState, Leader, Superseded
from actions.ownership import set_owner
from agent.toolkit import resolver
from agent.toolkit.files import replacing
from agent.toolkit.system.capabilities import CAP_CHOWN, is_effective
from agent.toolkit.text import reason_of
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded

CAS_ATTEMPTS = 3
"""How many times a write is tried if its compare-and-set fails."""


# ------------------------------------------------------------------ addresses


def split_socket(socket: str) -> tuple[str, int]:
    """Return the host and port of a `Socket` that is not a path."""
    host, _, port = socket.rpartition(":")
    return host.removeprefix("[").removesuffix("]"), int(port)


def port_of(leader: Leader, configured_port: int | None) -> int:
    """Return the endpoint's configured port, or else the service's. Raises ActionError if there is neither."""
    port = configured_port or leader.port
    if port is None:
        raise ActionError(f"the service of {leader.group} has no port; set `port` in this follows_leader entry")
    return port


# ------------------------------------------------------------------ the mark of the last update


@dataclass(frozen=True, slots=True)
class UpdateMark:
    """The group, epoch and node of the last update of a route."""

    group: str
    epoch: int
    node: str

    @classmethod
    def of(cls, leader: Leader) -> UpdateMark:
        """Return the update mark that this leader stores with a route: its group, epoch and node."""
        return cls(leader.group, leader.epoch, leader.node)

    @classmethod
    def parse(cls, text: str) -> UpdateMark | None:
        """Parse an update mark from its JSON text, or return None if the text is invalid."""
        try:
            raw = json.loads(text)
            return cls(str(raw["group"]), int(raw["epoch"]), str(raw["node"]))
        except ValueError, KeyError, TypeError:
            return None

    @property
    def text(self) -> str:
        """The mark as one line of JSON."""
        return json.dumps(asdict(self))


def check_epoch(leader: Leader, mark: UpdateMark | None, label: str) -> None:
    """Raise an error if the epoch and group stored with a route (`mark`) forbid this leader to update the route.

    The error is Superseded if the stored epoch is newer, and ActionError if the route belongs to another group. `label` names the route in
    the message.
    """
    if mark is None:
        return
    if mark.group != leader.group:
        raise ActionError(
            f"{label} belongs to group {mark.group}. Configure a separate one for {leader.group}, or delete it if {mark.group} "
            "no longer exists"
        )
    if mark.epoch > leader.epoch:
        raise Superseded(f"{label} was updated to {mark.node} in epoch {mark.epoch}, which is newer than epoch {leader.epoch}")


class CasConflict(Exception):
    """A write was rejected because a value changed after it was read."""


async def retry_cas[T](attempt: Callable[[], Awaitable[T]], label: str) -> T:
    """Run `attempt`, and retry it if its compare-and-set fails. Raises ActionError if every attempt fails that way."""
    for _ in range(CAS_ATTEMPTS):
        with suppress(CasConflict):
            return await attempt()
    raise ActionError(f"cannot update {label}: another client changed it during each of {CAS_ATTEMPTS} attempts")


# ------------------------------------------------------------------ files that another program reads


class AtomicFile:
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
        await self._within_deadline(lambda: _write_atomically(self.path, text))

    async def verify_access(self) -> None:
        """Raise ActionError if `write` would not be permitted."""
        await self._within_deadline(lambda: require_replaceable(self.path))

    async def _within_deadline[T](self, access: Callable[[], T]) -> T:
        if self._running is not None and not self._running.done():  # its caller was cancelled or timed out
            await asyncio.wait({self._running}, timeout=self._timeout_s)
            if not self._running.done():
                raise ActionTimeout(f"an earlier access to {self.path} has not finished: its disk is not responding")
            self._running.exception()  # retrieve it, so that asyncio does not log it
        self._running = running = in_thread(access)
        async with request_deadline(str(self.path), self._timeout_s):
            return await shielded(running)


class MarkedFile:
    """A file that quorate writes in another program's syntax. Its first line is a comment that contains the marker."""

    def __init__(self, path: Path, comment: str, timeout_s: float) -> None:
        self.path = path
        self._mark_prefix = f"{comment} quorate: "
        self._file = AtomicFile(path, timeout_s)

    async def read(self) -> tuple[str, UpdateMark | None]:
        """Return the file's content, and the update mark (group, epoch and node) in its first line, or None if it has no mark.

        Raises ActionError if the file cannot be read.
        """
        text = await self._file.read()
        first_line = text.partition("\n")[0]
        return text, UpdateMark.parse(first_line.removeprefix(self._mark_prefix)) if first_line.startswith(self._mark_prefix) else None

    def text(self, leader: Leader, body: str) -> str:
        """Return the complete content of the file after an update by this leader."""
        return f"{self._mark_prefix}{UpdateMark.of(leader).text}\n{body}"

    async def update(self, leader: Leader, body: str, guard: Guard) -> None:
        """Write `body` to the file, after a first line that records this leader's group, epoch and node.

        Raises Superseded if the file records a newer epoch, and ActionError if quorate did not write the file or it cannot be written.
        """
        content, mark = await self.read()
        self._check_author(leader, content, mark)
        if content != self.text(leader, body):
            guard.permit()
            await self._file.write(self.text(leader, body))

    async def verify_access(self, candidate: Leader) -> None:
        """Raise ActionError if `update` would fail in the candidate's epoch, which is newer than any in the file."""
        content, mark = await self.read()
        self._check_author(candidate if mark is None else replace(candidate, epoch=mark.epoch), content, mark)
        await self._file.verify_access()

    def _check_author(self, leader: Leader, content: str, mark: UpdateMark | None) -> None:
        check_epoch(leader, mark, str(self.path))
        if content.strip() and mark is None:
            raise ActionError(f"{self.path} was not written by quorate. Configure a dedicated file, which must be empty at first")


async def resolve_host(host: str, timeout_s: float) -> frozenset[str]:
    """Resolve a host name or IP address to its IP addresses. Raises ActionError if the lookup fails or times out."""
    try:
        async with asyncio.timeout(timeout_s):
            return frozenset(await resolver.addresses_of(host))
    except TimeoutError:
        raise ActionTimeout(f"the lookup of {host} timed out after {timeout_s:g} s") from None
    except OSError as error:
        raise ActionError(str(error.strerror)) from None


def _read_text(path: Path) -> str:
    """Return the content of a file, or an empty string if it does not exist."""
    try:
        return path.read_text()
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise ActionError(f"cannot read {path}: {getattr(error, 'strerror', None) or 'not a text file'}") from None


def require_replaceable(path: Path) -> None:
    """Raise ActionError if this process could not replace the file and keep its owner. Blocks.

    Nothing is written, because a proxy may reload whenever its directory changes.
    """
    target = path.resolve()
    if not os.access(target.parent, os.W_OK | os.X_OK, effective_ids=True):
        raise ActionError(f"cannot write {path}: its directory is missing or not writable")
    with suppress(FileNotFoundError):
        status = target.stat()
        is_own = status.st_uid == os.geteuid() and status.st_gid in (os.getegid(), *os.getgroups(), target.parent.stat().st_gid)
        if not is_own and not is_effective(CAP_CHOWN):
            raise ActionError(f"cannot write {path}: it belongs to another user or group")


def _write_atomically(path: Path, text: str) -> None:
    """Replace a file atomically, keeping its mode and owner. A reader sees the old or the new text, even after a crash."""
    target = path.resolve()
    try:
        with replacing(target, target.with_name(f".{target.name}.half"), durable=True, mode=0o666) as file:
            file.write(text.encode())
            if target.exists():
                status = target.stat()
                set_owner(file.fileno(), status.st_uid, status.st_gid, status.st_mode & 0o7777)
    except OSError as error:
        raise ActionError(f"cannot write {path}: {error.strerror}") from None


# ------------------------------------------------------------------ requests with deadlines


@asynccontextmanager
async def request_deadline(label: str, timeout_s: float) -> AsyncIterator[None]:
    """Enforce the deadline of one read or update, and convert connection errors to ActionError. `label` names the server."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:  # a subclass of OSError, so it must be caught first
        raise ActionTimeout(f"{label} did not respond within {timeout_s:g} s") from None
    except OSError as error:
        raise ActionError(f"{label} is unreachable: {reason_of(error)}") from None


async def read_all(reads: Iterable[Awaitable[EndpointState]]) -> EndpointState:
    """Read the route from several servers concurrently, and combine the results into one state.

    The route is current only if it is current on every server. An unreachable server counts as not current. Raises ActionError if all
    servers are unreachable.
    """
    outcomes = await asyncio.gather(*reads, return_exceptions=True)
    errors = _failures(outcomes)
    states = [state for state in outcomes if isinstance(state, EndpointState)]
    if not states:
        raise ActionError(_join(map(str, errors)))
    differences = [state.sentence for state in states if not state.is_current]
    sentence = _join((*differences, *map(str, errors))) or states[0].sentence
    epochs = [state.epoch for state in states if state.epoch is not None]
    warning = _join(state.warning for state in states if state.warning)
    problem = _join(state.problem for state in states if state.problem)
    return EndpointState(not differences and not errors, max(epochs, default=None), sentence, warning, problem)


async def update_all(updates: Iterable[Awaitable[None]]) -> None:
    """Update several servers concurrently, so that a failure of one delays no other. Then raise ActionError for all that failed."""
    errors = _failures(await asyncio.gather(*updates, return_exceptions=True))
    for error in errors:
        if isinstance(error, ActionTooLate | Superseded):
            raise error
    if errors:
        raise ActionError(_join(map(str, errors)))


def _failures(outcomes: Iterable[object]) -> list[ActionError | Superseded]:
    """Return the expected errors among the outcomes, and raise the first unexpected one."""
    errors = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
    for error in errors:
        if not isinstance(error, ActionError | Superseded):
            raise error
    return [error for error in errors if isinstance(error, ActionError | Superseded)]


def _join(sentences: Iterable[str]) -> str:
    return "; ".join(sentences)

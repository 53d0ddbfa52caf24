"""Decision records: the input and output of one decision, in a file that `quorate replay` and scenario tests read.

A record is written only when the decision changes, into a bounded ring of files. Records are for later analysis and losing one must not
stop the agent, so nothing here raises on a full disk.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import agent
from agent.decision.command import AnyCommand
from agent.decision.decide import Decision
from agent.decision.memory import Memory
from agent.decision.view import View
from agent.toolkit.codec import CodecError, dumps, loads, loads_strictly, to_json
from agent.toolkit.errors import UsageError
from agent.toolkit.files import StorageError, make_private_dir, replace_file
from agent.toolkit.instant import Instant
from agent.toolkit.text import size_text
from agent.toolkit.threads import JobTimeout, Ticket, Worker

MAX_FILES = 500
MAX_BYTES = 1 << 20
WRITE_TIMEOUT_S = 2.0
IDLE_DELAY_S = 1.0
MAX_PENDING = 100
"""Once half this many records are pending, they are written without waiting for an idle period."""

_FILE_NAME = re.compile(r"(\d{8})-[a-z0-9_-]+\.json")


@dataclass(frozen=True, slots=True)
class DecisionRecord:
    """One decision: its input (`view`, `memory`, `now`) and its output. `wall_s` is Unix time, for display only.

    `rules` names all rules that matched, and `rule` the one whose description is reported.
    Rules are stored by name, because a record outlives the rule.
    """

    wall_s: float
    now: Instant
    memory: Memory
    view: View
    rule: str
    sentence: str
    commands: tuple[AnyCommand, ...] = ()
    version: str = ""
    situation: str = ""
    rules: tuple[str, ...] = ()


def rule_names(decision: Decision) -> tuple[str, ...]:
    """Return the names of the rules that matched."""
    return tuple(rule.name for rule in decision.rules)


def encode_record(record: DecisionRecord) -> bytes:
    return dumps(_rename_fence(to_json(record), "paused", "suspended"), indent=1)


def decode_record(content: bytes) -> DecisionRecord:
    """Raises `CodecError`."""
    return loads_strictly(DecisionRecord, dumps(_rename_fence(loads(dict[str, object], content), "suspended", "paused")))


def _rename_fence(raw: Any, old: str, new: str) -> Any:
    """`FenceView.paused` is stored under its earlier name."""
    with contextlib.suppress(KeyError, TypeError, AttributeError):
        raw["view"]["fences"][new] = raw["view"]["fences"].pop(old)
    return raw


def load_record(path: Path) -> DecisionRecord:
    """Load a record from a file. Raises `UsageError`, with one line that locates the error, if this version cannot read it."""
    content = b""
    try:
        with path.open("rb") as file:
            content = file.read(MAX_BYTES + 1)
        if len(content) > MAX_BYTES:
            raise CodecError(f"the file is larger than {size_text(MAX_BYTES)}")
        return decode_record(content)
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror or error}") from error
    except CodecError as error:
        reason = " ".join(str(error).split())
        raise UsageError(f"{path} is not a decision record{_version_hint(content)}: {reason}") from error


def _version_hint(content: bytes) -> str:
    """Return a hint for the error message if an unreadable record was written by another version, or "" otherwise."""
    with contextlib.suppress(CodecError):
        raw = loads(dict[str, object], content)
        version = raw.get("version")
        if isinstance(version, str) and version not in ("", agent.__version__):
            return f" of this version ({agent.__version__}; it was written by {version[:40]!r})"
    return ""


class RecordRing:
    """The most recent decision records of one node. Create it with `open`."""

    def __init__(self, directory: Path, files: list[Path]) -> None:
        self._directory = directory
        self._files = files
        self._pending: deque[DecisionRecord] = deque(maxlen=MAX_PENDING)
        self._added = asyncio.Event()
        self._writer: asyncio.Task[None] | None = None
        self._worker = Worker("quorate-records")

    @classmethod
    def open(cls, state_dir: Path) -> RecordRing:
        """Open the directory of decision records, so that new records are numbered after the existing ones.

        It blocks, so call it only at startup. Raises `StorageError`.
        """
        directory = make_private_dir(state_dir / "records")
        return cls(directory, sorted(file for file in directory.iterdir() if _FILE_NAME.fullmatch(file.name)))

    def add(self, record: DecisionRecord) -> None:
        """Queue a decision record, to be written once no further record has arrived for IDLE_DELAY_S.

        The write is delayed because encoding holds the GIL, which would slow down a failover.
        """
        self._pending.append(record)
        self._added.set()
        if self._writer is None or self._writer.done():
            self._writer = asyncio.create_task(self._write_when_idle(), name="write decision records")

    async def flush(self) -> None:
        """Write all pending records now."""
        for _ in range(len(self._pending)):
            if self._pending and not await self._try_to_write(self._pending.popleft()):
                self._pending.clear()

    async def close(self) -> None:
        if self._writer is not None:
            self._writer.cancel()
        await self.flush()
        self._worker.stop()

    async def _write_when_idle(self) -> None:
        while self._pending:
            with contextlib.suppress(TimeoutError):
                while len(self._pending) < MAX_PENDING // 2:
                    self._added.clear()
                    await asyncio.wait_for(self._added.wait(), IDLE_DELAY_S)
            await self.flush()

    async def _try_to_write(self, record: DecisionRecord) -> bool:
        """Write a record, ignoring errors. Return False only if the disk does not respond in time."""
        try:
            with contextlib.suppress(StorageError, CodecError, OSError):
                await self._worker.run(lambda ticket: self._write(record, ticket), WRITE_TIMEOUT_S)
        except JobTimeout:
            return False
        return True

    def _write(self, record: DecisionRecord, ticket: Ticket) -> None:
        content = encode_record(record)
        ticket.claim()
        number = int(self._files[-1].name[:8]) + 1 if self._files else 1
        path = self._directory / f"{number:08d}-{record.view.group.name}.json"
        if len(content) > MAX_BYTES:
            return
        while len(self._files) >= MAX_FILES:
            self._files[0].unlink(missing_ok=True)
            del self._files[0]
        replace_file(path, content, durable=False)
        self._files.append(path)

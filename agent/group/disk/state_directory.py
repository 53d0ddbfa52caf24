"""The files of each group in the node's state directory.

State on which other nodes' safety depends (a vote, a takeover, a promotion) is durable before it is sent. The high-water mark (epoch,
sequence) has its own file, written without fsync, so a power failure can lose only its latest value.

A missing or corrupt file yields a state marked `lost`, never a crash or a guess. A vote then counts as outstanding until a withdrawal has
committed, and the caller clears the mark. Each state records the boot, machine and incarnation that wrote it.

An agent regards a state with an unknown field as corrupt. To allow a downgrade, fields that the last release lacks are left out, or have
their own files. So do `joined_epoch`, `seen_timeline` and a lease record's `acknowledged`.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import structlog

from agent.decision.high_water_mark import INITIAL_MARK, HighWaterMark, TimedMark
from agent.decision.lease import LeaseRecord
from agent.decision.lease_record import Acknowledged, CompleteServer
from agent.decision.promise import StoredPromise
from agent.decision.view import LastHookRun
from agent.toolkit.codec import CodecError, dumps, loads, loads_strictly, to_json
from agent.toolkit.files import StorageError, WriteOutcomeUnknown, make_private_dir, reason_of, replace_file
from agent.toolkit.threads import JobTimeout, Ticket, Worker

log = structlog.get_logger()

MAX_PROMOTIONS = 1000
SAVE_TIMEOUT_S = 5.0
HIGH_WATER_TIMEOUT_S = 0.2
"""The timeout for saving only the high-water mark. Each renewal waits for it before arming the watchdog, and a disk may hang."""
NEWER_FIELDS = ("lossless_since", "complete_servers")
"""The fields of a lease record that version 0.6.0 does not know."""


@dataclass(frozen=True, slots=True)
class SentVote:
    """The last vote that was sent, or may have been. `over_index` is the index that it expected this node's vote key to have."""

    epoch: int
    down: bool
    over_index: int
    settled: bool = False
    """The vote is known to be stored, and no earlier vote can commit any more."""


@dataclass(frozen=True, slots=True)
class TakeoverIntent:
    """A takeover that was sent, or may have been, and is not yet known to have failed."""

    epoch: int
    over_index: int


@dataclass(frozen=True, slots=True)
class OwnPromotion:
    """A promotion of the local service by this node."""

    epoch: int
    timeline: int


@dataclass(frozen=True, slots=True)
class Writer:
    """The writer of a state. A different boot invalidates all its timestamps; a different machine means that it was copied."""

    boot: str
    machine: str
    incarnation: str


@dataclass(frozen=True, slots=True)
class GroupState:
    """A node's persistent state for one group."""

    highest: HighWaterMark = INITIAL_MARK
    coordinator: str | None = None
    """Identity of the store in which `highest` was seen."""
    vote: SentVote | None = None
    takeover: TakeoverIntent | None = None
    own_promotions: tuple[OwnPromotion, ...] = ()
    took_writes: bool = False
    """The service was accepting writes before the bootstrap."""
    session: str | None = None
    lost: bool = False
    """The saved state was lost. A vote and a takeover count as outstanding until the caller has ruled them out and clears this."""
    promise: StoredPromise | None = None
    """The failsafe acknowledgement given to a leader. It is binding again for its full period after each restart of the agent."""
    kept_records: tuple[LeaseRecord, ...] = ()
    """On a leader, its confirmed record and the later ones with different voters or timeouts. Failsafe mode must satisfy them all."""
    told: LastHookRun | None = None
    """The epoch and role for which this node's hooks last ran."""
    shared: str = ""
    """The summary of the group's shared settings in the last configuration that was loaded."""
    shared_before: str = ""
    """The summary before the last change. Other nodes may still have those settings."""
    joined_epoch: int = 0
    """The first epoch that was seen or, if later, the last override that the local data has passed (decision/replication/divergence.py)."""
    recovered_epoch: int = 0
    """The last recovery that was found in `coordinator`."""
    site: str = ""
    """The site whose coordinator this node uses, or "" if the group has not moved."""
    move_epoch: int = 0
    """See `View.move_epoch`."""
    writer: Writer | None = None
    """The process that wrote this state, or None if it has never been saved."""
    seen_timeline: int = 0
    """The highest timeline in another node's lease record."""

    @property
    def last_timeline(self) -> int:
        """The highest timeline that this state shows as used or reserved."""
        own_timelines = (promotion.timeline for promotion in self.own_promotions)
        return max([self.seen_timeline, *own_timelines, *(record.last_timeline for record in self.kept_records)])


class StateDirectory:
    """One node's state directory, which the caller has locked (daemon/state_lock.py). Create it with `open`."""

    def __init__(self, path: Path, writer: Writer) -> None:
        self.path = path
        self.writer = writer
        """The current process, which is recorded in each saved state."""
        self._worker = Worker("quorate-state")
        self._write_error = ""
        self._reset_messages: dict[str, str] = {}

    @property
    def problems(self) -> tuple[str, ...]:
        """Messages for the operator: the current write error, if any, and each group whose state was reset at startup."""
        write_errors = (self._write_error,) if self._write_error else ()
        return (*write_errors, *self._reset_messages.values())

    @classmethod
    def open(cls, path: Path, writer: Writer) -> StateDirectory:
        """Create the directories with mode 0700 if necessary. It blocks, so call it only at startup. Raises `StorageError`."""
        make_private_dir(make_private_dir(path) / "groups")
        return cls(path, writer)

    def load(self, group: str) -> GroupState:
        """Load a group's state. A state copied from another machine counts as lost. It blocks, so call it only at startup."""
        high_water = self._read_high_water(group)
        try:
            state = loads_strictly(GroupState, self._file(group).read_bytes())
            joined_epoch = max(state.joined_epoch, _read_number(self._joined_file(group)))
            seen_timeline = _read_number(self._timeline_file(group))
        except FileNotFoundError:
            return GroupState(highest=high_water, lost=True)
        except OSError, CodecError:
            self._report_reset(group, "is corrupt")
            return GroupState(highest=high_water, lost=True)
        state = replace(state, highest=max(state.highest, high_water), joined_epoch=joined_epoch, seen_timeline=seen_timeline)
        state = replace(state, kept_records=self._with_complete_servers(group, self._with_acknowledged(group, state.kept_records)))
        if state.writer is None or state.writer.machine != self.writer.machine:
            self._report_reset(group, "was written on another machine")
            return replace(state, lost=True, session=None)
        return state

    def last_seen(self, group: str) -> TimedMark | None:
        """Return the high-water mark that a previous run of the agent saved, and when. It blocks, so call it only at startup."""
        with contextlib.suppress(OSError):
            return TimedMark(self._read_high_water(group), self._high_water_file(group).stat().st_mtime)
        return None

    def note_served(self, group: str, wall_s: float) -> None:
        """Advance the time that `last_seen` returns, because clients are served although the mark does not change. It does not wait."""

        def set_time() -> None:
            with contextlib.suppress(OSError):
                os.utime(self._high_water_file(group), (wall_s, wall_s))

        self._worker.post(set_time)

    def _report_reset(self, group: str, cause: str) -> None:
        self._reset_messages[group] = f"the saved state of group {group} {cause} and was reset"
        log.warning("state.lost", group=group, reason=self._reset_messages[group])

    async def save(self, group: str, state: GroupState, durable: bool) -> bool:
        """Save a group's state, and return whether it was written.

        If `durable`, save all of it or raise `StorageError`. Otherwise save only the highest epoch and sequence seen, without fsync.
        """
        if durable:
            state = replace(state, writer=self.writer, own_promotions=state.own_promotions[-MAX_PROMOTIONS:])
            await self._write(self._file(group), _encode(state), durable, before_write=lambda: self._write_separate_fields(group, state))
            return True
        try:
            await self._write(self._high_water_file(group), dumps(state.highest), durable)
        except StorageError:
            return False
        return True

    async def remove(self, group: str) -> None:
        """Remove the state of a group that this node has left. Raises `StorageError`."""

        def unlink(_: Ticket) -> None:
            for file in (self.path / "groups").glob(f"{group}.*"):  # a group's name has no dot
                file.unlink()

        try:
            await self._worker.run(unlink, SAVE_TIMEOUT_S)
        except (JobTimeout, OSError) as error:
            raise StorageError(f"cannot remove {self._file(group)}: {error}") from None

    async def _write(self, file: Path, content: bytes, durable: bool, before_write: Callable[[], None] = lambda: None) -> None:
        timeout_s = SAVE_TIMEOUT_S if durable else HIGH_WATER_TIMEOUT_S

        def write(ticket: Ticket) -> None:
            ticket.claim()
            before_write()
            replace_file(file, content, durable)

        try:
            await self._worker.run(write, timeout_s)
        except JobTimeout as timeout:
            sentence = f"timed out after {timeout_s:g} s writing {file}"
            if durable:  # the short timeout of the high-water mark can expire on a disk that is merely busy
                self._note_write_error(f"timed out after {timeout_s:g} s")
            raise (StorageError(sentence) if timeout.was_cancelled else WriteOutcomeUnknown(sentence)) from None
        except StorageError as error:
            self._note_write_error(reason_of(error))
            raise
        self._note_write_error("")

    def _note_write_error(self, reason: str) -> None:
        """Log when writes start failing and when they succeed again, rather than on every renewal."""
        message = f"cannot write to the state directory ({reason})" if reason else ""
        if message and message != self._write_error:
            log.error("state.refused", path=str(self.path), reason=message)
        elif self._write_error and not message:
            log.info("state.written", path=str(self.path))
        self._write_error = message

    def _read_high_water(self, group: str) -> HighWaterMark:
        try:
            return loads_strictly(HighWaterMark, self._high_water_file(group).read_bytes())
        except OSError, CodecError:
            return HighWaterMark()

    def _with_acknowledged(self, group: str, records: tuple[LeaseRecord, ...]) -> tuple[LeaseRecord, ...]:
        try:
            by_nonce = loads(dict[str, Acknowledged], self._acknowledged_file(group).read_bytes())
        except OSError, CodecError:
            return records
        return tuple(replace(record, acknowledged=by_nonce.get(record.nonce, record.acknowledged)) for record in records)

    def _with_complete_servers(self, group: str, records: tuple[LeaseRecord, ...]) -> tuple[LeaseRecord, ...]:
        """Only a Redis group has this file. Its records must never have a sync set without complete servers, as those of Postgres do."""
        try:
            by_nonce = loads(dict[str, tuple[CompleteServer, ...]], self._servers_file(group).read_bytes())
        except FileNotFoundError:
            return records
        except OSError, CodecError:
            by_nonce = {}
        return tuple(replace(r, complete_servers=None if r.sync_set is None else by_nonce.get(r.nonce, ())) for r in records)

    def _write_separate_fields(self, group: str, state: GroupState) -> None:
        """Write the fields that are stored in separate files.

        Those of the saved lease records need no fsync, because the records are used only within the same boot.
        """
        if by_nonce := {record.nonce: record.acknowledged for record in state.kept_records if record.acknowledged is not None}:
            replace_file(self._acknowledged_file(group), dumps(by_nonce), durable=False)
        if servers := {record.nonce: record.complete_servers for record in state.kept_records if record.complete_servers is not None}:
            replace_file(self._servers_file(group), dumps(servers), durable=False)
        _write_number(self._joined_file(group), state.joined_epoch)
        _write_number(self._timeline_file(group), state.seen_timeline)

    def close(self) -> None:
        self._worker.stop()

    def _file(self, group: str) -> Path:
        return self.path / "groups" / f"{group}.json"

    def _high_water_file(self, group: str) -> Path:
        return self.path / "groups" / f"{group}.height.json"

    def _joined_file(self, group: str) -> Path:
        return self.path / "groups" / f"{group}.joined.json"

    def _timeline_file(self, group: str) -> Path:
        return self.path / "groups" / f"{group}.timeline.json"

    def _acknowledged_file(self, group: str) -> Path:
        return self.path / "groups" / f"{group}.acknowledged.json"

    def _servers_file(self, group: str) -> Path:
        return self.path / "groups" / f"{group}.servers.json"


def _read_number(file: Path) -> int:
    try:
        return loads(int, file.read_bytes())
    except FileNotFoundError:
        return 0


def _write_number(file: Path, number: int) -> None:
    """Write the number durably, unless the file has it already."""
    with contextlib.suppress(OSError, CodecError):
        if _read_number(file) == number:
            return
    replace_file(file, dumps(number), durable=True)


def _encode(state: GroupState) -> bytes:
    """Encode the state file, without the fields that have their own files or that no restart needs."""
    records = tuple(
        replace(record, acknowledged=None, has_unprotected_commits=False, lost_bytes=None, required=None) for record in state.kept_records
    )
    fields: Any = to_json(replace(state, joined_epoch=0, seen_timeline=0, kept_records=records))
    fields["kept_records"] = [{key: item for key, item in record.items() if key not in NEWER_FIELDS} for record in fields["kept_records"]]
    return json.dumps(fields, separators=(",", ":")).encode()

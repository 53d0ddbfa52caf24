"""Read the state of a stopped instance from pg_controldata and from the WAL record that a clean shutdown ended with.

For a crashed server or a standby, this is a lower bound of its position; only replay to the end of its WAL finds the true one.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from actions.base import ActionError
from actions.postgres.commands import run
from actions.postgres.files import is_initialised, read_bytes, segment_suffix
from actions.postgres.instance import PostgresInstance, parse_lsn
from actions.postgres.minimum_settings import MINIMUM_SETTING_LABELS
from actions.postgres.saved_files import is_rewind_unfinished
from agent.toolkit.threads import in_thread
from agent.watchdog.evidence import DbState, control_state

CONTROLDATA_TIMEOUT_S = 10.0
MAX_CACHED_OUTPUTS = 16
_OUTPUTS: dict[tuple[Path | None, bytes], str] = {}
"""What pg_controldata printed for a content of pg_control, so that the polls of a stopped server run no program."""
WAL_SETTINGS = ("wal_level", "wal_log_hints", "track_commit_timestamp")


class ControlState(StrEnum):
    """The "Database cluster state" of pg_control, as pg_controldata prints it."""

    ABSENT = "absent"
    """There is no cluster that can be started: none at all, or one that an interrupted rewind or copy left incomplete."""
    STARTING_UP = "starting up"
    SHUT_DOWN = "shut down"
    SHUT_DOWN_IN_RECOVERY = "shut down in recovery"
    SHUTTING_DOWN = "shutting down"
    IN_CRASH_RECOVERY = "in crash recovery"
    IN_ARCHIVE_RECOVERY = "in archive recovery"
    IN_PRODUCTION = "in production"


@dataclass(frozen=True, slots=True)
class OfflineFacts:
    """The contents of pg_control. `at_least_lsn` is a lower bound; if `state` is SHUT_DOWN, it is the exact end of the shutdown record."""

    state: ControlState
    system_identifier: str = ""
    timeline: int = 0
    checkpoint_lsn: int = 0
    at_least_lsn: int = 0
    checkpoint_timeline: int = 0
    redo_lsn: int = 0
    """Where replay from that checkpoint begins."""
    minimum_settings: Mapping[str, int] = field(default_factory=dict)
    """The minimum values of the settings for a standby of this data."""
    is_in_backup: bool = False
    """Recovery from a base backup or a rewind has begun, and has not reached consistency."""
    wal_settings: Mapping[str, str] = field(default_factory=dict)
    """What the primary of this data recorded in its WAL. A promotion with other values would discard commit timestamps, for example."""

    @property
    def initialised(self) -> bool:
        return self.state is not ControlState.ABSENT

    @property
    def clean(self) -> bool:
        """Whether the server was shut down cleanly, so that no WAL needs to be replayed before pg_rewind."""
        return self.state in (ControlState.SHUT_DOWN, ControlState.SHUT_DOWN_IN_RECOVERY)


async def read_offline(instance: PostgresInstance) -> OfflineFacts:
    """Read the control data of an instance whose server is down. Raises ActionError."""
    found = await in_thread(known_offline, instance)
    return found if isinstance(found, OfflineFacts) else await run_controldata(instance, found)


def known_offline(instance: PostgresInstance) -> OfflineFacts | bytes:
    """Return the control data if that needs no program, and otherwise the content of pg_control. Blocks, and raises ActionError."""
    if (content := _control_file(instance.data_dir)) is None:
        return OfflineFacts(ControlState.ABSENT)
    output = _OUTPUTS.get((instance.bin_dir, content))
    return content if output is None else parse_controldata(output, instance.data_dir)


async def run_controldata(instance: PostgresInstance, content: bytes) -> OfflineFacts:
    """Return the control data, and keep it for `known_offline` unless pg_control no longer has this content. Raises ActionError."""
    result = await run(instance, "pg_controldata", "-D", str(instance.data_dir), timeout_s=CONTROLDATA_TIMEOUT_S)
    if result.code != 0:
        raise ActionError(f"pg_controldata failed: {result.error_line}")

    def keep_and_parse() -> OfflineFacts:
        if len(_OUTPUTS) >= MAX_CACHED_OUTPUTS:
            _OUTPUTS.clear()
        if content and content == _control_file(instance.data_dir):
            _OUTPUTS[instance.bin_dir, content] = result.output
        return parse_controldata(result.output, instance.data_dir)

    return await in_thread(keep_and_parse)


def _control_file(data_dir: Path) -> bytes | None:
    """Return the content of pg_control, or None if there is no cluster that can be started."""
    if not is_initialised(data_dir) or is_rewind_unfinished(data_dir):
        return None
    try:
        return read_bytes(data_dir / "global" / "pg_control")
    except OSError:  # pg_controldata reports the reason
        return b""


async def read_setting(instance: PostgresInstance, name: str) -> str:
    """Return the value that a setting will have when the server starts. Raises ActionError."""
    config = [] if instance.config_file is None else ["-c", f"config_file={instance.config_file}"]
    result = await run(instance, "postgres", "-D", str(instance.data_dir), "-C", name, *config, timeout_s=CONTROLDATA_TIMEOUT_S)
    if result.code != 0:
        raise ActionError(f"cannot read the Postgres configuration: {result.error_line}")
    return result.output.removesuffix("\n").rpartition("\n")[2].strip()  # it may log a notice first


async def rejection_of(instance: PostgresInstance, settings: Mapping[str, str]) -> str:
    """Return why Postgres rejects its configuration with these settings added, or "". It loads no library and reads no certificate."""
    config = {} if instance.config_file is None else {"config_file": str(instance.config_file)}
    options = (word for name, value in (config | dict(settings)).items() for word in ("-c", f"{name}={value}"))
    result = await run(instance, "postgres", "-D", str(instance.data_dir), "-C", "port", *options, timeout_s=CONTROLDATA_TIMEOUT_S)
    if result.code == 0:
        return ""
    return " ".join(re.findall(r"(?:FATAL|LOG|DETAIL|HINT): +(.*)", result.output)) or result.error_line


async def settings_to_raise(instance: PostgresInstance) -> dict[str, int]:
    """Return the settings that are configured too low for a standby of this data, each with its minimum value."""
    minimum_settings = (await read_offline(instance)).minimum_settings
    configured = await asyncio.gather(*(read_setting(instance, name) for name in minimum_settings))
    return {name: minimum for (name, minimum), value in zip(minimum_settings.items(), configured, strict=True) if int(value) < minimum}


def is_shut_down(data_dir: Path) -> bool:
    """Return whether the server has completed a clean shutdown, so that killing its remaining processes loses nothing.

    Only the page cache is read, because the disk may hang. A shutdown has just written the file.
    """
    return control_state(str(data_dir)) in (DbState.SHUTDOWNED, DbState.SHUTDOWNED_IN_RECOVERY)


def parse_controldata(text: str, data_dir: Path) -> OfflineFacts:
    """Parse the English output of pg_controldata. Raises ActionError."""
    fields = {key.strip(): value.strip() for key, separator, value in (line.partition(":") for line in text.splitlines()) if separator}
    try:
        state = ControlState(fields["Database cluster state"])
        checkpoint = parse_lsn(fields["Latest checkpoint location"])
        timelines = (int(fields["Latest checkpoint's TimeLineID"]), int(fields["Min recovery ending loc's timeline"]))
        min_recovery_lsn = parse_lsn(fields["Minimum recovery ending location"])
        redo = parse_lsn(fields["Latest checkpoint's REDO location"])
        segment_bytes = int(fields["Bytes per WAL segment"])
        page_bytes = int(fields["WAL block size"])
        system_identifier = fields["Database system identifier"]
    except (KeyError, ValueError) as error:
        raise ActionError(f"cannot parse the output of pg_controldata: {error}") from None
    end = checkpoint
    if state is ControlState.SHUT_DOWN:
        end = record_end(data_dir, timelines[0], checkpoint, segment_bytes, page_bytes)
    minimum_settings = {name: int(fields[label]) for name, label in MINIMUM_SETTING_LABELS.items() if fields.get(label, "").isdigit()}
    is_in_backup = fields.get("Backup start location", "0/0") != "0/0"
    wal_settings = {name: fields[f"{name} setting"] for name in WAL_SETTINGS if f"{name} setting" in fields}
    return OfflineFacts(
        state,
        system_identifier,
        max(timelines),
        checkpoint,
        max(end, min_recovery_lsn),
        timelines[0],
        redo,
        minimum_settings,
        is_in_backup,
        wal_settings,
    )


def record_end(data_dir: Path, timeline: int, lsn: int, segment_bytes: int, page_bytes: int) -> int:
    """Return the end of the WAL record at `lsn`, which is the position of a standby that has replayed it. Raises ActionError.

    A record begins with its length (4 bytes, never split across pages) and continues after the header of each further page.
    """
    length = int.from_bytes(_read_wal(data_dir, timeline, lsn, segment_bytes, 4), "little")
    if not 24 <= length <= 1 << 20:
        raise ActionError(f"the WAL record at {lsn:#x} has an impossible length of {length} bytes")
    position = lsn
    while length > (page_remainder := page_bytes - position % page_bytes):
        length -= page_remainder
        position += page_remainder
        position += 40 if position % segment_bytes == 0 else 24
    return (position + length + 7) & ~7


def _read_wal(data_dir: Path, timeline: int, lsn: int, segment_bytes: int, count: int) -> bytes:
    number = lsn // segment_bytes
    path = data_dir / "pg_wal" / f"{timeline:08X}{segment_suffix(number, segment_bytes)}"
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    except OSError as error:
        raise ActionError(f"cannot read the shutdown checkpoint from {path}: {error.strerror}") from None
    try:
        return os.pread(fd, count, lsn % segment_bytes)
    finally:
        os.close(fd)

"""Read and durably write the PostgreSQL files that quorate manages: standby.signal (the seal), role settings, history files, the passfile.

Every write creates a new file, fsyncs it, renames it over the old one and fsyncs the directory, so a crash leaves the old or the new file,
never a partial one. A symbolic link at the end of a path is never followed, because the agent may be root while the directory belongs to
another user. Lines that are not quorate's are never touched. All functions block; callers on the event loop use a thread.
"""

from __future__ import annotations

import contextlib
import os
import re
import stat
import threading
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import BinaryIO

from actions.base import ActionError
from actions.ownership import create_file, replace_file
from actions.postgres.instance import PostgresInstance, parse_lsn, passfile_content
from agent.toolkit.files import open_descriptor, sync_directory
from agent.toolkit.threads import lock_of

SEAL = "standby.signal"
RECOVERY_SIGNAL = "recovery.signal"
SEAL_POLL_S = 0.0005
AUTO_CONF = "postgresql.auto.conf"
ROLE_SETTINGS = ("primary_conninfo", "primary_slot_name", "synchronous_standby_names")
LOGICAL_SLOT_MARKER = "quorate.logical_slots"
LOGICAL_SLOT_SETTINGS = ("synchronized_standby_slots", "sync_replication_slots", "hot_standby_feedback", LOGICAL_SLOT_MARKER)
"""The settings of logical_slots.py. The marker shows that quorate has made the others, and is removed last."""
OWN_SETTINGS = (*ROLE_SETTINGS, *LOGICAL_SLOT_SETTINGS)
PLACEHOLDER = "# quorate: this number is taken by a promotion on another node; it is no parent of anything here\n"
MAX_PLACEHOLDERS = 1000
CHUNK_BYTES = 1 << 20
SECTOR_BYTES = 512
"""The unit that a disk writes atomically."""

_HISTORY_NAME = re.compile(r"^([0-9A-F]{8})\.history$")
_SEGMENT_NAME = re.compile(r"^([0-9A-F]{8})[0-9A-F]{16}(\.partial)?$")
_SETTING_LINE = re.compile(r"^\s*([A-Za-z_][A-Za-z0-9_.]*)(?:\s*=\s*|\s+)(.*)$")
_BACKUP_START = re.compile(r"START WAL LOCATION: ([0-9A-F]+/[0-9A-F]+) ")
_HISTORY_LINE = re.compile(r"^\s*(\d+)\s+([0-9A-Fa-f]+/[0-9A-Fa-f]+)")


# ------------------------------------------------------------------ durable writing


def write_durably(path: Path, content: bytes, owner_of: Path | None = None) -> None:
    """Replace `path` atomically and durably. The file gets mode 0600 and the owner of `owner_of`, or else of its directory."""
    with lock_of(path):
        replace_file(path, content, (owner_of or path.parent).stat(), 0o600)


def write_passfile(instance: PostgresInstance) -> None:
    """Write the WAL receiver's password file, and remove the one in the data directory.

    Earlier versions kept it there, where every backup would include it.
    """
    write_durably(instance.passfile, passfile_content(instance.replication), owner_of=instance.data_dir)
    (instance.data_dir / "quorate.pgpass").unlink(missing_ok=True)


def renew_passfile(instance: PostgresInstance) -> None:
    """Rewrite an existing password file if the password has changed, or if libpq would ignore it because of its mode."""
    with contextlib.suppress(FileNotFoundError):
        is_shared = instance.passfile.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)
        if is_shared or read_bytes(instance.passfile) != passfile_content(instance.replication):
            write_passfile(instance)


def read_bytes(path: Path, limit_bytes: int = 1 << 20) -> bytes:
    """Return up to `limit_bytes` of a file. Raises FileNotFoundError if it is missing, and ActionError if it is not a regular file."""
    with open_descriptor(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK) as fd:
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            raise ActionError(f"{path} is not a regular file")
        with open(fd, "rb", closefd=False) as file:
            return file.read(limit_bytes)


# ------------------------------------------------------------------ the seal


def is_sealed(data_dir: Path) -> bool:
    """Return whether the server will start read-only, whatever starts it."""
    return (data_dir / SEAL).is_file()


def seal(data_dir: Path) -> None:
    """Create standby.signal durably. Idempotent. The file is empty, so it takes effect immediately, before the fsync."""
    with create_file(data_dir / SEAL, data_dir.stat(), exclusive=False) as file:
        os.fsync(file.fileno())
    sync_directory(data_dir)


def unseal(data_dir: Path) -> None:
    """Remove standby.signal durably. This does not affect a running server, which reads it only at startup."""
    (data_dir / SEAL).unlink(missing_ok=True)
    sync_directory(data_dir)


def reseal_when_removed(data_dir: Path, stop: threading.Event) -> None:
    """Watch standby.signal until `stop` is set, and recreate it as soon as it disappears.

    A promotion removes it once, before the server accepts its first write.
    """
    while is_sealed(data_dir):
        if stop.wait(SEAL_POLL_S):
            return
    seal(data_dir)


def is_initialised(data_dir: Path) -> bool:
    """Return whether the directory contains a cluster that can be started. The control file is written last and removed first."""
    return (data_dir / "global" / "pg_control").is_file()


def major_version(data_dir: Path) -> int:
    """Return the major version of the data. Raises OSError and ValueError."""
    return int((data_dir / "PG_VERSION").read_text(encoding="ascii"))


def start_options(data_dir: Path) -> frozenset[str]:
    """Return the names of the settings on the command line of the last start. Backups do not contain postmaster.opts."""
    return frozenset(re.findall(r'"-c" "([\w.]+)=', "".join(_read_lines(data_dir / "postmaster.opts"))))


# ------------------------------------------------------------------ the role settings


def read_role_settings(data_dir: Path) -> dict[str, str]:
    """Return the role settings in postgresql.auto.conf. The last occurrence wins, and a missing setting is empty."""
    explicit = read_explicit_settings(data_dir)
    return {name: explicit.get(name, "") for name in ROLE_SETTINGS}


def read_explicit_settings(data_dir: Path) -> dict[str, str]:
    """Return those of quorate's settings that postgresql.auto.conf contains. For the others, the remaining configuration files apply."""
    settings = {}
    for line in _read_lines(data_dir / AUTO_CONF):
        name, text = _parse_setting(line)
        if name in OWN_SETTINGS:
            settings[name] = _unquote(text)
    return settings


def write_role_settings(data_dir: Path, settings: Mapping[str, str]) -> None:
    """Set these role settings while the server is down. Every other line stays as it is; duplicates of these are collapsed."""
    unknown = set(settings) - set(OWN_SETTINGS)
    assert not unknown, f"not quorate's to set: {unknown}"
    other_lines = [line for line in read_auto_conf(data_dir) if _parse_setting(line)[0] not in settings]
    new_lines = [setting_line(name, value) for name, value in settings.items()]
    write_auto_conf(data_dir, [*other_lines, *new_lines])


def append_setting(file: Path, name: str, value: str) -> None:
    """Add a setting at the end of a configuration file, where it overrides the earlier lines."""
    write_durably(file, read_bytes(file) + f"\n{setting_line(name, value)}\n".encode())


def remove_settings(data_dir: Path, names: Collection[str]) -> None:
    """Remove these settings from postgresql.auto.conf, which the server must not be writing."""
    write_auto_conf(data_dir, [line for line in read_auto_conf(data_dir) if _parse_setting(line)[0] not in names])


def setting_line(name: str, value: str) -> str:
    return f"{name} = '{_quote(value)}'"


def read_auto_conf(data_dir: Path) -> list[str]:
    """Return the lines of postgresql.auto.conf, or an empty list if it does not exist."""
    return _read_lines(data_dir / AUTO_CONF)


def write_auto_conf(data_dir: Path, lines: list[str]) -> None:
    """Replace postgresql.auto.conf durably. The server must be down, because it writes this file too."""
    write_durably(data_dir / AUTO_CONF, ("\n".join(lines) + "\n").encode("utf-8", "surrogateescape"))


def _read_lines(path: Path) -> list[str]:
    try:
        return read_bytes(path).decode("utf-8", "surrogateescape").splitlines()
    except FileNotFoundError:
        return []


def _parse_setting(line: str) -> tuple[str, str]:
    match = _SETTING_LINE.match(line)
    return (match[1].lower(), match[2]) if match else ("", "")


def _quote(value: str) -> str:
    if "\n" in value or "\0" in value:
        raise ActionError("a setting cannot contain a line break")
    return value.replace("\\", "\\\\").replace("'", "''")


def _unquote(text: str) -> str:
    quoted = re.match(r"'((?:[^'\\]|''|\\.)*)'", text)
    if quoted is None:
        return text.partition("#")[0].strip()
    return re.sub(r"''|\\(.)", lambda match: match[1] or "'", quoted[1])


# ------------------------------------------------------------------ timelines


def newest_timeline(data_dir: Path) -> int:
    """Return the highest timeline among the WAL segments, or 0 if there are none.

    This is the timeline that the instance last wrote, received or replayed. It is always current, whereas pg_control lags until the next
    checkpoint. A history file alone proves nothing, because this instance may never have reached that timeline.
    """
    return max((int(match[1], 16) for name in _list_names(data_dir / "pg_wal") if (match := _SEGMENT_NAME.match(name))), default=0)


def first_missing_lsn(data_dir: Path) -> int:
    """Return the LSN up to which pg_wal has contiguous segments, from the start location in backup_label."""
    start_match = _BACKUP_START.search("\n".join(_read_lines(data_dir / "backup_label")))
    segments = {name[8:]: name for name in _list_names(data_dir / "pg_wal") if _SEGMENT_NAME.match(name)}
    if start_match is None or not segments:
        raise ActionError(f"{data_dir} has no WAL, or no backup_label that gives the WAL start location")
    segment_bytes = (data_dir / "pg_wal" / next(iter(segments.values()))).stat().st_size
    number = parse_lsn(start_match[1]) // segment_bytes
    while segment_suffix(number, segment_bytes) in segments:
        number += 1
    return number * segment_bytes


def segment_suffix(number: int, segment_bytes: int) -> str:
    """Return the part of a WAL segment's file name that follows the timeline."""
    per_log = (1 << 32) // segment_bytes
    return f"{number // per_log:08X}{number % per_log:08X}"


def history_path(data_dir: Path, timeline: int) -> Path:
    return data_dir / "pg_wal" / f"{timeline:08X}.history"


def known_histories(data_dir: Path) -> tuple[int, ...]:
    """Return the timelines that have a history file in pg_wal, sorted."""
    return tuple(sorted(int(match[1], 16) for name in _list_names(data_dir / "pg_wal") if (match := _HISTORY_NAME.match(name))))


def read_history(data_dir: Path, timeline: int) -> tuple[tuple[int, int], ...]:
    """Return the ancestors of `timeline`, oldest first, each with its switch LSN. Empty if there is no history file."""
    try:
        return parse_history(read_bytes(history_path(data_dir, timeline)))
    except FileNotFoundError:
        return ()


def parse_history(content: bytes) -> tuple[tuple[int, int], ...]:
    """Return the timeline and switch LSN of each line of a history file."""
    matches = (_HISTORY_LINE.match(line) for line in content.decode("utf-8", "replace").splitlines())
    return tuple((int(match[1]), parse_lsn(match[2])) for match in matches if match)


def create_placeholders(data_dir: Path, highest: int) -> tuple[int, ...]:
    """Create a placeholder history file for each unknown timeline up to `highest`, so that a promotion chooses an unused number.

    Postgres takes the first number that has no history file. The real file of another node's timeline must not be used for this: a standby
    that has not reached its switch point makes it the parent of the next promotion, and writes a history whose LSNs decrease (seen on 15
    and 16). A running standby rejects a file without a parent as "not a child", which is the intended effect. A server that starts with
    such a file would wait forever for WAL of that timeline, so Start and Follow call `remove_placeholders`.
    """
    local_timeline = newest_timeline(data_dir)
    if highest - local_timeline > MAX_PLACEHOLDERS:
        raise ActionError(f"timeline {highest} is too far ahead of the local timeline {local_timeline}")
    known = set(known_histories(data_dir))
    missing = tuple(number for number in range(local_timeline + 1, highest + 1) if number not in known)
    for number in missing:
        write_durably(history_path(data_dir, number), PLACEHOLDER.encode())
    return missing


def remove_placeholders(data_dir: Path) -> tuple[int, ...]:
    """Remove the placeholders above the local timeline, and return their numbers.

    This is required before a start, and before following an upstream, because the real history files would never be fetched.
    """
    local_timeline = newest_timeline(data_dir)
    placeholders = tuple(number for number in known_histories(data_dir) if number > local_timeline and is_placeholder(data_dir, number))
    for number in placeholders:
        with contextlib.suppress(FileNotFoundError):
            history_path(data_dir, number).unlink()
    return placeholders


def is_placeholder(data_dir: Path, timeline: int) -> bool:
    try:
        return read_bytes(history_path(data_dir, timeline)) == PLACEHOLDER.encode()
    except FileNotFoundError:
        return False


def unreached_timelines(data_dir: Path, timeline: int, lsn: int) -> tuple[int, ...]:
    """Return the later timelines with a real history file that fork from `timeline` after `lsn`, which this instance never reached.

    The startup process may already have chosen one of them as its target, and would make it the parent of the next promotion.
    """
    later = (number for number in known_histories(data_dir) if number > timeline)
    return tuple(
        number for number in later if any(tli == timeline and switch_lsn > lsn for tli, switch_lsn in read_history(data_dir, number))
    )


def remove_foreign_history_files(data_dir: Path, trusted: frozenset[int]) -> None:
    """Remove the history files of timelines that are later than both the local timeline and all `trusted` timelines.

    Postgres keeps a copy of each history file that it finds in the archive. Nothing is removed just after a base backup or a rewind,
    because the data then has the history files of the source server, and needs them.
    """
    local_timeline = newest_timeline(data_dir)
    foreign = tuple(number for number in known_histories(data_dir) if number > max([local_timeline, *trusted]))
    if foreign and not (data_dir / "backup_label").exists():
        remove_history_files(data_dir, foreign)


def reachable_timeline(data_dir: Path, timeline: int, lsn: int) -> int:
    """Like `newest_timeline`, for data that has reached `lsn` on `timeline`, but ignore later timelines that forked before `lsn`.

    Postgres fetches segments of such a timeline from the archive, although it can never replay them. They would hide the divergence.
    """
    numbers = {int(match[1], 16) for name in _list_names(data_dir / "pg_wal") if (match := _SEGMENT_NAME.match(name))}
    later = (number for number in numbers if number > timeline)
    return max((number for number in later if dict(read_history(data_dir, number)).get(timeline, lsn) >= lsn), default=timeline)


def remove_unreachable_segments(data_dir: Path, timeline: int, lsn: int) -> None:
    """Remove the WAL of timelines after `reachable_timeline`. The server has to be down."""
    local_timeline = reachable_timeline(data_dir, timeline, lsn)
    for name in _list_names(data_dir / "pg_wal"):
        if (match := _SEGMENT_NAME.match(name)) and int(match[1], 16) > local_timeline:
            (data_dir / "pg_wal" / name).unlink()


def remove_history_files(data_dir: Path, timelines: tuple[int, ...]) -> None:
    """Remove the history files of timelines that this instance never reached. The server must be down."""
    for number in timelines:
        history_path(data_dir, number).unlink(missing_ok=True)
    sync_directory(data_dir / "pg_wal")


# ------------------------------------------------------------------ the archiver's status files


def waiting_for_archive(data_dir: Path) -> frozenset[str]:
    """Return the files in pg_wal that the archiver has yet to send."""
    return frozenset(name.removesuffix(".ready") for name in _list_names(data_dir / "pg_wal" / "archive_status") if name.endswith(".ready"))


def mark_archived(data_dir: Path, excluded: frozenset[str]) -> None:
    """Keep the archiver from sending any segment or history file that is in pg_wal now. The server has to be down."""
    status = data_dir / "pg_wal" / "archive_status"
    for name in _list_names(data_dir / "pg_wal"):
        if name not in excluded and (_SEGMENT_NAME.match(name) or _HISTORY_NAME.match(name)):
            with create_file(status / f"{name}.done", data_dir.stat(), exclusive=False):
                (status / f"{name}.ready").unlink(missing_ok=True)
    sync_directory(status)


# ------------------------------------------------------------------ the first segment of a timeline


def complete_first_segment(data_dir: Path, reached_lsn: int = 0) -> None:
    """Copy the WAL before the switch point from the parent's segment into the newest timeline's first segment, where it is missing.

    The WAL receiver creates this file filled with zeros and streams it from the start, although the parent's segment has everything up to
    the switch point. If streaming is interrupted before that point, Postgres reads only the new file (seen on 15, 16 and 18): a promotion
    panics, a start falls back behind the replayed position or never finishes, and a standby that streams again from there shuts down.

    No WAL receiver may be running. `reached_lsn` is the position of this instance; if it is past the switch point, nothing is missing.
    """
    wal = data_dir / "pg_wal"
    timeline = newest_timeline(data_dir)
    history = read_history(data_dir, timeline)
    segments = [name for name in _list_names(wal) if _SEGMENT_NAME.match(name) and name.startswith(f"{timeline:08X}")]
    if len(segments) != 1 or not history or reached_lsn > history[-1][1]:  # if a second segment exists, the first is complete
        return
    first = wal / segments[0]
    size = first.stat().st_size
    for parent, switch_lsn in reversed(history if size else ()):
        suffix = segment_suffix(switch_lsn // size, size)
        if first.name[8:] == suffix and (source := wal / f"{parent:08X}{suffix}").is_file():
            _fill_prefix(first, source, switch_lsn % size)


def restore_partial_segment(data_dir: Path, timeline: int) -> None:
    """After a promotion to `timeline`, give the parent's last segment its name back if the parent also began in it.

    With archive_mode, Postgres renames that segment to `.partial`. A WAL sender needs it for the end of the timeline before the parent, so
    an absent standby could not catch up. It is copied, because each name is recycled on its own, and it is never archived.
    """
    wal = data_dir / "pg_wal"
    history = read_history(data_dir, timeline)
    if len(history) < 2:
        return
    (_, began_lsn), (parent, ended_lsn) = history[-2:]
    for partial in wal.glob(f"{parent:08X}*.partial"):
        size = partial.stat().st_size
        segment = partial.with_suffix("")
        if size and began_lsn // size == ended_lsn // size and not segment.exists():
            write_durably(wal / "archive_status" / f"{segment.name}.done", b"")
            replace_file(segment, read_bytes(partial, size), partial.stat(), 0o600)


def _fill_prefix(path: Path, source: Path, length: int) -> None:
    """Durably copy the first `length` bytes of `source` into `path`, but only if `path` is all zeros wherever the two differ."""
    with _open_file(source, os.O_RDONLY) as old, _open_file(path, os.O_RDWR) as new:
        missing = []
        for start in range(0, length, CHUNK_BYTES):
            size = min(CHUNK_BYTES, length - start)
            expected = old.read(size)
            actual = new.read(size)
            if expected != actual:
                if not _is_unwritten(actual, expected):
                    return
                missing.append((start, size))
        for start, size in missing:
            old.seek(start)
            new.seek(start)
            new.write(old.read(size))
        if missing:
            new.flush()
            os.fsync(new.fileno())


def _is_unwritten(actual: bytes, expected: bytes) -> bool:
    """Return whether every sector of `actual` that differs from `expected` is all zeros."""
    parts = (slice(start, start + SECTOR_BYTES) for start in range(0, len(expected), SECTOR_BYTES))
    return all(actual[part] == expected[part] or not any(actual[part]) for part in parts)


def _open_file(path: Path, flags: int) -> BinaryIO:
    return os.fdopen(os.open(path, flags | os.O_NOFOLLOW), "rb" if flags == os.O_RDONLY else "r+b")


def _list_names(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)  # noqa: PTH208 - only the names are needed, and there may be many
    except FileNotFoundError:
        return []

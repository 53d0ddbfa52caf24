"""The local coordinator's file: created atomically, never on a network file system, and monitored for deletion.

The file is never opened directly while SQLite has it open, because closing any descriptor drops all of SQLite's locks in this process.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import sqlite3
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.files import sync_directory
from agent.toolkit.system.mounts import missing_mount

APPLICATION_ID = 0x71756F72
"""Marks an SQLite file as a quorate store ("quor")."""
SCHEMA_VERSION = 1

SCHEMA = f"""
PRAGMA application_id = {APPLICATION_ID};
PRAGMA user_version = {SCHEMA_VERSION};
CREATE TABLE store (one INTEGER PRIMARY KEY CHECK (one = 1), identity TEXT NOT NULL, idx INTEGER NOT NULL, floor INTEGER NOT NULL);
CREATE TABLE entries (key TEXT PRIMARY KEY, value BLOB NOT NULL, idx INTEGER NOT NULL, session TEXT) WITHOUT ROWID;
CREATE TABLE tombstones (key TEXT PRIMARY KEY, idx INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE sessions (id TEXT PRIMARY KEY, name TEXT NOT NULL, pid INTEGER NOT NULL, started INTEGER NOT NULL, boot TEXT NOT NULL,
                       namespace TEXT NOT NULL) WITHOUT ROWID;
"""

NETWORK_FILE_SYSTEMS = {
    0x6969: "nfs",
    0x517B: "smb",
    0xFF534D42: "cifs",
    0xFE534D42: "smb2",
    0x65735546: "fuse",
    0x01021997: "9p",
    0x00C36400: "ceph",
    0x5346414F: "afs",
    0x6B414653: "afs",
    0x73757245: "coda",
    0x7461636F: "ocfs2",
    0x01161970: "gfs2",
    0x0BD00BD0: "lustre",
    0x47504653: "gpfs",
    0x786F4256: "vboxsf",
    0xBACBACBC: "vmhgfs",
}
"""File systems whose locks or shared memory another host may not see, by the f_type of statfs(2)."""

BUSY = 5
LOCKED = 6
PERM = 3
READONLY = 8
IOERR = 10
CORRUPT = 11
FULL = 13
CANTOPEN = 14
NOTADB = 26
"""SQLite's primary result codes."""


def describe_error(error: sqlite3.Error, path: Path) -> str:
    """Return an operator-readable message for an SQLite error."""
    code = getattr(error, "sqlite_errorcode", 0) & 0xFF
    if code in {BUSY, LOCKED}:
        return f"timed out waiting for another process to unlock {path}"
    if code == FULL:
        return f"the disk that holds {path} is full"
    if code in {PERM, READONLY, CANTOPEN}:
        return f"this user cannot open {path} for writing"
    if code in {CORRUPT, NOTADB}:
        return (
            f"{path} is corrupt or is not a quorate store ({error}). To begin a new store, stop the agents and move the file away."
            " Silences, jobs and traffic weights are then lost, and each group needs `quorate recover`"
        )
    if code == IOERR:
        return f"I/O error on {path} ({getattr(error, 'sqlite_errorname', error)})"
    return f"{path}: {error}"


def require_local_disk(directory: Path) -> None:
    """Raise `CoordinationRefused` if `directory` is on a file system that other hosts may share."""
    kind = NETWORK_FILE_SYSTEMS.get(file_system_type(directory))
    if kind is not None:
        raise CoordinationRefused(f"{directory} is on a network file system ({kind}), but the local coordinator needs a local disk")


def file_system_type(directory: Path) -> int:
    """Return the f_type of statfs(2). Raises OSError."""
    buffer = ctypes.create_string_buffer(512)
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.statfs(os.fsencode(directory), buffer) != 0:
        error_number = ctypes.get_errno()
        raise OSError(error_number, os.strerror(error_number), str(directory))
    return ctypes.c_long.from_buffer(buffer).value & 0xFFFFFFFF


def create_if_absent(path: Path, identity: str, temp_suffix: str) -> None:
    """Create the store unless it exists. Raises `CoordinationRefused`.

    It is built under a temporary name and then linked into place, so a concurrent agent never finds a partial store.
    """
    temp_path = path.with_name(f".{path.name}.{temp_suffix}.new")
    try:
        _make_directory(path.parent)
        require_local_disk(path.parent)
        if os.path.lexists(path):
            return
        os.close(os.open(temp_path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))
        try:
            _create_schema(temp_path, identity)
            with contextlib.suppress(FileExistsError):
                os.link(temp_path, path)
        finally:
            temp_path.unlink()
        sync_directory(path.parent)
    except OSError as error:
        raise CoordinationRefused(f"cannot create {path}: {error.strerror or error}") from error
    except sqlite3.Error as error:
        raise CoordinationRefused(describe_error(error, path)) from error


def _make_directory(directory: Path) -> None:
    if directory.is_dir():
        return
    if mount := missing_mount(directory):  # a new store would hide the real one
        raise CoordinationRefused(f"cannot create {directory}: {mount} is in /etc/fstab but is not mounted. Mount it")
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    sync_directory(directory.parent)


def _create_schema(temp_path: Path, identity: str) -> None:
    db = sqlite3.connect(temp_path, isolation_level=None)
    try:
        db.execute("PRAGMA journal_mode = WAL")
        db.execute("PRAGMA synchronous = FULL")
        db.executescript(f"BEGIN; {SCHEMA}")
        db.execute("INSERT INTO store VALUES (1, ?, 1, 1)", (identity,))
        db.execute("COMMIT")
    finally:
        db.close()


def connect(path: Path, busy_timeout_s: float) -> sqlite3.Connection:
    """Return a connection to an existing store, which one thread at a time may use. Raises `CoordinationRefused`."""
    db = None
    try:
        uri = f"file:{quote(str(path))}?mode=rw"
        db = sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False, timeout=busy_timeout_s)
        header = (db.execute("PRAGMA application_id").fetchone()[0], db.execute("PRAGMA user_version").fetchone()[0])
        if header != (APPLICATION_ID, SCHEMA_VERSION):
            raise CoordinationRefused(f"{path} is not a quorate store, or has an unsupported version; the file was not changed")
        db.execute("PRAGMA synchronous = FULL")
        db.execute("PRAGMA journal_size_limit = 4194304")
        db.execute("SELECT idx FROM store").fetchone()
    except BaseException as error:
        if db is not None:
            db.close()
        if isinstance(error, sqlite3.Error):
            raise CoordinationRefused(describe_error(error, path)) from error
        raise
    return db


@dataclass(frozen=True, slots=True)
class FileGuard:
    """Remembers the inodes of the open store, its write-ahead log and its shared index, to detect their replacement."""

    path: Path
    inodes: tuple[tuple[int, int] | None, ...]

    @classmethod
    def of(cls, path: Path) -> FileGuard:
        """Record the inodes of the store. Call this after a read on an open connection, because only then do all three files exist."""
        return cls(path, _inodes(path))

    def check(self) -> None:
        """Raise `CoordinationError` if a file was replaced or deleted. Otherwise the agents could use two different stores."""
        if _inodes(self.path) != self.inodes:
            raise CoordinationError(f"{self.path} was deleted or replaced while in use; restart every agent that uses it")


def _inodes(path: Path) -> tuple[tuple[int, int] | None, ...]:
    return tuple(_inode(f"{path}{suffix}") for suffix in ("", "-wal", "-shm"))


def _inode(path: str) -> tuple[int, int] | None:
    try:
        stat = os.stat(path)  # noqa: PTH116 - this runs fifty times a second, and building a Path costs more than the call
    except OSError:
        return None
    return stat.st_dev, stat.st_ino

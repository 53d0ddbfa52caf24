"""Read and write the Redis files that quorate manages: the seal in redis.conf, and two small state files in the data directory.

The seal means that the file on disk always contains `replicaof`; the primary role exists only in the memory of a promoted process, so any
restart yields a replica. CONFIG REWRITE writes the current role and so unseals a primary, which is why the file is checked repeatedly.
`quorate.role` names the process that was promoted, for the watchdog, which queries no server. `quorate.history` maps replication IDs to the
group's timelines. Every write renames a new file over the old one where that is possible. All functions block.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
import shutil
import stat
from pathlib import Path
from typing import NamedTuple

from actions.base import ActionError
from actions.instance import Login
from actions.instance_process import Process
from actions.ownership import replace_file
from actions.redis.instance import NO_UPSTREAM
from actions.redis.process import ROLE_FILE, recorded_process
from agent.toolkit.threads import lock_of
from agent.watchdog.process import is_alive

HISTORY_FILE = "quorate.history"
SET_ASIDE_SUFFIX = ".before-quorate-promoted"
UNLOADABLE_DIRECTORY = "quorate.unloadable"
DATA_FILE_DEFAULTS = {"dbfilename": "dump.rdb", "appenddirname": "appendonlydir"}
"""The settings that name the data files, with their defaults."""
TEMPORARY_FILE = re.compile(r"temp-(\d+(\.\d+)?\.rdb|rewriteaof-(bg-)?\d+\.aof)")
"""The names of Redis's temporary files during a save, a full synchronisation or a rewrite of the append-only file."""
MAX_HISTORY_ENTRIES = 32
LEADER = "leader"
STANDBY = "standby"
REPLICAOF = frozenset({"replicaof", "slaveof"})
UPSTREAM_LOGIN = frozenset({"masteruser", "masterauth", "primaryuser", "primaryauth"})
MAX_FILE_BYTES = 1 << 22
MAX_CACHED_FILES = 8


class HistoryEntry(NamedTuple):
    """A replication ID with its timeline in the group, that timeline's parent and the switch offset. Timeline 0 is none of the group's."""

    replication_id: str
    timeline: int
    parent: int
    switch: int


# ------------------------------------------------------------------ the seal


def is_sealed(config_file: Path) -> bool:
    """Return whether the server will start as a replica, whatever starts it. The last `replicaof` directive counts."""
    lines = _directive_lines(read(config_file))
    directives = [args for args in map(_split_directive, lines) if args and args[0] in REPLICAOF]
    return bool(directives) and directives[-1][1:] != ["no", "one"]


def seal(config_file: Path) -> None:
    """Durably configure the server as a replica without an upstream. All other lines are kept."""
    _replace_directives(config_file, REPLICAOF, [f"replicaof {NO_UPSTREAM[0]} {NO_UPSTREAM[1]}"])


def save_upstream(config_file: Path, host: str, port: int, login: Login) -> None:
    """Durably configure the server as a replica of this upstream. All other lines are kept, unlike by CONFIG REWRITE."""
    lines = [] if login.password is None else [f"masteruser {_quoted(login.user)}", f"masterauth {_quoted(login.password)}"]
    _replace_directives(config_file, REPLICAOF | UPSTREAM_LOGIN if lines else REPLICAOF, [*lines, f"replicaof {host} {port}"])


def save_append_only(config_file: Path) -> None:
    """Durably configure the server to load and continue its append-only file."""
    _replace_directives(config_file, frozenset({"appendonly"}), ["appendonly yes"])


def _replace_directives(config_file: Path, names: frozenset[str], lines: list[str]) -> None:
    with lock_of(config_file):
        previous = read(config_file)
        other_lines = [line for line in previous.splitlines() if names.isdisjoint(_split_directive(line)[:1])]
        text = "\n".join([*other_lines, *lines, ""])
        if text != previous:
            replace(config_file.resolve(), text, durable=True)


def _quoted(value: str) -> str:
    escaped = re.sub(rb'[^ -~]|["\\]', lambda match: b"\\x%02x" % ord(match[0]), value.encode("utf-8", "surrogateescape"))
    return f'"{escaped.decode()}"'


@functools.lru_cache(maxsize=MAX_CACHED_FILES)
def _directive_lines(text: str) -> tuple[str, ...]:
    """Leave out comments and empty lines. The stock redis.conf has over 2,000 of them, and each poll reads it."""
    return tuple(line for line in map(str.strip, text.splitlines()) if line and not line.startswith("#"))


def _split_directive(line: str) -> list[str]:
    return line.lower().replace('"', "").split()


# ------------------------------------------------------------------ the role of the process


def record_role(data_dir: Path, role: str, process: Process) -> None:
    """Record the role that this exact process was given. The write is not durable, because the process does not survive a reboot."""
    with lock_of(data_dir / ROLE_FILE):
        replace(data_dir / ROLE_FILE, f"{role} {process.pid} {process.start_ticks}\n", durable=False)


def record_replica(data_dir: Path, process: Process) -> None:
    """Record, for the watchdog, the role of a replica that the agent did not start. The record of a promotion is never replaced."""
    if recorded_process(data_dir) != process:
        with lock_of(data_dir / ROLE_FILE), contextlib.suppress(OSError):
            if recorded_process(data_dir) != process and is_alive(process):
                record_role(data_dir, STANDBY, process)


# ------------------------------------------------------------------ replication IDs and timelines


def read_history(data_dir: Path) -> tuple[HistoryEntry, ...]:
    """Return the known replication IDs, newest last, or none if the file is missing or invalid."""
    try:
        return tuple(HistoryEntry(str(row[0]), int(row[1]), int(row[2]), int(row[3])) for row in json.loads(read(data_dir / HISTORY_FILE)))
    except ActionError, ValueError, TypeError, LookupError:
        return ()


def record_history_entry(data_dir: Path, entry: HistoryEntry) -> None:
    """Durably add a replication ID to the history."""
    with lock_of(data_dir / HISTORY_FILE):
        others = [row for row in read_history(data_dir) if row.replication_id != entry.replication_id]
        replace(data_dir / HISTORY_FILE, json.dumps([*others, entry][-MAX_HISTORY_ENTRIES:]), durable=True)


def set_snapshot_aside(snapshot: Path) -> None:
    """Rename a snapshot so that Redis no longer loads it. It is kept for the operator."""
    with contextlib.suppress(FileNotFoundError):
        snapshot.rename(snapshot.with_name(f"{snapshot.name}{SET_ASIDE_SUFFIX}"))


def remove_temporary_files(data_dir: Path) -> None:
    """Delete the temporary files of killed servers, each as large as the data. Redis never does that. No server may be running."""
    with os.scandir(data_dir) as entries:
        for entry in entries:
            if TEMPORARY_FILE.fullmatch(entry.name) and entry.is_file(follow_symlinks=False):
                with contextlib.suppress(OSError):
                    Path(entry.path).unlink()


def setting(config_file: Path, name: str) -> str:
    """Return the value of a single-valued setting in the file, or an empty string if it is not set."""
    lines = _directive_lines(read(config_file))
    values = {args[0].lower(): args[1].strip("\"'") for args in map(str.split, lines) if len(args) == 2}
    return values.get(name, "")


def move_data_aside(config_file: Path, data_dir: Path) -> tuple[str, ...]:
    """Move the data files into a subdirectory, replacing any earlier set there, and return the names that were moved."""
    configured = (setting(config_file, key) or default for key, default in DATA_FILE_DEFAULTS.items())
    names = tuple(name for name in configured if (data_dir / name).exists())
    if names:
        shutil.rmtree(data_dir / UNLOADABLE_DIRECTORY, ignore_errors=True)
        (data_dir / UNLOADABLE_DIRECTORY).mkdir(0o700)
    for number, name in enumerate(names):
        try:
            (data_dir / name).rename(data_dir / UNLOADABLE_DIRECTORY / name)
        except OSError:
            move_data_back(data_dir, names[:number])
            raise
    return names


def move_data_back(data_dir: Path, names: tuple[str, ...]) -> None:
    """Undo `move_data_aside`, replacing any files that a failed start has created."""
    for name in names:
        shutil.rmtree(data_dir / name, ignore_errors=True)
        (data_dir / UNLOADABLE_DIRECTORY / name).rename(data_dir / name)


# ------------------------------------------------------------------ reading and writing


def read(path: Path) -> str:
    """Return the content of a file. Raises ActionError."""
    try:
        with path.open("rb") as file:
            return file.read(MAX_FILE_BYTES).decode("utf-8", "surrogateescape")
    except OSError as error:
        raise ActionError(f"cannot read {path}: {error.strerror}") from None


def replace(path: Path, text: str, *, durable: bool) -> None:
    """Replace a file, keeping its owner and mode. A new file gets the owner of its directory."""
    previous = path.stat() if path.exists() else None
    mode = 0o640 if previous is None else stat.S_IMODE(previous.st_mode)
    replace_file(path, text.encode("utf-8", "surrogateescape"), previous or path.parent.stat(), mode, durable=durable)

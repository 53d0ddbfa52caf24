"""Read and write the Redis files that quorate manages: the seal in redis.conf, and two small state files in the data directory.

The seal means that the file on disk always contains `replicaof`; the primary role exists only in the memory of a promoted process, so any
restart yields a replica. CONFIG REWRITE writes the current role and so unseals a primary, which is why the file is checked repeatedly.
`quorate.role` names the process that was promoted, for the watchdog, which queries no server. `quorate.history` maps replication IDs to the
group's timelines. Every write renames a new file over the old one where that is possible. All functions block.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import stat
import threading
from pathlib import Path
from typing import NamedTuple

from actions.base import ActionError
from actions.instance_process import Process
from actions.ownership import replace_file
from actions.redis.instance import NOBODY
from actions.redis.process import ROLE_FILE

HISTORY_FILE = "quorate.history"
ASIDE = ".before-quorate-promoted"
UNLOADABLE = "quorate.unloadable"
DATA = {"dbfilename": "dump.rdb", "appenddirname": "appendonlydir"}
"""The settings that name the data files, with their defaults."""
HALF = re.compile(r"temp-(\d+(\.\d+)?\.rdb|rewriteaof-(bg-)?\d+\.aof)")
"""The names of Redis's temporary files during a save, a full synchronisation or a rewrite of the append-only file."""
KEPT_BRANCHES = 32
LEADER = "leader"
STANDBY = "standby"
REPLICAOF = frozenset({"replicaof", "slaveof"})
MOST_BYTES = 1 << 22
_SEALING = threading.Lock()
_NOTING_ROLE = threading.Lock()
_NOTING_LINE = threading.Lock()
"""Each file has one writer at a time, in order of arrival.

A promotion and the status poll write from separate threads, and on a hung disk a thread outlives the action that timed out.
"""


class Line(NamedTuple):
    """A replication ID with its timeline in the group, that timeline's parent and the switch offset. Timeline 0 is none of the group's."""

    replication_id: str
    timeline: int
    parent: int
    switch: int


# ------------------------------------------------------------------ the seal


def is_sealed(config_file: Path) -> bool:
    """Return whether the server will start as a replica, whatever starts it. The last `replicaof` directive counts."""
    said = [words for words in map(_words, read(config_file).splitlines()) if words and words[0] in REPLICAOF]
    return bool(said) and said[-1][1:] != ["no", "one"]


def seal(config_file: Path) -> None:
    """Durably configure the server as a replica without an upstream. All other lines are kept."""
    with _SEALING:
        before = read(config_file)
        kept = [line for line in before.splitlines() if _words(line)[:1] not in [[name] for name in REPLICAOF]]
        text = "\n".join([*kept, f"replicaof {NOBODY[0]} {NOBODY[1]}", ""])
        if text != before:
            replace(config_file.resolve(), text, durable=True)


def _words(line: str) -> list[str]:
    return line.lower().replace('"', "").split()


# ------------------------------------------------------------------ the role of the process


def note_role(data_dir: Path, role: str, process: Process) -> None:
    """Record the role that this exact process was given. The write is not durable, because the process does not survive a reboot."""
    with _NOTING_ROLE:
        replace(data_dir / ROLE_FILE, f"{role} {process.pid} {process.start_ticks}\n", durable=False)


# ------------------------------------------------------------------ replication IDs and timelines


def read_history(data_dir: Path) -> tuple[Line, ...]:
    """Return the known replication IDs, newest last, or none if the file is missing or invalid."""
    try:
        return tuple(Line(str(each[0]), int(each[1]), int(each[2]), int(each[3])) for each in json.loads(read(data_dir / HISTORY_FILE)))
    except (ActionError, ValueError, TypeError, LookupError):
        return ()


def note_line(data_dir: Path, line: Line) -> None:
    """Durably add a replication ID to the history."""
    with _NOTING_LINE:
        others = [each for each in read_history(data_dir) if each.replication_id != line.replication_id]
        replace(data_dir / HISTORY_FILE, json.dumps([*others, line][-KEPT_BRANCHES:]), durable=True)


def put_aside(snapshot: Path) -> None:
    """Rename a snapshot so that Redis no longer loads it. It is kept for the operator."""
    with contextlib.suppress(FileNotFoundError):
        snapshot.rename(snapshot.with_name(f"{snapshot.name}{ASIDE}"))


def sweep(data_dir: Path) -> None:
    """Delete the temporary files of killed servers, each as large as the data. Redis never does that. No server may be running."""
    with os.scandir(data_dir) as entries:
        for entry in entries:
            if HALF.fullmatch(entry.name) and entry.is_file(follow_symlinks=False):
                with contextlib.suppress(OSError):
                    Path(entry.path).unlink()


def setting(config_file: Path, name: str) -> str:
    """Return the value of a single-valued setting in the file, or an empty string if it is not set."""
    said = {words[0].lower(): words[1].strip("\"'") for words in map(str.split, read(config_file).splitlines()) if len(words) == 2}
    return said.get(name, "")


def take_away(config_file: Path, data_dir: Path) -> tuple[str, ...]:
    """Move the data files into a subdirectory, replacing any earlier set there, and return the names that were moved."""
    configured = (setting(config_file, key) or usual for key, usual in DATA.items())
    names = tuple(name for name in configured if (data_dir / name).exists())
    if names:
        shutil.rmtree(data_dir / UNLOADABLE, ignore_errors=True)
        (data_dir / UNLOADABLE).mkdir(0o700)
    for number, name in enumerate(names):
        try:
            (data_dir / name).rename(data_dir / UNLOADABLE / name)
        except OSError:
            put_back(data_dir, names[:number])
            raise
    return names


def put_back(data_dir: Path, names: tuple[str, ...]) -> None:
    """Undo `move_data_aside`, replacing any files that a failed start has created."""
    for name in names:
        shutil.rmtree(data_dir / name, ignore_errors=True)
        (data_dir / UNLOADABLE / name).rename(data_dir / name)


# ------------------------------------------------------------------ reading and writing


def read(path: Path) -> str:
    """Return the content of a file. Raises ActionError."""
    try:
        with path.open("rb") as file:
            return file.read(MOST_BYTES).decode("utf-8", "surrogateescape")
    except OSError as error:
        raise ActionError(f"cannot read {path}: {error.strerror}") from None


def replace(path: Path, text: str, *, durable: bool) -> None:
    """Replace a file, keeping its owner and mode. A new file gets the owner of its directory."""
    before = path.stat() if path.exists() else None
    mode = 0o640 if before is None else stat.S_IMODE(before.st_mode)
    replace_file(path, text.encode("utf-8", "surrogateescape"), before or path.parent.stat(), mode, durable=durable)

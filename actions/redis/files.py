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
"""Settings that name what a server loads, and what they are when nothing is said."""
HALF = re.compile(r"temp-(\d+(\.\d+)?\.rdb|rewriteaof-(bg-)?\d+\.aof)")
"""What Redis calls a save, a copy or a rewritten append-only file until it is whole."""
KEPT_BRANCHES = 32
LEADER = "leader"
STANDBY = "standby"
REPLICAOF = frozenset({"replicaof", "slaveof"})
MOST_BYTES = 1 << 22
_SEALING = threading.Lock()
_NOTING_ROLE = threading.Lock()
_NOTING_LINE = threading.Lock()
"""One writer of each file at a time, in the order they came. A promotion and the reader of facts write from threads of their own, and
where a disk hangs, the thread outlives the action that ran out of time."""


class Line(NamedTuple):
    """A replication ID with its timeline in the group, that timeline's parent and the switch offset. Timeline 0 is none of the group's."""

    replication_id: str
    timeline: int
    parent: int
    switch: int


# ------------------------------------------------------------------ the seal


def is_sealed(config_file: Path) -> bool:
    """Whether a start with this file, by anybody, comes up as a replica: the last word on it counts."""
    said = [words for words in map(_words, read(config_file).splitlines()) if words and words[0] in REPLICAOF]
    return bool(said) and said[-1][1:] != ["no", "one"]


def seal(config_file: Path) -> None:
    """Have the file say that the server follows nobody, and is a replica all the same. Durable; all other lines stay."""
    with _SEALING:
        before = read(config_file)
        kept = [line for line in before.splitlines() if _words(line)[:1] not in [[name] for name in REPLICAOF]]
        text = "\n".join([*kept, f"replicaof {NOBODY[0]} {NOBODY[1]}", ""])
        if text != before:
            replace(config_file.resolve(), text, durable=True)


def _words(line: str) -> list[str]:
    return line.lower().replace('"', "").split()


# ------------------------------------------------------------------ who was told to lead


def note_role(data_dir: Path, role: str, process: Process) -> None:
    """Say what this very process was told to be. It ends with the process, so it need not outlive the host."""
    with _NOTING_ROLE:
        replace(data_dir / ROLE_FILE, f"{role} {process.pid} {process.start_ticks}\n", durable=False)


# ------------------------------------------------------------------ which id is which timeline


def read_history(data_dir: Path) -> tuple[Line, ...]:
    """What is known of replication ids, the newest last; nothing when there is no such note or it makes no sense."""
    try:
        return tuple(Line(str(each[0]), int(each[1]), int(each[2]), int(each[3])) for each in json.loads(read(data_dir / HISTORY_FILE)))
    except (ActionError, ValueError, TypeError, LookupError):
        return ()


def note_line(data_dir: Path, line: Line) -> None:
    """Remember one more id, durably."""
    with _NOTING_LINE:
        others = [each for each in read_history(data_dir) if each.replication_id != line.replication_id]
        replace(data_dir / HISTORY_FILE, json.dumps([*others, line][-KEPT_BRANCHES:]), durable=True)


def put_aside(snapshot: Path) -> None:
    """Keep a snapshot for people alone: Redis does not load it any more."""
    with contextlib.suppress(FileNotFoundError):
        snapshot.rename(snapshot.with_name(f"{snapshot.name}{ASIDE}"))


def sweep(data_dir: Path) -> None:
    """Delete what killed servers had half written, each as large as the data. Only where none runs: Redis itself never does it."""
    with os.scandir(data_dir) as entries:
        for entry in entries:
            if HALF.fullmatch(entry.name) and entry.is_file(follow_symlinks=False):
                with contextlib.suppress(OSError):
                    Path(entry.path).unlink()


def setting(config_file: Path, name: str) -> str:
    """What the file says of a setting that has one value; empty: nothing."""
    said = {words[0].lower(): words[1].strip("\"'") for words in map(str.split, read(config_file).splitlines()) if len(words) == 2}
    return said.get(name, "")


def take_away(config_file: Path, data_dir: Path) -> tuple[str, ...]:
    """Move all that the server would load into a folder beside it, which has room for one such set; the names that were moved."""
    names = tuple(name for key, usual in DATA.items() if (data_dir / (name := setting(config_file, key) or usual)).exists())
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
    """Undo `take_away`, over what a server that did not start may have made."""
    for name in names:
        shutil.rmtree(data_dir / name, ignore_errors=True)
        (data_dir / UNLOADABLE / name).rename(data_dir / name)


# ------------------------------------------------------------------ reading and writing


def read(path: Path) -> str:
    """Its text. Raises ActionError."""
    try:
        with path.open("rb") as file:
            return file.read(MOST_BYTES).decode("utf-8", "surrogateescape")
    except OSError as error:
        raise ActionError(f"cannot read {path}: {error.strerror}") from None


def replace(path: Path, text: str, *, durable: bool) -> None:
    """Replace it, with the owner and mode of the file before, or of its folder's owner."""
    before = path.stat() if path.exists() else None
    mode = 0o640 if before is None else stat.S_IMODE(before.st_mode)
    replace_file(path, text.encode("utf-8", "surrogateescape"), before or path.parent.stat(), mode, durable=durable)

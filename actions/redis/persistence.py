"""What a Redis server will load when it next starts, according to its configuration file and the files that this includes."""

from __future__ import annotations

import glob
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.redis import files
from actions.redis.instance import RedisInstance

DATA_NAME_DEFAULTS = {**files.DATA_FILE_DEFAULTS, "appendfilename": "appendonly.aof"}
FORMAT_SETTINGS = frozenset({*DATA_NAME_DEFAULTS, "databases", "loadmodule"})
MAX_FILES = 100


@dataclass(frozen=True, slots=True)
class Persistence:
    """The settings that another server needs to read this one's data, and to write files that this one loads."""

    dump_name: str
    names: tuple[str, ...]
    """The names of every file and directory that can hold data."""
    is_append_only: bool
    lines: tuple[str, ...]


def read_persistence(instance: RedisInstance) -> Persistence:
    """Read the persistence settings from the configuration files. Raises ActionError. Blocks."""
    values = {**DATA_NAME_DEFAULTS, "appendonly": "no"}
    lines = []
    for name, value, line in _directives(instance.config_file, instance.data_dir, []):
        values[name] = value
        if name in FORMAT_SETTINGS:
            lines.append(line)
    names = tuple(values[key] for key in DATA_NAME_DEFAULTS)
    if invalid := [name for name in names if name in ("", ".", "..") or "/" in name]:
        raise ActionError(f'{instance.config_file}: "{invalid[0]}" is not a valid name for a data file')
    return Persistence(values["dbfilename"], names, values["appendonly"].lower() == "yes", tuple(lines))


def _directives(path: Path, data_dir: Path, visited: list[Path]) -> Iterator[tuple[str, str, str]]:
    visited.append(path)
    if len(visited) > MAX_FILES:
        raise ActionError(f"{visited[0]} includes more than {MAX_FILES} files, or includes itself")
    for line in map(str.strip, files.read(path).splitlines()):
        name = "".join(line.lower().split()[:1])
        if name not in (*FORMAT_SETTINGS, "appendonly", "include"):
            continue
        try:
            value = shlex.split(line)[1]
        except ValueError, IndexError:
            raise ActionError(f"{path}: cannot parse the value of {name}") from None
        if name != "include":
            yield name, value, line
            continue
        for included in sorted(glob.glob(value, root_dir=data_dir)):  # noqa: PTH207 - the pattern may be absolute
            yield from _directives(data_dir / included, data_dir, visited)

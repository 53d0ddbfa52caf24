"""Reads redis.conf with its included files, or an ACL file. The words may be secret."""

from __future__ import annotations

import glob
from collections.abc import Iterator
from pathlib import Path

from actions.redis import files
from agent.toolkit.tokens import split_tokens

MAX_INCLUDE_DEPTH = 5


def read_directives(file: Path, data_dir: Path, depth: int = 0) -> Iterator[tuple[Path, str, list[str]]]:
    """Yield each directive's file, lower-case name and arguments, in the order in which Redis reads them. Blocks. Raises ActionError."""
    for line in files.read(file).split("\n"):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        name, *arguments = _split(line)
        if name.lower() != "include" or len(arguments) != 1 or depth >= MAX_INCLUDE_DEPTH:
            yield file, name.lower(), arguments
            continue
        pattern = str(data_dir / arguments[0])
        for included in sorted(glob.glob(pattern)) if set(pattern) & set("*?[") else (pattern,):  # noqa: PTH207 - it is absolute
            yield from read_directives(Path(included), data_dir, depth + 1)


def _split(line: str) -> list[str]:
    try:
        return split_tokens(line)
    except ValueError:
        return line.split()

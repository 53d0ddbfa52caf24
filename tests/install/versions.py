"""The oldest and the newest version of each system, as the table in docs/install.md states them. Standard library only."""

import functools
import re
from pathlib import Path
from typing import Literal, get_args

End = Literal["oldest", "newest"]
ENDS: tuple[End, ...] = get_args(End)
MANUAL = Path(__file__).resolve().parents[2] / "docs/install.md"
_CELL = r"([\d.]+)( \(untested\))?"


@functools.cache
def tested_versions() -> dict[str, dict[End, str]]:
    """Return the versions of each system. One that the table marks as untested is missing."""
    table = MANUAL.read_text(encoding="utf-8").partition("\n| system | oldest | newest |")[2].partition("\n\n")[0]
    rows = re.findall(rf"^\| \[?([^]|]+?)(?:\]\S+)? \| {_CELL} \| {_CELL} \|", table, re.MULTILINE)
    return {
        system: {end: version for end, version, is_untested in zip(ENDS, cells[::2], cells[1::2], strict=True) if not is_untested}
        for system, *cells in rows
    }


def version_of(system: str, end: End) -> str:
    """Return the version at this end of the table, or that at the other end if this one is untested."""
    versions = tested_versions()[system]
    return versions.get(end) or next(iter(versions.values()))

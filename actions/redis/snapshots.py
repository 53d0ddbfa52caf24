"""Snapshots of Redis in a repository: their metadata, which one to restore, and which to delete. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, ClassVar

DAY_S = 86400.0
TAG = "quorate"
_NUMBER_TAG = re.compile(r"(keys|bytes|memory)=(\d{1,19})", re.ASCII)
_ID = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Snapshot:
    """One RDB file."""

    may_grow: ClassVar[bool] = True
    wall_s: float
    """A whole second. The snapshot contains no later write."""
    keys: int
    size_bytes: int
    memory_bytes: int
    """What the server used when it wrote the file."""
    identity: Annotated[str, re.compile(r"[0-9a-f]*")] = ""
    """restic's ID, which differs in each repository. It is read from stored jobs, and becomes an argument of restic."""

    @property
    def label(self) -> str:
        return self.identity[:8]

    @property
    def tags(self) -> str:
        return f"{TAG},keys={self.keys},bytes={self.size_bytes},memory={self.memory_bytes}"


def parse_listing(output: str) -> tuple[Snapshot, ...]:
    """From `restic snapshots --json`, oldest first. Snapshots that quorate did not take are left out. Raises ValueError."""
    listing = next((line for line in reversed(output.splitlines()) if line.startswith(("[", "null"))), "")
    found = []
    try:
        for entry in json.loads(listing) or ():
            tags = {match[1]: int(match[2]) for tag in entry.get("tags") or () if (match := _NUMBER_TAG.fullmatch(tag))}
            if len(tags) == 3 and _ID.fullmatch(entry["id"]):
                wall_s = datetime.fromisoformat(entry["time"]).timestamp()
                found.append(Snapshot(wall_s, tags["keys"], tags["bytes"], tags["memory"], entry["id"]))
    except (TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
        raise ValueError(f"unexpected {type(error).__name__}") from None
    return tuple(sorted(found, key=lambda each: each.wall_s))


def parse_check(output: str, size_bytes: int) -> Snapshot:
    """From the output of redis-check-rdb. Raises ValueError."""
    patterns = (r"AUX FIELD ctime = '(\d+)'", r"\[info\] (\d+) keys read", r"AUX FIELD used-mem = '(\d+)'")
    numbers = [int(match[1]) for pattern in patterns if (match := re.search(pattern, output))]
    if len(numbers) < len(patterns):
        raise ValueError("the time, the number of keys or the memory is missing")
    created_s, keys, memory_bytes = numbers
    return Snapshot(created_s + 1.0, keys, size_bytes, memory_bytes)  # Redis rounds the time down


def newest_until(snapshots: Sequence[Snapshot], target_wall_s: float | None) -> Snapshot | None:
    return next((each for each in reversed(snapshots) if target_wall_s is None or each.wall_s <= target_wall_s), None)


def expired(snapshots: Sequence[Snapshot], keep_s: float, newest_wall_s: float) -> tuple[Snapshot, ...]:
    """What to delete now. Pruning is expensive, so it is nothing until the oldest has been expired for a day, or for `keep_s`."""
    old = tuple(each for each in snapshots if each.wall_s < newest_wall_s - keep_s)
    return old if old and old[0].wall_s < newest_wall_s - keep_s - min(DAY_S, keep_s) else ()

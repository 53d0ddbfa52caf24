"""Snapshots of Redis in a repository: their metadata, and when they expire. Pure."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Annotated

from msgspec import Meta

DAY_S = 86400.0
TAG = "quorate"
FIRST_LINEAGE = "first"
_NAME_TAG = re.compile(r"(member|lineage|parent)=([0-9a-z]{1,32})")
_NUMBER_TAG = re.compile(r"(keys|bytes|memory)=(\d{1,19})", re.ASCII)
_SERVER_TAG = re.compile(r"server=([0-9A-Za-z_.:-]{1,253}):(\d{1,5})", re.ASCII)
MAX_PORT = 65535
_ID = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Snapshot:
    """One RDB file."""

    wall_s: float
    """A whole second. The snapshot contains no later write."""
    keys: int
    size_bytes: int
    memory_bytes: int
    """The server's memory usage when it wrote the file."""
    identity: Annotated[str, Meta(pattern=r"^[0-9a-f]*\Z")] = ""
    """restic's ID, which differs in each repository. It is read from stored jobs, and becomes an argument of restic."""

    @property
    def label(self) -> str:
        return self.identity[:8]

    @property
    def tags(self) -> str:
        return f"{TAG},keys={self.keys},bytes={self.size_bytes},memory={self.memory_bytes}"

    def has_content_of(self, other: Snapshot) -> bool:
        return replace(self, identity="") == replace(other, identity="")


@dataclass(frozen=True, slots=True)
class Entry:
    """What restic stores as a snapshot: an RDB file, or the note of a restore."""

    snapshot: Snapshot
    """For a note, only the time and the ID are set."""
    members: frozenset[str] = frozenset()
    """The `member_tag` of each member of the group that stored it."""
    lineage: str = FIRST_LINEAGE
    is_restore: bool = False
    parent: str | None = None
    """The lineage of the restored snapshot. It is set only on the note that begins a lineage."""
    tree: str = ""
    """The short ID of restic's list of the snapshot's files, once it is stored."""
    servers: frozenset[tuple[str, int]] = frozenset()
    """The address and port of each member, at which a new group looks for signs of life. Release 0.3.0 stored none."""

    @property
    def is_of_successor(self) -> bool:
        return self.lineage != FIRST_LINEAGE

    @property
    def tags(self) -> str:
        content = f"{TAG},restore" if self.is_restore else self.snapshot.tags
        parent = () if self.parent is None else (f"parent={self.parent}",)
        members = (f"member={member}" for member in sorted(self.members))
        servers = (f"server={address}:{port}" for address, port in sorted(self.servers))
        return ",".join((content, f"lineage={self.lineage}", *parent, *members, *servers))


@dataclass(frozen=True, slots=True)
class MissingData:
    """What `restic check` has found missing in a repository."""

    trees: frozenset[str] = frozenset()
    """The `Entry.tree` of each snapshot that lacks data."""
    is_index_stale: bool = False
    """The index names data files that are missing. Until it is rebuilt, any snapshot may need them, and so may a new one."""

    def may_affect(self, entry: Entry) -> bool:
        return self.is_index_stale or entry.tree in self.trees


def member_tag(name: str, address: str, port: int) -> str:
    return hashlib.sha256(f"{name}@{address}:{port}".encode()).hexdigest()[:12]


def parse_listing(output: str) -> tuple[Entry, ...]:
    """Parse the output of `restic snapshots --json`, oldest first. Snapshots that quorate did not store are skipped. Raises ValueError."""
    listing = next((line for line in reversed(output.splitlines()) if line.startswith(("[", "null"))), "")
    entries = []
    try:
        for item in json.loads(listing) or ():
            tags = item.get("tags") or ()
            numbers = {match[1]: int(match[2]) for tag in tags if (match := _NUMBER_TAG.fullmatch(tag))}
            if (len(numbers) == 3 or "restore" in tags) and _ID.fullmatch(item["id"]):
                wall_s = datetime.fromisoformat(item["time"]).timestamp()
                snapshot = Snapshot(wall_s, numbers.get("keys", 0), numbers.get("bytes", 0), numbers.get("memory", 0), item["id"])
                pairs = [(match[1], match[2]) for tag in tags if (match := _NAME_TAG.fullmatch(tag))]
                members = frozenset(value for name, value in pairs if name == "member")
                names = dict(pairs)
                lineage = names.get("lineage", FIRST_LINEAGE)
                tree = item.get("tree", "")[:8]
                entries.append(Entry(snapshot, members, lineage, len(numbers) < 3, names.get("parent"), tree, _parse_servers(tags)))
    except (TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
        raise ValueError(f"unexpected {type(error).__name__}") from None
    return tuple(sorted(entries, key=lambda entry: (entry.snapshot.wall_s, entry.is_restore)))


def _parse_servers(tags: Sequence[str]) -> frozenset[tuple[str, int]]:
    return frozenset((match[1], int(match[2])) for tag in tags if (match := _SERVER_TAG.fullmatch(tag)) and int(match[2]) <= MAX_PORT)


def parse_unreadable(output: str) -> tuple[str, ...]:
    """Return the labels that `restic snapshots` skipped although it succeeded. A file that was just pruned does not count."""
    matches = re.findall(r'^(?:could not load snapshot |Ignoring ")([0-9a-f]{8})(.*)', output, re.MULTILINE)
    return tuple(sorted({label for label, cause in matches if not re.search(r"no such file|not exist|not found", cause, re.IGNORECASE)}))


def parse_check(output: str, size_bytes: int) -> Snapshot:
    """Parse the output of redis-check-rdb. Raises ValueError."""
    patterns = (r"AUX FIELD ctime = '(\d+)'", r"\[info\] (\d+) keys read", r"AUX FIELD used-mem = '(\d+)'")
    numbers = [int(match[1]) for pattern in patterns if (match := re.search(pattern, output))]
    if len(numbers) < len(patterns):
        raise ValueError("the time, the number of keys or the memory is missing")
    created_s, keys, memory_bytes = numbers
    return Snapshot(created_s + 1.0, keys, size_bytes, memory_bytes)  # Redis rounds the time down


def expired(snapshots: Sequence[Snapshot], keep_s: float, newest_wall_s: float) -> tuple[Snapshot, ...]:
    """Return the snapshots to delete now.

    Pruning is expensive, so none are returned until the oldest has been expired for a day, or for `keep_s` if that is shorter.
    """
    old = tuple(snapshot for snapshot in snapshots if snapshot.wall_s < newest_wall_s - keep_s)
    return old if old and old[0].wall_s < newest_wall_s - keep_s - min(DAY_S, keep_s) else ()

"""Which group's snapshots a repository contains, and what a group may therefore store, restore and delete there. Pure.

Groups with the same name can use the same repository: production, its copies, and its successor on new hosts. The entries of one of them
form a lineage. A group finds its lineage through the members that each entry names, so it may replace them one by one. `create
--from-backup` on new hosts begins a lineage that inherits the snapshots of its parent up to that time.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass

from actions.redis.snapshots import DAY_S, FIRST_LINEAGE, Entry, Snapshot, expired

RETENTION_HOLD_S = 7 * DAY_S
"""How long nothing expires after a restore, whose target may turn out to be wrong."""


@dataclass(frozen=True, slots=True)
class Catalog:
    """The entries that one repository has under a group's name."""

    entries: tuple[Entry, ...] = ()
    """Oldest first."""
    unreadable: tuple[str, ...] = ()
    """The labels of entries whose metadata is damaged. Their time and their group are unknown."""

    @property
    def snapshots(self) -> tuple[Entry, ...]:
        return tuple(each for each in self.entries if not each.is_restore)

    def lineage_naming(self, members: frozenset[str]) -> str | None:
        return next((each.lineage for each in reversed(self.entries) if each.members & members), None)

    def lineage_of(self, members: frozenset[str]) -> str | None:
        """Return the lineage in which this group writes, or None if it may not write. Any group may continue one that names no members."""
        if (lineage := self.lineage_naming(members)) is not None:
            return lineage
        is_taken = any(each.members for each in self.entries if each.lineage == FIRST_LINEAGE)
        return None if is_taken or (self.snapshots and FIRST_LINEAGE not in self.current_lineages()) else FIRST_LINEAGE

    def current_lineages(self) -> set[str]:
        """Return the lineages that have snapshots and have not been replaced by a successor."""
        with_snapshots = {each.lineage for each in self.snapshots}
        return with_snapshots - {each.parent for each in self.entries if each.lineage in with_snapshots and self._has_ended_parent(each)}

    def restorable(self, lineage: str | None) -> tuple[Entry, ...]:
        """Return the snapshots that a lineage may restore: its own, inherited ones, and those that name no members.

        The last kind was taken by an agent of release 0.2.0, which may have been in any group.
        """
        if lineage is None:
            return ()
        until = {lineage: math.inf} | {each.parent: each.snapshot.wall_s for each in self._beginnings(lineage)}
        return tuple(each for each in self.snapshots if not each.members or each.snapshot.wall_s <= until.get(each.lineage, -math.inf))

    def held_until_wall_s(self, lineage: str) -> float:
        restores = (each.snapshot.wall_s for each in self.entries if each.is_restore and each.lineage == lineage)
        return max(restores, default=-math.inf) + RETENTION_HOLD_S

    def expired(self, lineage: str, keep_s: float, now_wall_s: float) -> tuple[Snapshot, ...]:
        """Return the snapshots to delete now. A parent that is still running deletes its own snapshots."""
        if now_wall_s < self.held_until_wall_s(lineage):
            return ()
        own: set[str | None] = {lineage}
        for beginning in self._beginnings(lineage):
            if not self._has_ended_parent(beginning):
                break
            own.add(beginning.parent)
        return expired([each.snapshot for each in self.entries if each.lineage in own], keep_s, now_wall_s)

    def rival(self, lineage: str) -> Entry | None:
        """Return the newest snapshot of another group, unless it is more than a day older than this group's newest."""
        own = self.restorable(lineage)
        since_wall_s = own[-1].snapshot.wall_s - DAY_S if own else -math.inf
        identities = {each.snapshot.identity for each in own}
        others = (each for each in reversed(self.snapshots) if each.snapshot.identity not in identities)
        return next((each for each in others if each.snapshot.wall_s > since_wall_s), None)

    def copy_of(self, snapshot: Snapshot) -> Entry | None:
        """Return the entry with the same content as `snapshot`. The same file has a different ID in each repository."""
        return next((each for each in self.snapshots if each.snapshot.has_content_of(snapshot)), None)

    def continuation(self, restored: Entry, members: frozenset[str], new_lineage: str, now_wall_s: float) -> Entry | None:
        """Return the entry with which these members continue from a restored snapshot, or None in an unrelated group's repository."""
        here = self.copy_of(restored.snapshot)
        own = self.lineage_naming(members)
        parent = self.lineage_of(restored.members) if here is None else here.lineage
        if own is not None and (here is None or here in self.restorable(own)):
            return self.restore_entry(members, own, now_wall_s)
        return None if parent is None else self.restore_entry(members, new_lineage, now_wall_s, parent)

    def restore_entry(self, members: frozenset[str], lineage: str, now_wall_s: float, parent: str | None = None) -> Entry:
        """Return an entry that records a restore. It sorts after every other entry, even if the clocks of their hosts were ahead."""
        wall_s = max((float(math.floor(now_wall_s)), *(each.snapshot.wall_s for each in self.entries[-1:])))
        return Entry(Snapshot(wall_s, 0, 0, 0), members, lineage, is_restore=True, parent=parent)

    def _has_ended_parent(self, beginning: Entry) -> bool:
        later = (each for each in self.entries if each.snapshot.wall_s > beginning.snapshot.wall_s)
        return beginning.parent is not None and all(each.lineage != beginning.parent for each in later)

    def _beginnings(self, lineage: str) -> Iterator[Entry]:
        """Yield the entry with which this lineage began, then that of its parent, and so on."""
        unvisited = {each.lineage: each for each in self.entries if each.parent is not None}
        beginning = unvisited.pop(lineage, None)
        while beginning is not None:
            yield beginning
            beginning = unvisited.pop(beginning.parent or "", None)

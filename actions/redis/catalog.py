"""Which group's snapshots a repository contains, and what a group may therefore store, restore and delete there. Pure.

Groups with the same name can use the same repository: production, its copies, and its successor on new hosts. The entries of one of them
form a lineage. A group finds its lineage through the members that each entry names, so it may replace them one by one. `create
--from-backup` on new hosts begins a lineage that inherits the snapshots of its parent up to that time.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, field

from actions.redis.snapshots import DAY_S, FIRST_LINEAGE, Entry, MissingData, Snapshot, expired

RETENTION_HOLD_S = 7 * DAY_S
"""How long nothing expires after a restore, whose target may turn out to be wrong."""


@dataclass(frozen=True, slots=True)
class Catalog:
    """The entries that one repository has under a group's name."""

    entries: tuple[Entry, ...] = ()
    """Oldest first."""
    unreadable: tuple[str, ...] = ()
    """The labels of entries whose metadata is damaged. Their time and their group are unknown."""
    missing: MissingData = field(default_factory=MissingData)
    """Set only for the choice of a restore."""

    @property
    def snapshots(self) -> tuple[Entry, ...]:
        return tuple(entry for entry in self.entries if not entry.is_restore)

    def lineage_with_members(self, members: frozenset[str]) -> str | None:
        return next((entry.lineage for entry in reversed(self.entries) if entry.members & members), None)

    def lineage_of(self, members: frozenset[str]) -> str | None:
        """Return the lineage under which the group with these members stores snapshots, or None if it may not use this repository.

        A lineage is the series of snapshots of one group. Any group may continue a lineage whose entries name no members.
        """
        if (lineage := self.lineage_with_members(members)) is not None:
            return lineage
        is_taken = any(entry.members for entry in self.entries if entry.lineage == FIRST_LINEAGE)
        return None if is_taken or (self.snapshots and FIRST_LINEAGE not in self.current_lineages()) else FIRST_LINEAGE

    def current_lineages(self) -> set[str]:
        """Return the lineages that have snapshots and have not been replaced by a successor."""
        with_snapshots = {entry.lineage for entry in self.snapshots}
        return with_snapshots - {
            entry.parent for entry in self.entries if entry.lineage in with_snapshots and self._has_ended_parent(entry)
        }

    def restorable(self, lineage: str | None) -> tuple[Entry, ...]:
        """Return the snapshots that the group with this lineage may restore.

        These are its own snapshots, those inherited from the groups that it was created from, and those that name no members. The last kind
        was taken by an agent of release 0.2.0, which may have been in any group.
        """
        if lineage is None:
            return ()
        cutoffs = {lineage: math.inf} | {entry.parent: entry.snapshot.wall_s for entry in self._first_entries(lineage)}
        return tuple(
            entry for entry in self.snapshots if not entry.members or entry.snapshot.wall_s <= cutoffs.get(entry.lineage, -math.inf)
        )

    def held_until_wall_s(self, lineage: str) -> float:
        restores = (entry.snapshot.wall_s for entry in self.entries if entry.is_restore and entry.lineage == lineage)
        return max(restores, default=-math.inf) + RETENTION_HOLD_S

    def expired(self, lineage: str, keep_s: float, now_wall_s: float) -> tuple[Snapshot, ...]:
        """Return the snapshots that the group with this lineage should delete now, because their retention has ended.

        Snapshots inherited from a parent group are left out while that group is still running, because it deletes them itself. Nothing
        expires while an entry is unreadable, because it may be the note of a restore.
        """
        if self.unreadable or now_wall_s < self.held_until_wall_s(lineage):
            return ()
        lineages: set[str | None] = {lineage}
        for first_entry in self._first_entries(lineage):
            if not self._has_ended_parent(first_entry):
                break
            lineages.add(first_entry.parent)
        return expired([entry.snapshot for entry in self.entries if entry.lineage in lineages], keep_s, now_wall_s)

    def competing_snapshot(self, lineage: str) -> Entry | None:
        """Return the newest snapshot of another group, unless it is more than a day older than this group's newest."""
        own_snapshots = self.restorable(lineage)
        since_wall_s = own_snapshots[-1].snapshot.wall_s - DAY_S if own_snapshots else -math.inf
        identities = {entry.snapshot.identity for entry in own_snapshots}
        others = (entry for entry in reversed(self.snapshots) if entry.snapshot.identity not in identities)
        return next((entry for entry in others if entry.snapshot.wall_s > since_wall_s), None)

    def copy_of(self, snapshot: Snapshot) -> Entry | None:
        """Return the entry with the same content as `snapshot`. The same file has a different ID in each repository."""
        return next((entry for entry in self.snapshots if entry.snapshot.has_content_of(snapshot)), None)

    def continuation(self, restored: Entry, members: frozenset[str], new_lineage: str, now_wall_s: float) -> Entry | None:
        """Return the catalog entry to store after the group with these members has restored the snapshot `restored`.

        The entry continues the group's own lineage, or begins `new_lineage` as a child of the snapshot's lineage. Return None if this
        repository belongs to an unrelated group.
        """
        local_copy = self.copy_of(restored.snapshot)
        own_lineage = self.lineage_with_members(members)
        parent = self.lineage_of(restored.members) if local_copy is None else local_copy.lineage
        if own_lineage is not None and (local_copy is None or local_copy in self.restorable(own_lineage)):
            return self.restore_entry(members, own_lineage, now_wall_s)
        return None if parent is None else self.restore_entry(members, new_lineage, now_wall_s, parent)

    def restore_entry(self, members: frozenset[str], lineage: str, now_wall_s: float, parent: str | None = None) -> Entry:
        """Return an entry that records a restore. It sorts after every other entry, even if the clocks of their hosts were ahead."""
        wall_s = max((float(math.floor(now_wall_s)), *(entry.snapshot.wall_s for entry in self.entries[-1:])))
        return Entry(Snapshot(wall_s, 0, 0, 0), members, lineage, is_restore=True, parent=parent)

    def _has_ended_parent(self, first_entry: Entry) -> bool:
        later = (entry for entry in self.entries if entry.snapshot.wall_s > first_entry.snapshot.wall_s)
        return first_entry.parent is not None and all(entry.lineage != first_entry.parent for entry in later)

    def _first_entries(self, lineage: str) -> Iterator[Entry]:
        """Yield the first catalog entry of this lineage, then the first entry of its parent lineage, and so on.

        Only lineages that have a parent are included.
        """
        unvisited = {entry.lineage: entry for entry in self.entries if entry.parent is not None}
        first_entry = unvisited.pop(lineage, None)
        while first_entry is not None:
            yield first_entry
            first_entry = unvisited.pop(first_entry.parent or "", None)

"""Which snapshot to restore, given what the repositories contain. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from actions.base import ActionError
from actions.redis.catalog import Catalog
from actions.redis.snapshots import Entry, Snapshot
from agent.toolkit.text import pluralise
from agent.toolkit.time_text import format_time


@dataclass(frozen=True, slots=True)
class Search:
    """What the operator has asked for. Without a target or a label, that is the newest snapshot."""

    repository: int | None = None
    target_wall_s: float | None = None
    label: str | None = None
    is_new_group: bool = False
    """The group has no data yet, so it may begin with the snapshot of any lineage."""


@dataclass(frozen=True, slots=True)
class Source:
    """A snapshot in one repository."""

    repository: int
    entry: Entry

    @property
    def snapshot(self) -> Snapshot:
        return self.entry.snapshot

    def __str__(self) -> str:
        return f"snapshot {self.snapshot.label} of {format_time(self.snapshot.wall_s)} from repository {self.repository}"


def choose(catalogs: Mapping[int, Catalog], members: frozenset[str], search: Search) -> tuple[Source | None, tuple[str, ...]]:
    """Choose the snapshot to restore from the repositories' catalogs.

    Return the snapshot with its repository, or None if there is none, and a message for each repository that has a problem. Raises
    ActionError if the operator has to choose.
    """
    sources: list[Source] = []
    problems = []
    for number, catalog in catalogs.items():
        result = (
            _find_newest(number, catalog, members, search) if search.label is None else _find_by_label(number, catalog, members, search)
        )
        if isinstance(result, str):
            problems.append(f"repository {number} {result}")
        else:
            sources.append(result)
    if not sources:
        return None, tuple(problems)
    best = max(sources, key=lambda item: (item.snapshot.wall_s, not catalogs[item.repository].missing.may_affect(item.entry)))
    if search.label is not None:
        return best, ()
    related = frozenset().union(*(item.members for item in catalogs[best.repository].restorable(best.entry.lineage)))
    if search.is_new_group and related and any(item.entry.members and not item.entry.members & related for item in sources):
        raise _ambiguity_error(sources)
    if all(catalogs[item.repository].unreadable for item in sources if item.snapshot.wall_s == best.snapshot.wall_s):
        labels = ", ".join(catalogs[best.repository].unreadable[:3])
        damage = f"repository {best.repository} has damaged snapshots of unknown age ({labels})"
        raise ActionError(f"{damage}. To use the intact {best}, add: --backup {best.snapshot.label}")
    if best.entry.tree in catalogs[best.repository].missing.trees:
        raise _incomplete_error(best, sources, catalogs)
    if catalogs[best.repository].missing.is_index_stale:
        problems.append(f"WARNING: data files are missing from repository {best.repository}, and the snapshot may need them")
    damaged = (f"WARNING: repository {number} has damaged snapshots of unknown age" for number, item in catalogs.items() if item.unreadable)
    return best, (*problems, *damaged)


def _find_by_label(number: int, catalog: Catalog, members: frozenset[str], search: Search) -> Source | str:
    """Return the snapshot with the requested label, or the reason why it cannot be used.

    A group that has no lineage in this repository is a copy of another group, or has new addresses. It may restore any snapshot.
    """
    entry = next((item for item in catalog.snapshots if search.label in (item.snapshot.label, item.snapshot.identity)), None)
    if entry is None:
        return f"has a damaged snapshot {search.label}" if search.label in catalog.unreadable else f"has no snapshot {search.label}"
    lineage = None if search.is_new_group else catalog.lineage_of(members)
    if lineage is not None and entry not in catalog.restorable(lineage):
        return f"has snapshot {search.label}, but another group with the same name took it"
    return Source(number, entry)


def _find_newest(number: int, catalog: Catalog, members: frozenset[str], search: Search) -> Source | str:
    if not catalog.snapshots:
        return "has no intact snapshot of this group" if catalog.unreadable else "has no snapshot of this group"
    own_lineage = catalog.lineage_of(members)
    if search.is_new_group:
        lineages = catalog.current_lineages() | {item.lineage for item in catalog.snapshots if item.lineage == own_lineage}
    elif own_lineage is None:
        return "belongs to another group with the same name; to restore one of its snapshots, name it with --backup"
    else:
        lineages = {own_lineage}
    histories = [history for lineage in sorted(lineages) if (history := catalog.restorable(lineage))]
    choices = [newest_until(history, search.target_wall_s) for history in histories]
    if len(set(choices)) > 1:
        raise _ambiguity_error([Source(number, choice or history[0]) for choice, history in zip(choices, histories, strict=True)])
    if not choices:
        return "has no snapshot of this group"
    if choices[0] is None:
        return f"has no snapshot at or before the target; its oldest is of {format_time(histories[0][0].snapshot.wall_s)}"
    return Source(number, choices[0])


def newest_until(entries: Sequence[Entry], target_wall_s: float | None) -> Entry | None:
    return next((item for item in reversed(entries) if target_wall_s is None or item.snapshot.wall_s <= target_wall_s), None)


def _incomplete_error(best: Source, sources: Sequence[Source], catalogs: Mapping[int, Catalog]) -> ActionError:
    """Return the error for a snapshot that lacks data. Only the operator may decide to use an older one instead."""
    complete = [
        Source(source.repository, entry)
        for source in sources
        for entry in catalogs[source.repository].restorable(source.entry.lineage)
        if entry.snapshot.wall_s <= best.snapshot.wall_s and not catalogs[source.repository].missing.may_affect(entry)
    ]
    older = max(complete, key=lambda item: item.snapshot.wall_s, default=None)
    advice = "No older snapshot is complete" if older is None else f"To use the complete {older}, add: --backup {older.snapshot.label}"
    return ActionError(f"{best} lacks data. {advice}")


def _ambiguity_error(sources: Sequence[Source]) -> ActionError:
    choices = (
        f"{item} ({pluralise(item.snapshot.keys, 'key')}, {'a restored group' if item.entry.is_of_successor else 'the original group'})"
        for item in sorted(sources, key=lambda item: item.snapshot.wall_s)
    )
    return ActionError(f"several groups with this name have stored snapshots. Choose one with --backup: {'; '.join(choices)}")

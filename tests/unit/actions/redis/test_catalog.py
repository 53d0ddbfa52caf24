"""Which group may store, restore and delete which snapshots. A letter stands for a member, and times are in days."""

from __future__ import annotations

from dataclasses import replace

import pytest

from actions.base import ActionError
from actions.redis.catalog import Catalog
from actions.redis.restore_choice import Search, choose
from actions.redis.snapshots import DAY_S, Entry, Snapshot

NEW_GROUP = Search(is_new_group=True)


def backed_up(catalog: Catalog, members: str, *days: int) -> Catalog:
    """Return the catalog with a snapshot for each day, labelled with that day. Empty `members` means that release 0.2.0 made them."""
    lineage = catalog.lineage_of(frozenset(members)) if members else "first"
    assert lineage is not None
    return Catalog((*catalog.entries, *(Entry(Snapshot(day * DAY_S, 1, 1, 1, str(day)), frozenset(members), lineage) for day in days)))


def created(catalog: Catalog, members: str, day: int) -> Catalog:
    note = catalog.continuation(catalog.snapshots[-1], frozenset(members), members, day * DAY_S)
    assert note is not None
    return Catalog((*catalog.entries, note))


def chosen(members: str, search: Search, *catalogs: Catalog) -> int | str | None:
    try:
        source, _ = choose(dict(enumerate(catalogs, 1)), frozenset(members), search)
    except ActionError:
        return "ask"
    return source and int(source.snapshot.label)


def deleted(catalog: Catalog, lineage: str, day: float) -> list[float]:
    return [each.wall_s / DAY_S for each in catalog.expired(lineage, 1, day * DAY_S)]


PRODUCTION = backed_up(backed_up(Catalog(), "", 1), "abc", 2)
SUCCESSOR = backed_up(created(PRODUCTION, "xyz", 3), "xyz", 4)
SIDE_BY_SIDE = backed_up(backed_up(SUCCESSOR, "abc", 5), "xyz", 6)


def test_a_group_may_replace_its_members_one_by_one() -> None:
    catalog = backed_up(backed_up(PRODUCTION, "cde", 3), "efg", 4)
    assert (chosen("ghi", Search(target_wall_s=2 * DAY_S), catalog), catalog.lineage_of(frozenset("xyz"))) == (2, None)


@pytest.mark.parametrize(
    ("members", "search", "catalogs", "day"),
    [
        ("new", NEW_GROUP, [SUCCESSOR], 4),
        ("new", NEW_GROUP, [PRODUCTION, SUCCESSOR], 4),
        ("new", NEW_GROUP, [backed_up(created(PRODUCTION, "xyz", 3), "abc", 4)], 4),
        ("abc", NEW_GROUP, [SUCCESSOR], "ask"),
        ("new", NEW_GROUP, [SIDE_BY_SIDE], "ask"),
        ("new", NEW_GROUP, [PRODUCTION, backed_up(Catalog(), "xyz", 9)], "ask"),
        ("new", replace(NEW_GROUP, target_wall_s=2 * DAY_S), [SIDE_BY_SIDE], 2),
        ("new", replace(NEW_GROUP, label="5"), [SIDE_BY_SIDE], 5),
        ("abc", Search(), [SIDE_BY_SIDE], 5),
        ("abc", Search(), [PRODUCTION, backed_up(Catalog(), "xyz", 9)], 2),
        ("abc", Search(label="6"), [SIDE_BY_SIDE], None),
        ("xyz", Search(target_wall_s=5 * DAY_S), [SIDE_BY_SIDE], 4),
        ("xyz", Search(label="2"), [SIDE_BY_SIDE], 2),
        ("xyz", Search(), [backed_up(SUCCESSOR, "", 5)], 5),
        ("new", Search(), [PRODUCTION], None),
        ("new", Search(label="2"), [PRODUCTION], 2),
        ("abc", Search(), [replace(PRODUCTION, unreadable=("3",))], "ask"),
        ("abc", Search(), [replace(PRODUCTION, unreadable=("3",)), backed_up(Catalog(), "abc", 1)], "ask"),
        ("abc", Search(), [replace(PRODUCTION, unreadable=("3",)), backed_up(PRODUCTION, "abc", 3)], 3),
    ],
)
def test_the_source(members: str, search: Search, catalogs: list[Catalog], day: int | str | None) -> None:
    assert chosen(members, search, *catalogs) == day


def test_a_successor_deletes_nothing_for_seven_days_and_never_the_snapshots_of_a_running_group() -> None:
    assert [deleted(SUCCESSOR, "xyz", day) for day in (9.99, 10)] == [[], [1, 2, 3, 4]]
    assert [deleted(SIDE_BY_SIDE, lineage, 10) for lineage in ("xyz", "first")] == [[3, 4, 6], [1, 2, 5]]


def test_a_rehearsal_does_not_lock_out_a_group_of_the_first_release() -> None:
    rehearsed = backed_up(created(backed_up(Catalog(), "", 1), "xyz", 2), "xyz", 3)
    assert [each.lineage_of(frozenset("abc")) for each in (rehearsed, backed_up(rehearsed, "", 4))] == [None, "first"]

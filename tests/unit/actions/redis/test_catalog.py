"""Which group may store, restore and delete which snapshots. A letter stands for a member, and times are in days."""

from dataclasses import replace

import pytest

from actions.base import ActionError
from actions.redis.catalog import Catalog
from actions.redis.restore_choice import Search, choose
from actions.redis.snapshots import DAY_S, Entry, Snapshot

NEW_GROUP = Search(is_new_group=True)


def with_backups(catalog: Catalog, members: str, *days: int) -> Catalog:
    """Return the catalog with a snapshot added for each of `days`. If `members` is empty, the snapshots are those of release 0.2.0."""
    lineage = catalog.lineage_of(frozenset(members)) if members else "first"
    assert lineage is not None
    return Catalog((*catalog.entries, *(Entry(Snapshot(day * DAY_S, 1, 1, 1, str(day)), frozenset(members), lineage) for day in days)))


def with_new_group(catalog: Catalog, members: str, day: int) -> Catalog:
    continuation = catalog.continuation(catalog.snapshots[-1], frozenset(members), members, day * DAY_S)
    assert continuation is not None
    return Catalog((*catalog.entries, continuation))


def chosen_day(members: str, search: Search, *catalogs: Catalog) -> int | str | None:
    try:
        source, _ = choose(dict(enumerate(catalogs, 1)), frozenset(members), search)
    except ActionError:
        return "ask"
    return source and int(source.snapshot.label)


def deleted_days(catalog: Catalog, lineage: str, day: float) -> list[float]:
    return [snapshot.wall_s / DAY_S for snapshot in catalog.expired(lineage, 1, day * DAY_S)]


PRODUCTION = with_backups(with_backups(Catalog(), "", 1), "abc", 2)
SUCCESSOR = with_backups(with_new_group(PRODUCTION, "xyz", 3), "xyz", 4)
SIDE_BY_SIDE = with_backups(with_backups(SUCCESSOR, "abc", 5), "xyz", 6)


def test_group_keeps_its_snapshots_when_its_members_are_replaced_gradually() -> None:
    catalog = with_backups(with_backups(PRODUCTION, "cde", 3), "efg", 4)
    assert (chosen_day("ghi", Search(target_wall_s=2 * DAY_S), catalog), catalog.lineage_of(frozenset("xyz"))) == (2, None)


@pytest.mark.parametrize(
    ("members", "search", "catalogs", "day"),
    [
        ("new", NEW_GROUP, [SUCCESSOR], 4),
        ("new", NEW_GROUP, [PRODUCTION, SUCCESSOR], 4),
        ("new", NEW_GROUP, [with_backups(with_new_group(PRODUCTION, "xyz", 3), "abc", 4)], 4),
        ("abc", NEW_GROUP, [SUCCESSOR], "ask"),
        ("new", NEW_GROUP, [SIDE_BY_SIDE], "ask"),
        ("new", NEW_GROUP, [PRODUCTION, with_backups(Catalog(), "xyz", 9)], "ask"),
        ("new", replace(NEW_GROUP, target_wall_s=2 * DAY_S), [SIDE_BY_SIDE], 2),
        ("new", replace(NEW_GROUP, label="5"), [SIDE_BY_SIDE], 5),
        ("abc", Search(), [SIDE_BY_SIDE], 5),
        ("abc", Search(), [PRODUCTION, with_backups(Catalog(), "xyz", 9)], 2),
        ("abc", Search(label="6"), [SIDE_BY_SIDE], None),
        ("xyz", Search(target_wall_s=5 * DAY_S), [SIDE_BY_SIDE], 4),
        ("xyz", Search(label="2"), [SIDE_BY_SIDE], 2),
        ("xyz", Search(), [with_backups(SUCCESSOR, "", 5)], 5),
        ("new", Search(), [PRODUCTION], None),
        ("new", Search(label="2"), [PRODUCTION], 2),
        ("abc", Search(), [replace(PRODUCTION, unreadable=("3",))], "ask"),
        ("abc", Search(), [replace(PRODUCTION, unreadable=("3",)), with_backups(Catalog(), "abc", 1)], "ask"),
        ("abc", Search(), [replace(PRODUCTION, unreadable=("3",)), with_backups(PRODUCTION, "abc", 3)], 3),
    ],
)
def test_snapshot_to_restore_is_chosen_by_group_lineage_and_search_options(
    members: str, search: Search, catalogs: list[Catalog], day: int | str | None
) -> None:
    assert chosen_day(members, search, *catalogs) == day


def test_recreated_group_prunes_inherited_snapshots_only_after_seven_days_and_only_if_their_owner_is_gone() -> None:
    assert [deleted_days(SUCCESSOR, "xyz", day) for day in (9.99, 10)] == [[], [1, 2, 3, 4]]
    assert [deleted_days(SIDE_BY_SIDE, lineage, 10) for lineage in ("xyz", "first")] == [[3, 4, 6], [1, 2, 5]]


def test_group_from_release_0_2_keeps_its_snapshots_if_it_backs_up_after_a_test_restore() -> None:
    rehearsed = with_backups(with_new_group(with_backups(Catalog(), "", 1), "xyz", 2), "xyz", 3)
    assert [catalog.lineage_of(frozenset("abc")) for catalog in (rehearsed, with_backups(rehearsed, "", 4))] == [None, "first"]


def test_nothing_expires_while_the_note_of_a_restore_may_be_unreadable() -> None:
    assert deleted_days(PRODUCTION, "first", 9) == [1, 2]
    assert deleted_days(replace(PRODUCTION, unreadable=("0123abcd",)), "first", 9) == []

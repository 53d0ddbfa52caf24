from dataclasses import replace

import pytest

from agent.decision.settings import MAX_SETTINGS, for_heartbeat, with_settings
from agent.decision.view import Inventory, LogicalSlots
from agent.preconditions.definitions.postgres_slots import logical_slot_faults
from agent.reporting.differences import MAX_LISTED
from tests.unit.agent.preconditions.running import compare_inventories, comparison_results, comparisons
from tests.unit.agent.reporting.samples import NOW, leading_view

PRIMARY = Inventory(("cdc",), ("barman",), ((1, "a"), (2, "b")))


def warnings(**standby: object) -> list[str]:
    view = leading_view()
    members = {"pg1": replace(view.members["pg1"], inventory=PRIMARY), "pg2": replace(view.members["pg2"], **standby)}
    return [sentence for _, sentence in comparisons("postgres", members)]


@pytest.mark.parametrize(
    "standby",
    [
        {"inventory": replace(PRIMARY, access_rules=((7, "a"), (9, "b"))), "replay_lag_bytes": 16 << 20},
        {"inventory": None},
        {"inventory": Inventory(), "heartbeat_at": NOW.after(-60)},
    ],
    ids=["the same", "no inventory", "unreachable"],
)
def test_no_warning_if_the_standby_matches_has_no_inventory_or_is_unreachable(standby: dict[str, object]) -> None:
    assert warnings(**standby) == []


def test_extra_or_reordered_pg_hba_rules_on_the_standby_are_warnings() -> None:
    extra = ((1, "x"), (2, "y"), (3, "a"), (4, "b"))
    swapped = ((1, "b"), (2, "a"))
    assert warnings(inventory=replace(PRIMARY, access_rules=extra)) == ["pg_hba.conf differs between pg1 and pg2 (only on pg2: lines 1, 2)"]
    assert "different order" in warnings(inventory=replace(PRIMARY, access_rules=swapped))[0]


def test_large_replay_backlog_is_a_warning() -> None:
    assert warnings(replay_lag_bytes=62 << 20) == ["pg2 has 62.0 MiB of WAL to replay"]


@pytest.mark.parametrize(
    ("primary", "copies", "expected"),
    [
        (LogicalSlots(("cdc",), ("pg2",)), ("cdc",), []),
        (LogicalSlots(), (), [("is lost if pg2", "pg1")]),
        (LogicalSlots(("cdc",), ("pg2",), is_managed=True), (), [("is lost if pg2", "")]),
        (LogicalSlots(("cdc",)), ("cdc",), [("synchronized_standby_slots", "")]),
    ],
    ids=["kept", "lost, which refuses a switchover", "being copied, for which a switchover waits", "not held back"],
)
def test_logical_slot_is_a_warning_until_it_is_synchronised_and_its_consumer_is_held_back(
    primary: LogicalSlots, copies: tuple[str, ...], expected: list[tuple[str, str]]
) -> None:
    view = leading_view()
    slots = {"pg1": primary, "pg2": LogicalSlots(copies)}
    view = replace(view, members={name: replace(view.members[name], logical_slots=slots[name]) for name in slots})
    for fault, (text, member) in zip(logical_slot_faults(("cdc",), view, NOW), expected, strict=True):
        assert (text in fault.sentence, fault.member) == (True, member)


@pytest.mark.parametrize(("count", "warnings"), [(MAX_SETTINGS, MAX_LISTED + 1), (MAX_SETTINGS + 1, 1)])
def test_number_of_warnings_is_bounded_however_many_settings_differ(count: int, warnings: int) -> None:
    many = with_settings(Inventory(), {f"setting_{number}": "on" for number in range(count)})
    few = with_settings(Inventory(), {"work_mem": "1MB"})
    published = for_heartbeat(many, [replace(leading_view().members["pg2"], inventory=few)])
    assert len(compare_inventories("postgres", published, few)) == warnings


@pytest.mark.parametrize("engine", ["postgres", "redis"])
def test_nothing_passes_while_there_is_nothing_to_compare(engine: str) -> None:
    assert comparison_results(engine, {"pg1": replace(leading_view().members["pg1"], inventory=None)}) == []

from __future__ import annotations

from agent.coordination.coordinator import Snapshot
from agent.decision.transaction import Entry
from agent.notifications.dedup import FOLDER, MOST_MARKS, MOST_UNSENT, NOTHING, Known, VersionedLog, told_in, writing
from agent.notifications.notices import message_of

KNOWN = {"check.changed/web": Known("pg1", 5.0)}


def test_a_message_is_its_nodes_until_another_one_takes_it_over() -> None:
    told = NOTHING.also(KNOWN, message_of("m1", "pg1", 5.0, "", ()), ("leader.changed/main/3",))
    assert [told.is_others("m1", node) for node in ("pg1", "pg2")] == [False, True]
    passed = told.passed_on("m1", "pg2")
    assert [passed.is_others("m1", node) for node in ("pg1", "pg2")] == [True, False]
    sent = passed.without(frozenset({"m1"}))
    assert [sent.is_others("m1", node) for node in ("pg1", "pg2")] == [True, False], "pg1 would send it once more"
    assert (sent.unsent, sent.known, sent.marks[0]) == ((), KNOWN, "leader.changed/main/3")


def test_it_is_read_as_it_was_written_and_nonsense_is_nothing() -> None:
    told = NOTHING.also(KNOWN, message_of("m1", "pg1", 5.0, "", ()), ())
    operation = writing("ops", told, 7)
    assert (operation.key, operation.index) == (f"{FOLDER}ops", 7)
    assert operation.value is not None
    entries = {operation.key: Entry(operation.value, 8), f"{FOLDER}mail": Entry(b"nonsense", 9)}
    assert told_in(Snapshot(9, entries)) == {"ops": VersionedLog(told, 8), "mail": VersionedLog(NOTHING, 9)}


def test_it_does_not_grow() -> None:
    told = NOTHING
    for number in range(100):
        told = told.also({}, message_of(f"m{number}", "pg1", 5.0, "", ()), (f"mark{number}",))
    assert (len(told.unsent), len(told.marks)) == (MOST_UNSENT, MOST_MARKS)

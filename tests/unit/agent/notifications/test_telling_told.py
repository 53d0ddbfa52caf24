from __future__ import annotations

from agent.coordination.coordinator import Snapshot
from agent.decision.transaction import Entry
from agent.notifications.dedup import (
    EMPTY_LOG,
    KEY_PREFIX,
    MAX_MARKS,
    MAX_UNSENT,
    NotifiedProblem,
    VersionedLog,
    parse_logs,
    write_operation,
)
from agent.notifications.notices import build_message

KNOWN = {"check.changed/web": NotifiedProblem("pg1", 5.0)}


def test_a_message_is_its_nodes_until_another_one_takes_it_over() -> None:
    told = EMPTY_LOG.with_message(KNOWN, build_message("m1", "pg1", 5.0, "", ()), ("leader.changed/main/3",))
    assert [told.is_taken_over("m1", node) for node in ("pg1", "pg2")] == [False, True]
    passed = told.reassigned("m1", "pg2")
    assert [passed.is_taken_over("m1", node) for node in ("pg1", "pg2")] == [True, False]
    sent = passed.without(frozenset({"m1"}))
    assert [sent.is_taken_over("m1", node) for node in ("pg1", "pg2")] == [True, False], "otherwise pg1 would send it again"
    assert (sent.unsent, sent.known, sent.marks[0]) == ((), KNOWN, "leader.changed/main/3")


def test_it_is_read_as_it_was_written_and_nonsense_is_nothing() -> None:
    told = EMPTY_LOG.with_message(KNOWN, build_message("m1", "pg1", 5.0, "", ()), ())
    operation = write_operation("ops", told, 7)
    assert (operation.key, operation.index) == (f"{KEY_PREFIX}ops", 7)
    assert operation.value is not None
    entries = {operation.key: Entry(operation.value, 8), f"{KEY_PREFIX}mail": Entry(b"nonsense", 9)}
    assert parse_logs(Snapshot(9, entries)) == {"ops": VersionedLog(told, 8), "mail": VersionedLog(EMPTY_LOG, 9)}


def test_it_does_not_grow() -> None:
    told = EMPTY_LOG
    for number in range(100):
        told = told.with_message({}, build_message(f"m{number}", "pg1", 5.0, "", ()), (f"mark{number}",))
    assert (len(told.unsent), len(told.marks)) == (MAX_UNSENT, MAX_MARKS)

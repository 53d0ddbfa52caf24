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

NOTIFIED = {"check.changed/web": NotifiedProblem("pg1", 5.0)}


def test_message_belongs_to_its_node_until_another_takes_it_over() -> None:
    log = EMPTY_LOG.with_message(NOTIFIED, build_message("m1", "pg1", 5.0, "", ()), ("leader.changed/main/3",))
    assert [log.is_taken_over("m1", node) for node in ("pg1", "pg2")] == [False, True]
    reassigned = log.reassigned("m1", "pg2")
    assert [reassigned.is_taken_over("m1", node) for node in ("pg1", "pg2")] == [True, False]
    sent = reassigned.without(frozenset({"m1"}))
    assert [sent.is_taken_over("m1", node) for node in ("pg1", "pg2")] == [True, False], "otherwise pg1 would send it again"
    assert (sent.unsent, sent.known, sent.marks[0]) == ((), NOTIFIED, "leader.changed/main/3")


def test_log_round_trips_and_an_unreadable_one_is_empty() -> None:
    log = EMPTY_LOG.with_message(NOTIFIED, build_message("m1", "pg1", 5.0, "", ()), ())
    operation = write_operation("ops", log, 7)
    assert (operation.key, operation.index) == (f"{KEY_PREFIX}ops", 7)
    assert operation.value is not None
    entries = {operation.key: Entry(operation.value, 8), f"{KEY_PREFIX}mail": Entry(b"nonsense", 9)}
    assert parse_logs(Snapshot(9, entries)) == {"ops": VersionedLog(log, 8), "mail": VersionedLog(EMPTY_LOG, 9)}


def test_log_size_is_bounded() -> None:
    log = EMPTY_LOG
    for number in range(100):
        log = log.with_message({}, build_message(f"m{number}", "pg1", 5.0, "", ()), (f"mark{number}",))
    assert (len(log.unsent), len(log.marks)) == (MAX_UNSENT, MAX_MARKS)

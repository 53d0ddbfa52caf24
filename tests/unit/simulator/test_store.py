import pytest

from agent.coordination.coordinator import Committed, Refused
from agent.decision.transaction import Operation, Verb
from tests.simulator.store import Store


def new_store() -> Store:
    store = Store(sessions={"s1", "s2"})
    store.run((Operation(Verb.SET, "a", value=b"1"),))
    return store


def test_transaction_is_atomic() -> None:
    store = new_store()
    refused = store.run((Operation(Verb.SET, "b", value=b"2"), Operation(Verb.CHECK_NOT_EXISTS, "a")))
    assert isinstance(refused, Refused)
    assert "b" not in store.entries


def test_every_write_gets_the_next_index() -> None:
    store = new_store()
    before = store.index
    assert store.run((Operation(Verb.SET, "b", value=b"2"),)) == Committed(before + 1)
    assert store.entries["b"].index == before + 1


@pytest.mark.parametrize(
    "operation",
    [
        Operation(Verb.CHECK_INDEX, "a", index=99),
        Operation(Verb.CHECK_INDEX, "missing", index=0),
        Operation(Verb.DELETE_CAS, "a", index=99),
        Operation(Verb.CHECK_NOT_EXISTS, "a"),
        Operation(Verb.CHECK_SESSION, "a", session="s1"),
        Operation(Verb.CAS, "a", index=99, value=b"2"),
        Operation(Verb.LOCK, "a", session="dead", value=b"2"),
        Operation(Verb.UNLOCK, "a", session="s1"),
    ],
    ids=lambda operation: operation.verb.value,
)
def test_operation_whose_condition_fails_is_refused(operation: Operation) -> None:
    assert isinstance(new_store().run((operation,)), Refused)


def test_lock_is_held_by_only_one_session() -> None:
    store = new_store()
    assert isinstance(store.run((Operation(Verb.LOCK, "a", session="s1", value=b"2"),)), Committed)
    assert isinstance(store.run((Operation(Verb.LOCK, "a", session="s2", value=b"3"),)), Refused)
    assert isinstance(store.run((Operation(Verb.CHECK_SESSION, "a", session="s1"),)), Committed)


def test_ending_a_session_releases_its_keys_and_advances_their_index() -> None:
    store = new_store()
    store.run((Operation(Verb.LOCK, "a", session="s1", value=b"2"),))
    locked = store.entries["a"]
    store.end_session("s1")
    released = store.entries["a"]
    assert (released.session, released.value) == (None, b"2")
    assert released.index > locked.index
    assert "s1" not in store.sessions


def test_snapshot_is_unaffected_by_later_writes() -> None:
    store = new_store()
    snapshot = store.snapshot()
    store.run((Operation(Verb.SET, "a", value=b"9"),))
    assert snapshot.entries["a"].value == b"1"


def test_restore_brings_back_the_index_keys_and_sessions() -> None:
    store = new_store()
    backup = store.take_backup()
    store.end_session("s1")
    store.delete("a")
    store.restore(backup)
    assert (store.index, set(store.entries), store.sessions) == (backup.index, {"a"}, {"s1", "s2"})

from __future__ import annotations

import pytest

from agent.coordination.coordinator import Committed, Refused
from agent.decision.transaction import Operation, Verb
from agent.simulation.store import Store


def a_store() -> Store:
    store = Store(sessions={"s1", "s2"})
    store.run((Operation(Verb.SET, "a", value=b"1"),))
    return store


def test_a_transaction_is_done_as_a_whole_or_not_at_all() -> None:
    store = a_store()
    refused = store.run((Operation(Verb.SET, "b", value=b"2"), Operation(Verb.CHECK_NOT_EXISTS, "a")))
    assert isinstance(refused, Refused)
    assert "b" not in store.entries


def test_every_write_takes_the_next_index() -> None:
    store = a_store()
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
def test_what_does_not_hold_is_refused(operation: Operation) -> None:
    assert isinstance(a_store().run((operation,)), Refused)


def test_a_lock_is_one_sessions() -> None:
    store = a_store()
    assert isinstance(store.run((Operation(Verb.LOCK, "a", session="s1", value=b"2"),)), Committed)
    assert isinstance(store.run((Operation(Verb.LOCK, "a", session="s2", value=b"3"),)), Refused)
    assert isinstance(store.run((Operation(Verb.CHECK_SESSION, "a", session="s1"),)), Committed)


def test_a_session_that_ends_releases_its_keys_and_moves_their_index() -> None:
    store = a_store()
    store.run((Operation(Verb.LOCK, "a", session="s1", value=b"2"),))
    locked = store.entries["a"]
    store.end_session("s1")
    freed = store.entries["a"]
    assert (freed.session, freed.value) == (None, b"2")
    assert freed.index > locked.index
    assert "s1" not in store.sessions


def test_who_has_read_keeps_what_was_read() -> None:
    store = a_store()
    seen = store.snapshot()
    store.run((Operation(Verb.SET, "a", value=b"9"),))
    assert seen.entries["a"].value == b"1"


def test_an_image_brings_everything_back() -> None:
    store = a_store()
    image = store.take_backup()
    store.end_session("s1")
    store.delete("a")
    store.restore(image)
    assert (store.index, set(store.entries), store.sessions) == (image.index, {"a"}, {"s1", "s2"})

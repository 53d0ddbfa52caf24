"""Tests what the contract suite cannot observe: size limits, disk errors, and cancellation just before COMMIT."""

import resource
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from agent.coordination.coordinator import Committed, Refused
from agent.coordination.local import store as local_store
from agent.coordination.local.file import create_if_absent
from agent.coordination.local.store import Store
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.threads import Withdrawn


@pytest.fixture
def path(tmp_path: Path) -> Path:
    path = tmp_path / "store.db"
    create_if_absent(path, "identity", "draft")
    return path


@pytest.fixture
def store(path: Path) -> Iterator[Store]:
    with closing(Store(path, 5)) as store:
        yield store


def allow_commit() -> None:
    """Allow the commit, as if the caller were still waiting."""


def put(store: Store, key: str, value: bytes = b"v") -> int:
    outcome = store.transact((Operation(Verb.SET, key, value=value),), 5, allow_commit)
    assert isinstance(outcome, Committed)
    return outcome.index


def test_index_of_an_empty_prefix_is_greater_than_zero(store: Store) -> None:
    assert store.read("pg/").index > 0


def test_withdrawn_change_is_not_committed(store: Store) -> None:
    def withdrawn() -> None:
        raise Withdrawn

    before = store.read("")
    with pytest.raises(Withdrawn):
        store.transact((Operation(Verb.SET, "pg/key", value=b"1"),), 5, withdrawn)
    with pytest.raises(Withdrawn):
        store.open_session("id", "name", 5, withdrawn)
    assert store.read("") == before
    assert not store.session_is_alive("id")
    assert put(store, "pg/key") > before.index


def test_lock_timeout_changes_nothing(store: Store, path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(CoordinationError, match=r"another process to unlock .* nothing was changed") as error:
            store.transact((Operation(Verb.SET, "pg/key", value=b"1"),), 0.05, allow_commit)
        assert not isinstance(error.value, CoordinationRefused)
        assert store.read("pg/").entries == {}, "reading never waits for a writer"
    put(store, "pg/key")


def test_full_disk_is_reported_and_changes_nothing(store: Store) -> None:
    store._db.execute("PRAGMA max_page_count = 12")
    with pytest.raises(CoordinationRefused, match=r"the disk .* is full; nothing was changed"):
        put(store, "pg/large", b"x" * 100_000)
    assert store.read("pg/").entries == {}
    put(store, "pg/small")


def read_all(path: Path) -> None:
    with closing(Store(path, 5)) as store:
        store.read("")


def test_corrupt_file_gives_a_clear_error(path: Path) -> None:
    with closing(Store(path, 5)) as store:
        for number in range(50):
            put(store, f"pg/{number}", b"x" * 4000)
    read_all(path)
    with path.open("r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * 150_000)
    with pytest.raises(CoordinationError, match="corrupt"):
        read_all(path)


def test_a_disk_that_fails_at_commit_leaves_the_outcome_unknown(store: Store, path: Path) -> None:
    put(store, "pg/key")
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (Path(f"{path}-wal").stat().st_size, hard))
    try:
        with pytest.raises(CoordinationError, match=r"I/O error .*unknown") as error:
            put(store, "pg/other")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert not isinstance(error.value, CoordinationRefused)
    put(store, "pg/other")


def test_read_error_names_the_store_file(path: Path) -> None:
    with closing(Store(path, 5)) as open_store:
        store = Store(path, 5, open_store.guard)
        store.close()
        for call in (store.version, store.identity, store.has_dead_sessions):
            with pytest.raises(CoordinationError, match=r"store\.db: "):
                call()


def test_deletion_advances_only_the_index_of_its_own_prefix(store: Store) -> None:
    put(store, "a/key")
    index = put(store, "b/key")
    assert store.read("b/").index == index
    assert store.read("a/").index < index
    store.transact((Operation(Verb.DELETE_CAS, "b/key", index=index),), 5, allow_commit)
    assert store.read("b/").index > index
    assert store.read("a/").index < index


def test_tombstones_are_bounded_and_no_prefix_index_decreases(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_store, "MAX_TOMBSTONES", 10)
    indexes: dict[str, int] = {}
    for prefix in (f"f{number}/" for number in range(25)):
        index = put(store, f"{prefix}key")
        store.transact((Operation(Verb.DELETE_CAS, f"{prefix}key", index=index),), 5, allow_commit)
        indexes[prefix] = store.read(prefix).index
        assert indexes[prefix] > index
        assert store._db.execute("SELECT count(*) FROM tombstones").fetchone()[0] <= 10
        assert all(store.read(earlier).index >= before for earlier, before in indexes.items())


def test_recreating_a_key_removes_its_tombstone(store: Store) -> None:
    index = put(store, "pg/key")
    store.transact((Operation(Verb.DELETE_CAS, "pg/key", index=index),), 5, allow_commit)
    put(store, "pg/key")
    assert store._db.execute("SELECT count(*) FROM tombstones").fetchone()[0] == 0


def test_deleting_a_missing_key_succeeds_as_in_consul(store: Store) -> None:
    assert isinstance(store.transact((Operation(Verb.DELETE_CAS, "pg/key", index=7),), 5, allow_commit), Committed)


def test_sessions_are_bounded(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_store, "MAX_SESSIONS", 2)
    store.open_session("1", "name", 5, allow_commit)
    store.open_session("2", "name", 5, allow_commit)
    with pytest.raises(CoordinationRefused, match="has 2 sessions"):
        store.open_session("3", "name", 5, allow_commit)
    store.close_session("1", 5, allow_commit)
    store.open_session("3", "name", 5, allow_commit)


def mark_process_dead(store: Store, session: str) -> None:
    """Make the session's process appear dead by changing its start time, as if its PID had been reused."""
    store._db.execute("UPDATE sessions SET started = 1 WHERE id = ?", (session,))


def test_refused_transaction_still_releases_the_locks_of_dead_sessions(store: Store) -> None:
    store.open_session("dead", "name", 5, allow_commit)
    store.transact((Operation(Verb.LOCK, "pg/key", session="dead", value=b"1"),), 5, allow_commit)
    locked = store.read("pg/key").entries["pg/key"]
    mark_process_dead(store, "dead")
    assert store.has_dead_sessions()
    refused = store.transact((Operation(Verb.CHECK_INDEX, "pg/key", index=locked.index),), 5, allow_commit)
    assert isinstance(refused, Refused)
    released = store.read("pg/key").entries["pg/key"]
    assert (released.session, released.value) == (None, b"1")
    assert released.index > locked.index
    assert not store.has_dead_sessions()


def test_refused_transaction_writes_nothing_even_if_it_releases_a_dead_session(store: Store) -> None:
    store.open_session("dead", "name", 5, allow_commit)
    mark_process_dead(store, "dead")
    write = Operation(Verb.SET, "pg/key", value=b"1")
    fail = Operation(Verb.CHECK_INDEX, "pg/absent", index=1)
    assert isinstance(store.transact((write, fail), 5, allow_commit), Refused)
    assert not store.has_dead_sessions()
    assert store.read("").entries == {}


def test_transaction_holds_the_write_lock_from_its_first_read(store: Store, path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store.open_session("alive", "name", 5, allow_commit)
    lock_checks: list[bool] = []

    def assert_locked(*_: object) -> bool:
        with (
            closing(sqlite3.connect(path, isolation_level=None, timeout=0)) as other,
            pytest.raises(sqlite3.OperationalError, match="locked"),
        ):
            other.execute("BEGIN IMMEDIATE")
        lock_checks.append(True)
        return False

    monkeypatch.setattr(local_store, "has_exited", assert_locked)
    put(store, "pg/key")
    assert lock_checks


def test_sweep_without_dead_sessions_changes_no_index(store: Store) -> None:
    store.open_session("alive", "name", 5, allow_commit)
    before = store.read("")
    store.sweep(5, allow_commit)
    assert store.read("") == before


def test_sweep_releases_every_key_of_a_dead_session(store: Store) -> None:
    store.open_session("dead", "name", 5, allow_commit)
    for key in ("pg/one", "pg/two"):
        store.transact((Operation(Verb.LOCK, key, session="dead", value=b"1"),), 5, allow_commit)
    mark_process_dead(store, "dead")
    before = store.read("pg/").index
    store.sweep(5, allow_commit)
    after = store.read("pg/")
    assert {entry.session for entry in after.entries.values()} == {None}
    assert {entry.index for entry in after.entries.values()} == {after.index}
    assert after.index > before
    assert put(store, "pg/else") > after.index


def test_version_changes_when_another_connection_commits_and_only_then(store: Store, path: Path) -> None:
    with closing(Store(path, 5, store.guard)) as other:
        before = store.version()
        store.read("")
        assert store.version() == before
        put(other, "pg/key")
        assert store.version() != before

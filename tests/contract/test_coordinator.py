"""The contract of every coordinator, independent of its backend. The lease transactions are in test_lease_transactions.py."""

import asyncio
import time

import pytest

from agent.coordination.coordinator import Coordinator
from agent.decision.transaction import Entry, Operation, Verb
from agent.toolkit.errors import CoordinationRefused
from tests.contract.conftest import Connect, CoordinatorFactory, StartClient
from tests.contract.coordinator_calls import KEY, TIMEOUT_S, assert_refused, begin_wait, commit, put, read_entry, read_line
from tests.plugins.left_out import does_not_apply
from tests.polling import eventually_async

# ---------------------------------------------------------------------------------------------------- the store itself


async def test_all_clients_report_the_same_store_identity(connect_client: Connect) -> None:
    first = await connect_client()
    second = await connect_client()
    assert await first.identity() == await second.identity() != ""
    location = first.description.split(";")[0]  # the rest describes the servers, which the other client may not know yet
    assert location == second.description.split(";")[0] != ""


async def test_empty_prefix_has_no_entries(coordinator: Coordinator) -> None:
    assert (await coordinator.read("pg/", TIMEOUT_S)).entries == {}


async def test_read_returns_only_the_keys_under_the_prefix(coordinator: Coordinator) -> None:
    for key in ("pg/a", "pg/b/c", "pg", "pga", "pf/z", "ph/a"):
        await put(coordinator, key, key.encode())
    snapshot = await coordinator.read("pg/", TIMEOUT_S)
    assert {key: entry.value for key, entry in snapshot.entries.items()} == {"pg/a": b"pg/a", "pg/b/c": b"pg/b/c"}


async def test_values_may_be_arbitrary_bytes(coordinator: Coordinator) -> None:
    value = bytes(range(256))
    await put(coordinator, KEY, value)
    assert (await read_entry(coordinator, KEY)).value == value
    await put(coordinator, KEY, b"")
    assert (await read_entry(coordinator, KEY)).value == b""


async def test_read_is_never_stale(connect_client: Connect) -> None:
    writer = await connect_client()
    reader = await connect_client()
    for number in range(50):
        index = await put(writer, KEY, str(number).encode())
        assert await read_entry(reader, KEY) == Entry(str(number).encode(), index)


# ---------------------------------------------------------------------------------------------------- transactions


async def test_keys_of_a_transaction_share_its_index_and_indexes_increase(coordinator: Coordinator) -> None:
    first = await commit(coordinator, Operation(Verb.SET, "pg/a", value=b"1"), Operation(Verb.SET, "pg/b", value=b"1"))
    assert {(await read_entry(coordinator, key)).index for key in ("pg/a", "pg/b")} == {first}
    assert await put(coordinator, "other/c") > first


@pytest.mark.parametrize("verb", [Verb.SET, Verb.CAS, Verb.LOCK])
async def test_rewriting_the_same_value_yields_a_new_index(coordinator: Coordinator, verb: Verb) -> None:
    """Otherwise a delayed write that is based on the old index could still succeed, such as a vote after its withdrawal."""
    session = await coordinator.open_session("one") if verb is Verb.LOCK else None
    index = await commit(coordinator, Operation(Verb.CAS, KEY, index=0, value=b"same"))
    if verb is Verb.LOCK:
        index = await commit(coordinator, Operation(verb, KEY, session=session, value=b"same"))
    new_index = await commit(coordinator, Operation(verb, KEY, index=index, session=session, value=b"same"))
    assert new_index > index
    assert (await read_entry(coordinator, KEY)).index == new_index
    await assert_refused(coordinator, Operation(Verb.CAS, KEY, index=index, value=b"late"))


async def test_transaction_is_atomic(coordinator: Coordinator) -> None:
    refused = await assert_refused(
        coordinator,
        Operation(Verb.SET, "pg/a", value=b"1"),
        Operation(Verb.SET, "pg/b", value=b"1"),
        Operation(Verb.CHECK_INDEX, "pg/absent", index=1),
        Operation(Verb.SET, "pg/c", value=b"1"),
    )
    assert refused.operation == 2


async def test_operation_sees_the_effects_of_earlier_operations_in_its_transaction(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("one")
    await commit(
        coordinator,
        Operation(Verb.CHECK_NOT_EXISTS, KEY),
        Operation(Verb.LOCK, KEY, session=session, value=b"1"),
        Operation(Verb.CHECK_SESSION, KEY, session=session),
        Operation(Verb.UNLOCK, KEY, session=session, value=b"2"),
    )
    entry = await read_entry(coordinator, KEY)
    assert (entry.value, entry.session) == (b"2", None)


async def test_transaction_accepts_at_most_64_operations(coordinator: Coordinator) -> None:
    writes = tuple(Operation(Verb.SET, f"pg/{n}", value=b"v") for n in range(65))
    await commit(coordinator, *writes[:64])
    with pytest.raises(CoordinationRefused):
        await coordinator.transact(writes, TIMEOUT_S)
    with pytest.raises(CoordinationRefused):
        await coordinator.transact((), TIMEOUT_S)
    assert len((await coordinator.read("pg/", TIMEOUT_S)).entries) == 64


async def test_transaction_accepts_at_most_256_kib(coordinator: Coordinator) -> None:
    half = b"x" * (128 * 1024)
    await commit(coordinator, Operation(Verb.SET, KEY, value=half), *(Operation(Verb.SET, f"pg/{n}", value=half[:2080]) for n in range(63)))
    with pytest.raises(CoordinationRefused):
        await coordinator.transact((Operation(Verb.SET, KEY, value=half), Operation(Verb.SET, "pg/b", value=half + b"x")), TIMEOUT_S)
    assert len((await read_entry(coordinator, KEY)).value) == len(half)


async def test_single_value_of_256_kib_is_accepted(coordinator: Coordinator) -> None:
    await put(coordinator, KEY, bytes(256 * 1024))
    assert len((await read_entry(coordinator, KEY)).value) == 256 * 1024


# ---------------------------------------------------------------------------------------------------- the verbs


async def test_check_index_passes_only_for_the_current_index(coordinator: Coordinator) -> None:
    index = await put(coordinator, KEY)
    await commit(coordinator, Operation(Verb.CHECK_INDEX, KEY, index=index), Operation(Verb.SET, "pg/else", value=b"1"))
    await assert_refused(coordinator, Operation(Verb.CHECK_INDEX, KEY, index=index - 1))
    await assert_refused(coordinator, Operation(Verb.CHECK_INDEX, "pg/absent", index=index))


async def test_check_not_exists_passes_only_for_a_missing_key(coordinator: Coordinator) -> None:
    await commit(coordinator, Operation(Verb.CHECK_NOT_EXISTS, KEY), Operation(Verb.SET, KEY, value=b"1"))
    await assert_refused(coordinator, Operation(Verb.CHECK_NOT_EXISTS, KEY))


async def test_check_session_passes_only_for_the_lock_holder(coordinator: Coordinator) -> None:
    mine = await coordinator.open_session("mine")
    other = await coordinator.open_session("other")
    await assert_refused(coordinator, Operation(Verb.CHECK_SESSION, KEY, session=mine))
    await put(coordinator, KEY)
    await assert_refused(coordinator, Operation(Verb.CHECK_SESSION, KEY, session=mine))
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"1"))
    await commit(coordinator, Operation(Verb.CHECK_SESSION, KEY, session=mine), Operation(Verb.SET, "pg/else", value=b"1"))
    await assert_refused(coordinator, Operation(Verb.CHECK_SESSION, KEY, session=other))


async def test_cas_succeeds_only_with_the_current_index(coordinator: Coordinator) -> None:
    first = await put(coordinator, KEY, b"1")
    second = await commit(coordinator, Operation(Verb.CAS, KEY, index=first, value=b"2"))
    assert await read_entry(coordinator, KEY) == Entry(b"2", second)
    await assert_refused(coordinator, Operation(Verb.CAS, KEY, index=first, value=b"3"))
    await assert_refused(coordinator, Operation(Verb.CAS, "pg/absent", index=first, value=b"3"))


async def test_cas_with_index_0_only_creates_a_key(coordinator: Coordinator) -> None:
    await commit(coordinator, Operation(Verb.CAS, KEY, index=0, value=b"1"))
    await assert_refused(coordinator, Operation(Verb.CAS, KEY, index=0, value=b"2"))


async def test_cas_and_set_by_another_client_keep_the_lock(coordinator: Coordinator, connect_client: Connect) -> None:
    other = await connect_client()
    session = await coordinator.open_session("one")
    index = await commit(coordinator, Operation(Verb.LOCK, KEY, session=session, value=b"1"))
    await commit(other, Operation(Verb.CAS, KEY, index=index, value=b"2"))
    assert (await read_entry(coordinator, KEY)).session == session
    await put(other, KEY, b"3")
    assert (await read_entry(coordinator, KEY)).session == session


async def test_lock_can_be_repeated_by_its_holder_but_not_by_another_session(coordinator: Coordinator) -> None:
    mine = await coordinator.open_session("mine")
    other = await coordinator.open_session("other")
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"1"))
    index = await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"2"))
    assert await read_entry(coordinator, KEY) == Entry(b"2", index, mine)
    await assert_refused(coordinator, Operation(Verb.LOCK, KEY, session=other, value=b"3"))


async def test_lock_acquires_an_existing_unlocked_key(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("one")
    await put(coordinator, KEY)
    index = await commit(coordinator, Operation(Verb.LOCK, KEY, session=session, value=b"mine"))
    assert await read_entry(coordinator, KEY) == Entry(b"mine", index, session)


async def test_lock_with_a_closed_or_unknown_session_is_refused(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("one")
    await coordinator.close_session(session)
    await assert_refused(coordinator, Operation(Verb.LOCK, KEY, session=session, value=b"1"))
    unknown = "00000000-0000-0000-0000-000000000000"
    await assert_refused(coordinator, Operation(Verb.LOCK, KEY, session=unknown, value=b"1"))


async def test_only_the_lock_holder_can_unlock(coordinator: Coordinator) -> None:
    mine = await coordinator.open_session("mine")
    other = await coordinator.open_session("other")
    await assert_refused(coordinator, Operation(Verb.UNLOCK, KEY, session=mine, value=b"0"))
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"1"))
    await assert_refused(coordinator, Operation(Verb.UNLOCK, KEY, session=other, value=b"2"))
    index = await commit(coordinator, Operation(Verb.UNLOCK, KEY, session=mine, value=b"3"))
    assert await read_entry(coordinator, KEY) == Entry(b"3", index)
    await assert_refused(coordinator, Operation(Verb.UNLOCK, KEY, session=mine, value=b"4"))


async def test_unlock_without_a_value_needs_a_later_operation_that_writes_the_key(coordinator: Coordinator) -> None:
    mine = await coordinator.open_session("mine")
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"1"))
    unlock = Operation(Verb.UNLOCK, KEY, session=mine)
    for later_operations in ((), (Operation(Verb.SET, "pg/else", value=b"2"),), (Operation(Verb.DELETE_CAS, KEY, index=1),)):
        with pytest.raises(CoordinationRefused):
            await coordinator.transact((unlock, *later_operations), TIMEOUT_S)
    await commit(coordinator, unlock, Operation(Verb.SET, KEY, value=b"2"))
    entry = await read_entry(coordinator, KEY)
    assert (entry.value, entry.session) == (b"2", None)


async def test_delete_cas_succeeds_only_with_the_current_index(coordinator: Coordinator) -> None:
    index = await put(coordinator, KEY)
    await assert_refused(coordinator, Operation(Verb.DELETE_CAS, KEY, index=index - 1))
    await commit(coordinator, Operation(Verb.DELETE_CAS, KEY, index=index))
    assert (await coordinator.read(KEY, TIMEOUT_S)).entries == {}


async def test_recreated_key_has_a_higher_index(coordinator: Coordinator) -> None:
    index = await put(coordinator, KEY)
    await commit(coordinator, Operation(Verb.DELETE_CAS, KEY, index=index))
    assert await put(coordinator, KEY) > index


@pytest.mark.parametrize(
    "operation",
    [
        Operation(Verb.CHECK_INDEX, KEY),
        Operation(Verb.CHECK_SESSION, KEY),
        Operation(Verb.CAS, KEY, index=0),
        Operation(Verb.CAS, KEY, value=b"1"),
        Operation(Verb.LOCK, KEY, value=b"1"),
        Operation(Verb.UNLOCK, KEY),
        Operation(Verb.SET, KEY),
        Operation(Verb.DELETE_CAS, KEY),
        Operation(Verb.SET, "", value=b"1"),
    ],
    ids=str,
)
async def test_operation_with_a_missing_field_is_refused(coordinator: Coordinator, operation: Operation) -> None:
    with pytest.raises(CoordinationRefused):
        await coordinator.transact((operation,), TIMEOUT_S)


# ---------------------------------------------------------------------------------------------------- sessions


async def test_a_session_lives_until_it_is_closed(coordinator: Coordinator, connect_client: Connect) -> None:
    other = await connect_client()
    session = await coordinator.open_session("one")
    assert await other.session_is_alive(session)
    await coordinator.close_session(session)
    assert not await other.session_is_alive(session)
    await coordinator.close_session(session)


async def test_closing_a_session_releases_its_keys_and_keeps_their_values(coordinator: Coordinator) -> None:
    mine = await coordinator.open_session("mine")
    other = await coordinator.open_session("other")
    index = await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"1"))
    foreign = await commit(coordinator, Operation(Verb.LOCK, "pg/other", session=other, value=b"1"))
    await coordinator.close_session(mine)
    entry = await read_entry(coordinator, KEY)
    assert (entry.value, entry.session) == (b"1", None)
    assert entry.index > index
    assert await read_entry(coordinator, "pg/other") == Entry(b"1", foreign, other)


async def test_a_session_outlives_the_client_that_opened_it(coordinator: Coordinator, connect_client: Connect) -> None:
    opener = await connect_client()
    session = await opener.open_session("one")
    await opener.close()
    assert await coordinator.session_is_alive(session)


async def test_a_killed_process_loses_its_session_and_its_locks(
    coordinator: Coordinator, coordinator_factory: CoordinatorFactory, start_client: StartClient
) -> None:
    if not coordinator_factory.kill_session:
        does_not_apply("with this coordinator a session outlives its process")
    child = await start_client("hold", KEY)
    session = await read_line(child)
    held = await read_entry(coordinator, KEY)
    assert held.session == session
    assert await coordinator.session_is_alive(session)
    mine = await coordinator.open_session("mine")
    await assert_refused(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"mine"))
    child.kill()  # not reaped yet, because a zombie must not hold a session either

    async def has_ended() -> bool:
        return not await coordinator.session_is_alive(session)

    await eventually_async(has_ended, 5)
    released = await coordinator.wait(KEY, held.index, TIMEOUT_S)
    assert released.entries[KEY].session is None
    assert released.entries[KEY].index > held.index
    assert released.entries[KEY].value == b"child"
    await assert_refused(coordinator, Operation(Verb.LOCK, KEY, session=session, value=b"ghost"))
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"mine"))


async def test_lock_detects_that_the_holder_has_died(
    coordinator: Coordinator, coordinator_factory: CoordinatorFactory, start_client: StartClient
) -> None:
    if not coordinator_factory.kill_session:
        does_not_apply("with this coordinator a session outlives its process")
    child = await start_client("hold", KEY)
    await read_line(child)
    mine = await coordinator.open_session("mine")
    child.kill()
    await child.wait()
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=mine, value=b"mine"))


# ---------------------------------------------------------------------------------------------------- wait


async def test_wait_returns_immediately_when_the_index_differs(coordinator: Coordinator) -> None:
    await put(coordinator, KEY)
    async with asyncio.timeout(60):
        snapshot = await coordinator.wait("pg/", 0, 60)
    assert KEY in snapshot.entries


async def test_wait_returns_the_current_entries_on_timeout(coordinator: Coordinator) -> None:
    await put(coordinator, KEY, b"1")
    before = await coordinator.read("pg/", TIMEOUT_S)
    started = time.monotonic()  # the loop's clock omits stalls, which count towards this timeout
    assert await coordinator.wait("pg/", before.index, 0.3) == before
    assert time.monotonic() - started >= 0.25


@pytest.mark.parametrize("deletes", [False, True])
async def test_wait_wakes_for_a_change_of_another_client(connect_client: Connect, deletes: bool) -> None:
    waiter = await connect_client()
    writer = await connect_client()
    index = await put(writer, KEY, b"1")
    await put(writer, "pg/stays", b"1")
    before = await waiter.read("pg/", TIMEOUT_S)
    waiting = await begin_wait(waiter, "pg/", before.index)
    change = Operation(Verb.DELETE_CAS, KEY, index=index) if deletes else Operation(Verb.SET, KEY, value=b"2")
    await commit(writer, change)
    async with asyncio.timeout(60):
        after = await waiting
    assert after.index != before.index
    assert (KEY in after.entries) is not deletes


async def test_wait_wakes_for_a_change_of_its_own_client(coordinator: Coordinator) -> None:
    await put(coordinator, "pg/stays")  # in Consul, any change may end a wait on an empty prefix
    before = await coordinator.read("pg/", TIMEOUT_S)
    waiting = await begin_wait(coordinator, "pg/", before.index)
    await put(coordinator, KEY)
    async with asyncio.timeout(60):
        assert KEY in (await waiting).entries


async def test_wait_ignores_changes_under_other_prefixes(connect_client: Connect) -> None:
    waiter = await connect_client()
    writer = await connect_client()
    await put(writer, KEY)
    before = await waiter.read("pg/", TIMEOUT_S)
    waiting = await begin_wait(waiter, "pg/", before.index)
    await put(writer, "redis/key")
    done, _ = await asyncio.wait({waiting}, timeout=0.3)
    assert not done, "the wait returned for a change under another prefix"
    assert await waiter.read("pg/", TIMEOUT_S) == before
    await put(writer, KEY, b"2")
    assert (await waiting).entries[KEY].value == b"2"


async def test_wait_sees_a_change_that_was_made_between_reading_and_waiting(connect_client: Connect) -> None:
    waiter = await connect_client()
    writer = await connect_client()
    before = await waiter.read("pg/", TIMEOUT_S)
    await put(writer, KEY)
    async with asyncio.timeout(60):
        assert KEY in (await waiter.wait("pg/", before.index, 60)).entries


async def test_several_waits_wake_together(connect_client: Connect) -> None:
    waiter = await connect_client()
    writer = await connect_client()
    index = await put(writer, KEY)
    waits = [await begin_wait(waiter, "pg/", index) for _ in range(3)]
    await put(writer, KEY, b"2")
    async with asyncio.timeout(60):
        assert {(await wait).entries[KEY].value for wait in waits} == {b"2"}


async def test_wait_wakes_for_another_process(coordinator: Coordinator, start_client: StartClient) -> None:
    child = await start_client("set", KEY)
    assert await read_line(child) == "ready"
    await put(coordinator, "pg/stays")
    before = await coordinator.read("pg/", TIMEOUT_S)
    waiting = await begin_wait(coordinator, "pg/", before.index)
    assert child.stdin is not None
    child.stdin.write(b"hello\n")
    async with asyncio.timeout(60):
        assert (await waiting).entries[KEY].value == b"hello"


# ---------------------------------------------------------------------------------------------------- kill -9


@pytest.mark.extended
@pytest.mark.slow
async def test_repeatedly_killed_writer_leaves_the_store_consistent_and_writable(
    coordinator: Coordinator, coordinator_factory: CoordinatorFactory, start_client: StartClient
) -> None:
    for kill in range(coordinator_factory.rounds):
        committed = 0
        child = await start_client("write", f"pg/{kill}/")
        for _ in range(1 + kill % 5):
            committed = int(await read_line(child))
        child.kill()
        assert child.stdout is not None
        output = (await child.stdout.read()).decode().split()
        await child.wait()
        committed = max([committed, *(int(number) for number in output)])
        entries = (await coordinator.read(f"pg/{kill}/", TIMEOUT_S)).entries
        values = {int(entry.value) for entry in entries.values()}
        assert len(values) == 1, "half a transaction was seen"
        assert values.pop() in {committed, committed + 1}
        await put(coordinator, f"pg/{kill}/two", b"live")

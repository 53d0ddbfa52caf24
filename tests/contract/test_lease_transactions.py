"""The transactions of lease.py on every coordinator: each success, and each schedule that must make it fail."""

import asyncio
from dataclasses import replace

from agent.coordination.coordinator import Coordinator
from agent.decision.lease import (
    CountedVote,
    LeaseState,
    bootstrap_key,
    bootstrap_transaction,
    decode_record,
    encode_record,
    lease_key,
    release_transaction,
    relock_transaction,
    renewal_transaction,
    takeover_transaction,
    vote_key,
)
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from tests.contract.client import GROUP, make_record
from tests.contract.conftest import CoordinatorFactory, StartClient
from tests.contract.coordinator_calls import assert_refused, commit, put, read_entry, read_line

LEASE = lease_key(GROUP)


async def cast_votes(coordinator: Coordinator, *voters: str) -> tuple[CountedVote, ...]:
    return tuple([CountedVote(voter, await put(coordinator, vote_key(GROUP, voter), b"down")) for voter in voters])


async def bootstrap(coordinator: Coordinator, session: str) -> Entry:
    """Bootstrap the group with node a as the holder of epoch 1, and return the lease entry."""
    await commit(coordinator, *bootstrap_transaction(make_record("a", 1), session, ()))
    return await read_entry(coordinator, LEASE)


async def run(coordinator: Coordinator, transaction: Transaction) -> None:
    await commit(coordinator, *transaction)


async def test_bootstrap_requires_the_current_confirmations_of_all_members(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    confirmations = tuple([CountedVote(n, await put(coordinator, bootstrap_key(GROUP, n), b"word")) for n in ("a", "b")])
    await put(coordinator, bootstrap_key(GROUP, "b"), b"taken back")
    refused = await assert_refused(coordinator, *bootstrap_transaction(make_record("a", 1), session, confirmations))
    assert refused.operation == 2
    reconfirmed = CountedVote("b", (await read_entry(coordinator, bootstrap_key(GROUP, "b"))).index)
    await run(coordinator, bootstrap_transaction(make_record("a", 1), session, (confirmations[0], reconfirmed)))
    entry = await read_entry(coordinator, LEASE)
    assert (decode_record(entry.value).holder, entry.session) == ("a", session)


async def test_bootstrap_is_refused_if_a_lease_exists(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    await bootstrap(coordinator, session)
    await assert_refused(coordinator, *bootstrap_transaction(make_record("b", 1), other, ()))
    await assert_refused(coordinator, *bootstrap_transaction(make_record("a", 1), session, ()))


async def test_bootstrap_with_a_dead_session_is_refused(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    await coordinator.close_session(session)
    await assert_refused(coordinator, *bootstrap_transaction(make_record("a", 1), session, ()))


async def test_renewal_succeeds_only_with_the_current_index(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    entry = await bootstrap(coordinator, session)
    await run(coordinator, renewal_transaction(make_record("a", 1, 2), session, entry.index))
    renewed = await read_entry(coordinator, LEASE)
    assert (decode_record(renewed.value).sequence, renewed.session) == (2, session)
    await assert_refused(coordinator, *renewal_transaction(make_record("a", 1, 3), session, entry.index))


async def test_renewal_by_another_session_or_a_dead_one_is_refused(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    await assert_refused(coordinator, *renewal_transaction(make_record("b", 1, 2), other, entry.index))
    await coordinator.close_session(session)
    released = await read_entry(coordinator, LEASE)
    await assert_refused(coordinator, *renewal_transaction(make_record("a", 1, 2), session, released.index))


async def test_lease_can_be_relocked_under_a_new_session_after_the_old_one_closes(coordinator: Coordinator) -> None:
    old = await coordinator.open_session("a")
    new = await coordinator.open_session("a")
    before = await bootstrap(coordinator, old)
    await coordinator.close_session(old)
    await assert_refused(coordinator, *relock_transaction(make_record("a", 1, 2), new, before))
    released = await read_entry(coordinator, LEASE)
    await run(coordinator, relock_transaction(make_record("a", 1, 2), new, released))
    entry = await read_entry(coordinator, LEASE)
    assert (decode_record(entry.value).sequence, entry.session) == (2, new)
    await assert_refused(coordinator, *relock_transaction(make_record("a", 1, 3), new, released))


async def test_lease_can_be_relocked_while_the_old_session_is_still_alive(coordinator: Coordinator) -> None:
    old = await coordinator.open_session("a")
    new = await coordinator.open_session("a")
    before = await bootstrap(coordinator, old)
    await run(coordinator, relock_transaction(make_record("a", 1, 2), new, before))
    assert (await read_entry(coordinator, LEASE)).session == new


async def test_release_unlocks_the_lease_key_and_keeps_its_record(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    vacated = make_record("a", 1, 2, LeaseState.VACATED)
    await assert_refused(coordinator, *release_transaction(vacated, session, entry.index - 1))
    await assert_refused(coordinator, *release_transaction(vacated, other, entry.index))
    await run(coordinator, release_transaction(vacated, session, entry.index))
    released_entry = await read_entry(coordinator, LEASE)
    assert released_entry.session is None
    assert decode_record(released_entry.value).is_cleanly_released
    await assert_refused(coordinator, *release_transaction(vacated, session, released_entry.index))
    await assert_refused(coordinator, *renewal_transaction(make_record("a", 1, 3), session, released_entry.index))


async def test_takeover_of_a_released_lease_needs_no_votes(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    await run(coordinator, release_transaction(make_record("a", 1, 2, LeaseState.VACATED), session, entry.index))
    await run(coordinator, takeover_transaction(make_record("b", 2), other, await read_entry(coordinator, LEASE), ()))
    assert (await read_entry(coordinator, LEASE)).session == other


async def test_takeover_with_votes_succeeds_while_the_holders_session_is_alive(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    await run(coordinator, takeover_transaction(make_record("b", 2), other, entry, await cast_votes(coordinator, "b", "c")))
    acquired = await read_entry(coordinator, LEASE)
    assert (decode_record(acquired.value).epoch, acquired.session) == (2, other)
    await assert_refused(coordinator, *renewal_transaction(make_record("a", 1, 2), session, entry.index))


async def test_takeover_fails_after_a_late_renewal(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    votes = await cast_votes(coordinator, "b", "c")
    await run(coordinator, renewal_transaction(make_record("a", 1, 2), session, entry.index))
    refused = await assert_refused(coordinator, *takeover_transaction(make_record("b", 2), other, entry, votes))
    assert refused.operation == len(votes)


async def test_takeover_fails_after_a_vote_was_withdrawn(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    votes = await cast_votes(coordinator, "b", "c")
    await commit(coordinator, Operation(Verb.CAS, vote_key(GROUP, "c"), index=votes[1].index, value=b"up"))
    assert (await assert_refused(coordinator, *takeover_transaction(make_record("b", 2), other, entry, votes))).operation == 1


async def test_takeover_fails_for_a_vote_that_was_never_cast(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    await assert_refused(coordinator, *takeover_transaction(make_record("b", 2), other, entry, (CountedVote("c", 7),)))


async def test_second_takeover_of_the_same_lease_is_refused(coordinator: Coordinator) -> None:
    session, second, third = [await coordinator.open_session(name) for name in "abc"]
    entry = await bootstrap(coordinator, session)
    votes = await cast_votes(coordinator, "b", "c")
    await run(coordinator, takeover_transaction(make_record("b", 2), second, entry, votes))
    await assert_refused(coordinator, *takeover_transaction(make_record("c", 2), third, entry, votes))


async def test_takeover_succeeds_with_a_fresh_read_after_the_holders_session_ends(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    before = await bootstrap(coordinator, session)
    votes = await cast_votes(coordinator, "b", "c")
    await coordinator.close_session(session)
    await assert_refused(coordinator, *takeover_transaction(make_record("b", 2), other, before, votes))
    await run(coordinator, takeover_transaction(make_record("b", 2), other, await read_entry(coordinator, LEASE), votes))
    assert (await read_entry(coordinator, LEASE)).session == other


async def test_takeover_by_a_dead_session_fails(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    other = await coordinator.open_session("b")
    entry = await bootstrap(coordinator, session)
    await coordinator.close_session(other)
    await assert_refused(coordinator, *takeover_transaction(make_record("b", 2), other, entry, ()))


async def test_holder_can_acquire_the_next_epoch_without_votes(coordinator: Coordinator) -> None:
    session = await coordinator.open_session("a")
    entry = await bootstrap(coordinator, session)
    await run(coordinator, takeover_transaction(make_record("a", 2), session, entry, ()))
    acquired = await read_entry(coordinator, LEASE)
    assert (decode_record(acquired.value).epoch, acquired.session) == (2, session)


async def test_each_epoch_has_exactly_one_winner_when_two_processes_race(
    coordinator: Coordinator, coordinator_factory: CoordinatorFactory, start_client: StartClient
) -> None:
    epochs = 10 * coordinator_factory.rounds
    session = await coordinator.open_session("a")
    await put(coordinator, vote_key(GROUP, "c"), b"down")
    racers = [await start_client("race", str(epochs)) for _ in range(2)]
    assert [await read_line(racer) for racer in racers] == ["ready", "ready"]
    start = replace(make_record("a", 0), nonce="start")
    await commit(coordinator, Operation(Verb.LOCK, LEASE, session=session, value=encode_record(start)))
    async with asyncio.timeout(90):
        outputs = [(await racer.communicate())[0].decode().split("\n") for racer in racers]
    won = [[int(line.split()[1]) for line in lines if line.startswith("won")] for lines in outputs]
    assert sorted(won[0] + won[1]) == list(range(1, epochs + 1))
    assert sum(int(line.split()[1]) for lines in outputs for line in lines if line.startswith("refused")) > 0, (
        "the processes never conflicted"
    )
    assert decode_record((await read_entry(coordinator, LEASE)).value).epoch == epochs

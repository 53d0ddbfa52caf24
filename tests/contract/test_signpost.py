"""The contract of DNS endpoints: they update the name, report its state, repair partial updates and yield to a newer epoch."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from importlib import import_module
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, Superseded
from actions.loading import Package, known_kinds
from tests.contract.name_keepers import ADDRESSES, ALIASES, Keeper, Keepers
from tests.guards import GUARD, no_step
from tests.plugins.left_out import does_not_apply
from tests.polling import PATIENCE_S, eventually_async

KEEPERS: Keepers = {
    name: keeper
    for provider in known_kinds(Package.DNS)
    for name, keeper in import_module(f"tests.unit.actions.dns.test_{provider}").HARNESSES.items()
}
FAST = "cloudflare"
FIRST, SECOND, THIRD = (Leader("pg-main", 9_999_999_996 + n, f"pg{n}", f"192.0.2.{n + 10}", 5432) for n in (1, 2, 3))
"""A recovery sets the epoch to a Unix time, so it may have ten digits."""


@pytest.fixture(params=[pytest.param(name, marks=() if name == FAST else pytest.mark.slow) for name in KEEPERS])
async def keeper(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Keeper]:
    async with KEEPERS[request.param](tmp_path) as one:
        yield one


@pytest.fixture
async def endpoint(keeper: Keeper) -> AsyncIterator[LeaderEndpoint]:
    one = keeper.endpoint()
    yield one
    await one.close()


def test_every_provider_is_in_this_suite() -> None:
    assert {name.partition(" ")[0] for name in KEEPERS} == set(known_kinds(Package.DNS))


async def arrives(endpoint: LeaderEndpoint, leader: Leader) -> EndpointState:
    """Wait until every name server points to the leader. A secondary learns of a change slightly later."""

    async def here() -> EndpointState | None:
        direction = await endpoint.read_state(leader)
        return direction if direction.is_current else None

    direction = await eventually_async(here, what=f"{endpoint.name} points to {leader.node}")
    assert direction is not None
    return direction


async def test_it_turns_and_says_so(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    before = await endpoint.read_state(FIRST)
    assert (before.is_current, before.epoch) == (False, None)
    assert "missing" in before.sentence or "points to nothing" in before.sentence
    await endpoint.update(FIRST, GUARD)
    assert (await arrives(endpoint, FIRST)).epoch == FIRST.epoch
    assert await asyncio.to_thread(keeper.told) == set(ADDRESSES["pg1"])
    other = await endpoint.read_state(SECOND)
    assert (other.is_current, other.epoch) == (False, FIRST.epoch)


async def test_to_repeat_it_writes_nothing(endpoint: LeaderEndpoint) -> None:
    asked: list[None] = []
    guard = Guard(lambda: asked.append(None), no_step)
    await endpoint.update(FIRST, guard)
    assert asked
    asked.clear()
    await endpoint.update(FIRST, guard)
    assert asked == []


async def test_the_next_leader_leaves_nothing_of_the_last(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    """The IPv6 address of pg1 must be removed, because pg2 has none."""
    await endpoint.update(FIRST, GUARD)
    await endpoint.update(SECOND, GUARD)
    await arrives(endpoint, SECOND)
    assert await asyncio.to_thread(keeper.told) == set(ADDRESSES["pg2"])


async def test_addresses_and_aliases_replace_each_other_in_one_write(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    """pg1 and pg3 have their own entries, which win over those of their sites."""
    if not keeper.has_aliases:
        does_not_apply("this provider has no CNAME records")
    path = [("e1", "east"), ("pg1", "east"), ("w1", "west"), ("e2", "east"), ("w1", "west"), ("pg3", "west")]
    writes: list[None] = []
    for epoch, (node, site) in enumerate(path, 1):
        leader = Leader("pg-main", epoch, node, "192.0.2.99", 5432, site)
        await endpoint.update(leader, Guard(lambda: writes.append(None), no_step))
        assert ((await arrives(endpoint, leader)).epoch, len(writes)) == (epoch, epoch)
        assert {each.removesuffix(".") for each in await asyncio.to_thread(keeper.told)} == set(ADDRESSES.get(node, ALIASES[site]))
        with pytest.raises(Superseded):
            await endpoint.update(Leader("pg-main", epoch - 1, "e3", "192.0.2.98", 5432, "east"), GUARD)


async def test_what_is_half_done_is_seen_and_mended(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    await endpoint.update(FIRST, GUARD)
    await arrives(endpoint, FIRST)
    await asyncio.to_thread(keeper.by_hand, "192.0.2.99")
    half = await endpoint.read_state(FIRST)
    assert not half.is_current
    assert "192.0.2.99" in half.sentence
    await endpoint.update(FIRST, GUARD)
    await arrives(endpoint, FIRST)
    assert await asyncio.to_thread(keeper.told) == set(ADDRESSES["pg1"])


async def test_an_old_leader_gives_way(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    await endpoint.update(SECOND, GUARD)
    with pytest.raises(Superseded, match=f"epoch {SECOND.epoch}"):
        await endpoint.update(FIRST, GUARD)
    assert (await arrives(endpoint, SECOND)).epoch == SECOND.epoch
    assert await asyncio.to_thread(keeper.told) == set(ADDRESSES["pg2"])


async def test_of_two_at_the_same_moment_the_newer_wins(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    """The newer leader writes between the older leader's read and its write."""
    if not keeper.compares:
        does_not_apply("this provider has no compare-and-set; the newer leader's next poll repairs the name")
    await endpoint.update(FIRST, GUARD)
    meanwhile = Guard(lambda: keeper.by_hand("192.0.2.13", f"{THIRD.epoch} pg3"), no_step)
    with pytest.raises(Superseded, match=f"epoch {THIRD.epoch}"):
        await endpoint.update(SECOND, meanwhile)
    await endpoint.update(THIRD, GUARD)
    await arrives(endpoint, THIRD)


async def test_without_permission_nothing_is_changed(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    def refuse() -> None:
        raise ActionTooLate("the lease ran out")

    await endpoint.update(FIRST, GUARD)
    await arrives(endpoint, FIRST)
    with pytest.raises(ActionTooLate):
        await endpoint.update(SECOND, Guard(refuse, no_step))
    assert await asyncio.to_thread(keeper.told) == set(ADDRESSES["pg1"])


async def test_with_a_wrong_secret_nothing_is_changed_and_it_is_not_told(keeper: Keeper, endpoint: LeaderEndpoint) -> None:
    await endpoint.update(FIRST, GUARD)
    await arrives(endpoint, FIRST)
    secret = "d3JvbmctYnV0LXdlbGwtZm9ybWVk"
    stranger = keeper.endpoint(secret=secret)
    with pytest.raises(ActionError) as refused:
        await stranger.update(SECOND, GUARD)
    await stranger.close()
    assert secret not in str(refused.value)
    assert await asyncio.to_thread(keeper.told) == set(ADDRESSES["pg1"])


async def test_a_provider_that_is_down_is_one_sentence(keeper: Keeper) -> None:
    keeper.stop()
    endpoint = keeper.endpoint()
    began_s = time.monotonic()
    with pytest.raises(ActionError) as looked:
        await endpoint.read_state(FIRST)
    with pytest.raises(ActionError):
        await endpoint.update(FIRST, GUARD)
    await endpoint.close()
    assert time.monotonic() - began_s < PATIENCE_S
    assert "\n" not in str(looked.value)

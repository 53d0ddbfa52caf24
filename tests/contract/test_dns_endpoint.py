"""The contract of DNS endpoints: they update the name, report its state, repair partial updates and yield to a newer epoch."""

import asyncio
import time
from collections.abc import AsyncIterator
from importlib import import_module
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.dns.zone import DnsName
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, Superseded
from actions.loading import Package, known_kinds
from tests.contract.dns_harness import ADDRESSES, ALIASES, DnsHarness, DnsHarnesses
from tests.guards import GUARD, ignore_step
from tests.plugins.left_out import does_not_apply
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.substitute_dns import name_server

HARNESSES: DnsHarnesses = {
    name: harness
    for provider in known_kinds(Package.DNS)
    for name, harness in import_module(f"tests.unit.actions.dns.test_{provider}").HARNESSES.items()
}
MARKS = {"cloudflare": [], "rfc2136": [pytest.mark.slow, pytest.mark.smoke]}
FIRST, SECOND, THIRD = (Leader("pg-main", 9_999_999_996 + n, f"pg{n}", f"192.0.2.{n + 10}", 5432) for n in (1, 2, 3))
"""A recovery sets the epoch to a Unix time, so it may have ten digits."""


@pytest.fixture(params=[pytest.param(name, marks=MARKS.get(name, [pytest.mark.slow, pytest.mark.extended])) for name in HARNESSES])
async def harness(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[DnsHarness]:
    async with HARNESSES[request.param](tmp_path) as running:
        yield running


@pytest.fixture
async def endpoint(harness: DnsHarness) -> AsyncIterator[LeaderEndpoint]:
    created = harness.endpoint()
    yield created
    await created.close()


def test_every_provider_is_in_this_suite() -> None:
    assert {name.partition(" ")[0] for name in HARNESSES} == set(known_kinds(Package.DNS))


async def wait_until_current(endpoint: LeaderEndpoint, leader: Leader) -> EndpointState:
    """Wait until every name server points to the leader. A secondary learns of a change slightly later."""

    async def current_state() -> EndpointState | None:
        state = await endpoint.read_state(leader)
        return state if state.is_current else None

    state = await eventually_async(current_state, what=f"{endpoint.name} points to {leader.node}")
    assert state is not None
    return state


async def test_update_points_the_name_to_the_leader_and_read_state_reports_it(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    before = await endpoint.read_state(FIRST)
    assert (before.is_current, before.epoch) == (False, None)
    assert "missing" in before.sentence or "points to nothing" in before.sentence
    await endpoint.update(FIRST, GUARD)
    state = await wait_until_current(endpoint, FIRST)
    assert (state.epoch, not state.warning, state.problem) == (FIRST.epoch, harness.has_name_server, "")
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg1"])
    other = await endpoint.read_state(SECOND)
    assert (other.is_current, other.epoch) == (False, FIRST.epoch)


async def test_existing_cname_is_replaced_in_one_update(harness: DnsHarness) -> None:
    if not harness.has_aliases:
        does_not_apply("this provider has no CNAME records")
    await asyncio.to_thread(harness.create_cname, "old.example.invalid")
    endpoint = harness.endpoint(addresses=ADDRESSES)
    await endpoint.update(FIRST, GUARD)
    await wait_until_current(endpoint, FIRST)
    await endpoint.close()
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg1"])


async def test_name_is_pending_while_a_name_server_lags_and_unverified_while_one_is_dead(harness: DnsHarness) -> None:
    with name_server(lambda _, kind: ["192.0.2.99"] if kind == "A" else []) as lagging:
        endpoint = harness.endpoint(**{harness.name_servers_key: ("127.0.0.2:1", lagging)})
        assert not (await endpoint.read_state(SECOND)).is_pending, "nothing has been written"
        await endpoint.update(SECOND, GUARD)
        state = await endpoint.read_state(SECOND)
        assert (state.is_current, state.is_pending, state.epoch) == (False, True, SECOND.epoch)
        assert "192.0.2.99" in state.sentence
    state = await endpoint.read_state(SECOND)
    await endpoint.close()
    assert (state.is_current, state.problem) == (True, "")
    assert "127.0.0.2" in state.warning


async def test_preview_lists_the_first_update_but_no_change_of_leader(endpoint: DnsName) -> None:
    assert any("192.0.2.11" in change for change in await endpoint.preview((FIRST, SECOND)))
    assert (await endpoint.read_state(FIRST)).epoch is None
    await endpoint.update(SECOND, GUARD)
    assert await endpoint.preview((FIRST, SECOND)) == []


async def test_repeated_update_writes_nothing(endpoint: LeaderEndpoint) -> None:
    permits: list[None] = []
    guard = Guard(lambda: permits.append(None), ignore_step)
    await endpoint.update(FIRST, guard)
    assert permits
    permits.clear()
    await endpoint.update(FIRST, guard)
    assert permits == []


async def test_update_removes_all_records_of_the_previous_leader(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    """The IPv6 address of pg1 must be removed, because pg2 has none."""
    await endpoint.update(FIRST, GUARD)
    await endpoint.update(SECOND, GUARD)
    await wait_until_current(endpoint, SECOND)
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg2"])


async def test_addresses_and_aliases_replace_each_other_in_one_write(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    """pg1 and pg3 have their own entries, which win over those of their sites."""
    if not harness.has_aliases:
        does_not_apply("this provider has no CNAME records")
    leaders = [("e1", "east"), ("pg1", "east"), ("w1", "west"), ("e2", "east"), ("w1", "west"), ("pg3", "west")]
    writes: list[None] = []
    for epoch, (node, site) in enumerate(leaders, 1):
        leader = Leader("pg-main", epoch, node, "192.0.2.99", 5432, site)
        await endpoint.update(leader, Guard(lambda: writes.append(None), ignore_step))
        assert ((await wait_until_current(endpoint, leader)).epoch, len(writes)) == (epoch, epoch)
        assert {record.removesuffix(".") for record in await asyncio.to_thread(harness.resolve)} == set(ADDRESSES.get(node, ALIASES[site]))
        with pytest.raises(Superseded):
            await endpoint.update(Leader("pg-main", epoch - 1, "e3", "192.0.2.98", 5432, "east"), GUARD)


async def test_partial_update_is_detected_and_repaired(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    await endpoint.update(FIRST, GUARD)
    await wait_until_current(endpoint, FIRST)
    await asyncio.to_thread(harness.set_manually, "192.0.2.99")
    partial_state = await endpoint.read_state(FIRST)
    assert not partial_state.is_current
    assert "192.0.2.99" in partial_state.sentence
    await endpoint.update(FIRST, GUARD)
    await wait_until_current(endpoint, FIRST)
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg1"])


async def test_update_with_an_older_epoch_is_superseded(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    await endpoint.update(SECOND, GUARD)
    with pytest.raises(Superseded, match=f"epoch {SECOND.epoch}"):
        await endpoint.update(FIRST, GUARD)
    assert (await wait_until_current(endpoint, SECOND)).epoch == SECOND.epoch
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg2"])


async def test_newer_epoch_wins_when_two_leaders_update_concurrently(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    """The newer leader writes between the older leader's read and its write."""
    if not harness.has_cas:
        does_not_apply("this provider has no compare-and-set; the newer leader's next poll repairs the name")
    await endpoint.update(FIRST, GUARD)
    racing_guard = Guard(lambda: harness.set_manually("192.0.2.13", f"{THIRD.epoch} pg3"), ignore_step)
    with pytest.raises(Superseded, match=f"epoch {THIRD.epoch}"):
        await endpoint.update(SECOND, racing_guard)
    await endpoint.update(THIRD, GUARD)
    await wait_until_current(endpoint, THIRD)


async def test_nothing_changes_when_the_guard_refuses(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    def refuse() -> None:
        raise ActionTooLate("the lease ran out")

    await endpoint.update(FIRST, GUARD)
    await wait_until_current(endpoint, FIRST)
    with pytest.raises(ActionTooLate):
        await endpoint.update(SECOND, Guard(refuse, ignore_step))
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg1"])


async def test_wrong_secret_changes_nothing_and_is_not_in_the_error(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    await endpoint.update(FIRST, GUARD)
    await wait_until_current(endpoint, FIRST)
    secret = "d3JvbmctYnV0LXdlbGwtZm9ybWVk"
    unauthorized = harness.endpoint(secret=secret)
    with pytest.raises(ActionError) as caught:
        await unauthorized.update(SECOND, GUARD)
    await unauthorized.close()
    assert secret not in str(caught.value)
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg1"])


async def test_access_is_verified_without_a_change(harness: DnsHarness, endpoint: LeaderEndpoint) -> None:
    await endpoint.verify_access(SECOND)
    assert (await endpoint.read_state(SECOND)).epoch is None
    await endpoint.update(FIRST, GUARD)
    await wait_until_current(endpoint, FIRST)
    for candidate in (FIRST, SECOND, Leader("pg-main", 0, "e1", "192.0.2.99", 5432, "east")):
        await endpoint.verify_access(candidate)
    assert (await endpoint.read_state(FIRST)).is_current
    assert await asyncio.to_thread(harness.resolve) == set(ADDRESSES["pg1"])


async def test_access_is_not_verified_with_a_wrong_secret(harness: DnsHarness) -> None:
    unauthorized = harness.endpoint(secret="d3JvbmctYnV0LXdlbGwtZm9ybWVk")
    with pytest.raises(ActionError):
        await unauthorized.verify_access(SECOND)
    await unauthorized.close()


async def test_unreachable_provider_causes_a_one_line_error(harness: DnsHarness) -> None:
    harness.stop()
    endpoint = harness.endpoint()
    started_s = time.monotonic()
    with pytest.raises(ActionError) as caught:
        await endpoint.read_state(FIRST)
    with pytest.raises(ActionError):
        await endpoint.update(FIRST, GUARD)
    await endpoint.close()
    assert time.monotonic() - started_s < WAIT_LIMIT_S
    assert "\n" not in str(caught.value)

"""The contract of proxy endpoints: clients reach the leader, a newer epoch wins, partial updates are repaired, and nothing hangs.

Each result is verified by a client that connects through the real proxy. A proxy type joins the contract by defining a `ProxyHarness` in
its unit test.
"""

import asyncio
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from importlib import import_module
from inspect import isabstract

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, Superseded
from actions.loading import Package, known_kinds
from tests.contract.proxy_harness import ProxyHarness
from tests.guards import GUARD, ignore_step
from tests.plugins.left_out import does_not_apply
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async

pytestmark = pytest.mark.slow

DEADLINE_S = 3.0
"""The limit for one poll or update with a timeout of 0.7 s. The rest is a margin for a busy machine."""


def find_harnesses() -> list[type[ProxyHarness]]:
    """Return the harness classes that the unit tests of the proxies define."""
    names = {module.replace("proxies.", "proxies.test_") for module in known_kinds(Package.PROXIES).values()}
    modules = [import_module(f"tests.unit.{name}") for name in sorted(names)]
    classes = {
        value: None for module in modules for value in vars(module).values() if isinstance(value, type) and issubclass(value, ProxyHarness)
    }
    return [harness for harness in classes if not isabstract(harness)]


HARNESSES = find_harnesses()


class LimitedPermits:
    """A guard that refuses after `limit` permits."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.granted = 0
        self.guard = Guard(self.permit, ignore_step)

    def permit(self) -> None:
        if self.granted == self.limit:
            raise ActionTooLate("the permission has ended")
        self.granted += 1


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(kind, marks=pytest.mark.extended if kind.__name__.startswith(("Kubernetes", "Nginx", "PgBouncer", "Traefik")) else ())
        for kind in HARNESSES
    ],
    ids=lambda kind: kind.__name__.removesuffix("Harness"),
)
def shared_harness(request: pytest.FixtureRequest) -> Iterator[ProxyHarness]:
    """One harness for all tests of a proxy type, because starting its servers takes longer than the tests."""
    with ExitStack() as stack:
        harness = request.param(stack)
        for node in ("pg1", "pg2"):  # a proxy that started without a backend may need a moment after the first update
            asyncio.run(point_to(harness, node))
        yield harness


@pytest.fixture
async def harness(shared_harness: ProxyHarness) -> ProxyHarness:
    """The shared harness, with clients routed to pg1."""
    await point_to(shared_harness, "pg1")
    return shared_harness


def test_every_proxy_type_is_in_this_suite() -> None:
    assert {harness.endpoint_type.kind for harness in HARNESSES} == set(known_kinds(Package.PROXIES))


async def point_to(harness: ProxyHarness, node: str) -> Leader:
    leader = harness.leader(node)
    await harness.endpoint().update(leader, GUARD)
    await wait_for_clients(harness, node)
    return leader


async def wait_for_clients(harness: ProxyHarness, node: str) -> None:
    await asyncio.to_thread(eventually, lambda: harness.reached_node() == node, what=f"clients reach {node}")


async def is_current(endpoint: LeaderEndpoint, leader: Leader) -> bool:
    """Return whether the route is current, once the proxy has loaded what was written."""

    async def settled_state() -> EndpointState | None:
        state = await endpoint.read_state(leader)
        return None if state.is_pending else state

    state = await eventually_async(settled_state, what="the route is no longer pending")
    assert state.sentence
    return state.is_current


async def test_clients_reach_only_the_leader_after_an_update(harness: ProxyHarness) -> None:
    endpoint = harness.endpoint()
    leader = harness.leader("pg2")
    assert not await is_current(endpoint, leader)
    await endpoint.update(leader, GUARD)
    assert await is_current(endpoint, leader)
    assert await is_current(harness.endpoint(), leader)
    await wait_for_clients(harness, "pg2")
    if harness.has_cas:
        assert (await endpoint.read_state(leader)).epoch == leader.epoch
    assert not await is_current(endpoint, harness.leader("pg1"))
    await endpoint.close()


async def test_repeated_update_changes_nothing(harness: ProxyHarness) -> None:
    leader = await point_to(harness, "pg2")
    await harness.endpoint().update(leader, LimitedPermits(0).guard)
    assert harness.reached_node() == "pg2"


async def test_update_interrupted_at_any_write_is_completed_by_the_next(harness: ProxyHarness) -> None:
    for limit in range(10):
        permits = LimitedPermits(limit)
        leader = harness.leader("pg2" if limit % 2 == 0 else "pg1")
        try:
            await harness.endpoint().update(leader, permits.guard)
        except ActionTooLate:
            assert not await is_current(harness.endpoint(), leader)
            await harness.endpoint().update(leader, GUARD)
            assert await is_current(harness.endpoint(), leader)
            await wait_for_clients(harness, leader.node)
        else:
            assert limit > 0, "the update wrote without consulting the guard"
            return
    pytest.fail("the update never completed")


async def test_clients_are_served_throughout_updates(harness: ProxyHarness) -> None:
    ended = threading.Event()
    answers: list[bool] = []

    def poll() -> None:
        while not ended.is_set():
            answers.append(harness.is_serving())

    async def wait_for_an_answer() -> None:
        count = len(answers)
        await eventually_async(lambda: len(answers) > count or polling.done())

    polling = asyncio.ensure_future(asyncio.to_thread(poll))
    try:
        await wait_for_an_answer()
        for node in ("pg2", "pg1") * 5:
            await point_to(harness, node)
            await wait_for_an_answer()
    finally:
        ended.set()
        await polling
    assert len(answers) > 10
    assert all(answers), f"{answers.count(False)} of {len(answers)} were not served"


async def test_routing_is_unchanged_when_the_guard_refuses(harness: ProxyHarness) -> None:
    with pytest.raises(ActionTooLate):
        await harness.endpoint().update(harness.leader("pg2"), LimitedPermits(0).guard)
    assert harness.reached_node() == "pg1"


async def test_manual_change_is_detected_and_repaired(harness: ProxyHarness) -> None:
    leader = await point_to(harness, "pg2")
    harness.tamper()
    assert not await is_current(harness.endpoint(), leader)
    await harness.endpoint().update(leader, GUARD)
    assert await is_current(harness.endpoint(), leader)
    await wait_for_clients(harness, "pg2")


async def test_update_with_an_older_epoch_is_rejected_as_superseded(harness: ProxyHarness) -> None:
    if not harness.has_cas:
        does_not_apply("this proxy does not store the epoch")
    older = harness.leader("pg1")
    newer = await point_to(harness, "pg2")
    with pytest.raises(Superseded, match=f"epoch {newer.epoch}, which is newer than epoch {older.epoch}"):
        await harness.endpoint().update(older, GUARD)
    assert await is_current(harness.endpoint(), newer)
    assert harness.reached_node() == "pg2"


async def test_access_is_verified_without_a_change(harness: ProxyHarness) -> None:
    leader = await point_to(harness, "pg1")
    await harness.endpoint().verify_access(replace(harness.leader("pg2"), epoch=0))
    assert await is_current(harness.endpoint(), leader)
    await wait_for_clients(harness, "pg1")


async def test_unresponsive_proxy_causes_a_one_line_timeout_error(harness: ProxyHarness) -> None:
    leader = harness.leader("pg2")
    with harness.unresponsive():
        for call in (lambda: harness.endpoint("700ms").read_state(leader), lambda: harness.endpoint("700ms").update(leader, GUARD)):
            started_s = time.monotonic()
            with pytest.raises(ActionError) as caught:
                await call()
            assert time.monotonic() - started_s < WAIT_LIMIT_S
            assert "did not respond within 0.7 s" in str(caught.value)
            assert "\n" not in str(caught.value)
    await harness.endpoint().update(leader, GUARD)
    await wait_for_clients(harness, "pg2")


async def test_state_lost_in_a_proxy_restart_is_restored_by_the_next_update(harness: ProxyHarness) -> None:
    leader = await point_to(harness, "pg2")
    harness.restart()
    if not await is_current(harness.endpoint(), leader):
        await harness.endpoint().update(leader, GUARD)
    assert await is_current(harness.endpoint(), leader)
    await wait_for_clients(harness, "pg2")

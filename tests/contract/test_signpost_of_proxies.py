"""The contract of proxy endpoints: clients reach the leader, a newer epoch wins, partial updates are repaired, and nothing hangs.

Each result is verified by a client that connects through the real proxy. A proxy type joins the contract by defining a `ProxyHarness` in
its unit test.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from importlib import import_module
from inspect import isabstract

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import Leader, LeaderEndpoint, Superseded
from actions.loading import Package, known_kinds
from tests.contract.proxy_scenes import Scene
from tests.guards import GUARD, no_step
from tests.plugins.left_out import does_not_apply
from tests.polling import PATIENCE_S, eventually

pytestmark = pytest.mark.slow

DEADLINE_S = 3.0
"""The limit for one poll or update with a timeout of 0.7 s. The rest is a margin for a busy machine."""


def scenes() -> list[type[Scene]]:
    """Return the harness classes that the unit tests of the proxies define."""
    names = {module.replace("proxies.", "proxies.test_") for module in known_kinds(Package.PROXIES).values()}
    modules = [import_module(f"tests.unit.{name}") for name in sorted(names)]
    found = {value: None for module in modules for value in vars(module).values() if isinstance(value, type) and issubclass(value, Scene)}
    return [scene for scene in found if not isabstract(scene)]


SCENES = scenes()


class Permits:
    """A guard that refuses after `limit` permits."""

    def __init__(self, most: int) -> None:
        self.most = most
        self.given = 0
        self.guard = Guard(self.permit, no_step)

    def permit(self) -> None:
        if self.given == self.most:
            raise ActionTooLate("the permission has ended")
        self.given += 1


@pytest.fixture(scope="module", params=SCENES, ids=lambda kind: kind.__name__.removesuffix("Harness"))
def standing(request: pytest.FixtureRequest) -> Iterator[Scene]:
    """One harness for all tests of a proxy type, because starting its servers takes longer than the tests."""
    with ExitStack() as stack:
        scene = request.param(stack)
        for node in ("pg1", "pg2"):  # a proxy that started without a backend may need a moment after the first update
            asyncio.run(turned(scene, node))
        yield scene


@pytest.fixture
async def scene(standing: Scene) -> Scene:
    """The shared harness, with clients routed to pg1."""
    await turned(standing, "pg1")
    return standing


def test_every_kind_is_in_this_suite() -> None:
    assert {scene.turned_by.kind for scene in SCENES} == set(known_kinds(Package.PROXIES))


async def turned(scene: Scene, node: str) -> Leader:
    leader = scene.leader(node)
    await scene.endpoint().update(leader, GUARD)
    await arrived(scene, node)
    return leader


async def arrived(scene: Scene, node: str) -> None:
    await asyncio.to_thread(eventually, lambda: scene.reached() == node, what=f"clients reach {node}")


async def is_here(endpoint: LeaderEndpoint, leader: Leader) -> bool:
    direction = await endpoint.read_state(leader)
    assert direction.sentence
    return direction.is_current


async def test_turned_clients_reach_the_leader_and_nobody_else(scene: Scene) -> None:
    endpoint = scene.endpoint()
    leader = scene.leader("pg2")
    assert not await is_here(endpoint, leader)
    await endpoint.update(leader, GUARD)
    assert await is_here(endpoint, leader)
    assert await is_here(scene.endpoint(), leader)
    await arrived(scene, "pg2")
    if scene.compares:
        assert (await endpoint.read_state(leader)).epoch == leader.epoch
    assert not await is_here(endpoint, scene.leader("pg1"))
    await endpoint.close()


async def test_turned_again_it_changes_nothing(scene: Scene) -> None:
    leader = await turned(scene, "pg2")
    await scene.endpoint().update(leader, Permits(0).guard)
    assert scene.reached() == "pg2"


async def test_a_turn_that_was_cut_off_anywhere_is_mended_by_the_next(scene: Scene) -> None:
    for most in range(10):
        permits = Permits(most)
        leader = scene.leader("pg2" if most % 2 == 0 else "pg1")
        try:
            await scene.endpoint().update(leader, permits.guard)
        except ActionTooLate:
            assert not await is_here(scene.endpoint(), leader)
            await scene.endpoint().update(leader, GUARD)
            assert await is_here(scene.endpoint(), leader)
            await arrived(scene, leader.node)
        else:
            assert most > 0, "the update wrote without consulting the guard"
            return
    pytest.fail("the update never completed")


async def test_clients_are_served_all_the_while(scene: Scene) -> None:
    ended = threading.Event()

    def ask() -> list[bool]:
        answers = [scene.is_served()]
        while not ended.is_set():
            answers.append(scene.is_served())
        return answers

    asking = asyncio.ensure_future(asyncio.to_thread(ask))
    for node in ("pg2", "pg1") * 5:
        await turned(scene, node)
    ended.set()
    answers = await asking
    assert len(answers) > 10
    assert all(answers), f"{answers.count(False)} of {len(answers)} were not served"


async def test_without_permission_clients_stay_where_they_are(scene: Scene) -> None:
    with pytest.raises(ActionTooLate):
        await scene.endpoint().update(scene.leader("pg2"), Permits(0).guard)
    assert scene.reached() == "pg1"


async def test_what_was_undone_by_hand_is_seen_and_mended(scene: Scene) -> None:
    leader = await turned(scene, "pg2")
    scene.spoil()
    assert not await is_here(scene.endpoint(), leader)
    await scene.endpoint().update(leader, GUARD)
    assert await is_here(scene.endpoint(), leader)
    await arrived(scene, "pg2")


async def test_an_older_epoch_loses(scene: Scene) -> None:
    if not scene.compares:
        does_not_apply("this proxy does not store the epoch")
    older = scene.leader("pg1")
    newer = await turned(scene, "pg2")
    with pytest.raises(Superseded, match=f"epoch {newer.epoch}, which is newer than epoch {older.epoch}"):
        await scene.endpoint().update(older, GUARD)
    assert await is_here(scene.endpoint(), newer)
    assert scene.reached() == "pg2"


async def test_one_that_does_not_answer_is_one_clear_error_in_time(scene: Scene) -> None:
    leader = scene.leader("pg2")
    with scene.out_of_order():
        for ask in (lambda: scene.endpoint("700ms").read_state(leader), lambda: scene.endpoint("700ms").update(leader, GUARD)):
            began_s = time.monotonic()
            with pytest.raises(ActionError) as caught:
                await ask()
            assert time.monotonic() - began_s < PATIENCE_S
            assert "did not respond within 0.7 s" in str(caught.value)
            assert "\n" not in str(caught.value)
    await scene.endpoint().update(leader, GUARD)
    await arrived(scene, "pg2")


async def test_after_a_restart_the_next_look_finds_what_was_forgotten(scene: Scene) -> None:
    leader = await turned(scene, "pg2")
    scene.restart()
    if not await is_here(scene.endpoint(), leader):
        await scene.endpoint().update(leader, GUARD)
    assert await is_here(scene.endpoint(), leader)
    await arrived(scene, "pg2")

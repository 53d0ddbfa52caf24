from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import structlog

from agent.coordination import orders
from agent.coordination.intents import StoredIntent
from agent.coordination.job_marker import JobMarker, marker_key
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import decode, encode
from agent.decision.command import IntentOutcome
from agent.decision.lease import Position, intent_key, order_key
from agent.decision.memory import Memory
from agent.decision.order import OrderKind, OrderRequest
from agent.decision.situation import Situation
from agent.decision.transaction import Entry
from agent.decision.view import IntentKind, View
from agent.engines.rules import decide
from agent.groups import Groups
from agent.reporting.events import EventLog
from agent.toolkit.errors import CoordinationRefused
from tests.snapshots.outputs import diverged, lost_primary, with_member
from tests.unit.agent.reporting.samples import NOW, leading_view
from tests.unit.agent.stage import ShiftedClock


class Followed:
    """A group that Sentinel fails over, led by pg1."""

    verdict = SimpleNamespace(leader="pg1")

    def __init__(self, *, is_restless: bool = False) -> None:
        self.is_restless = is_restless
        self.asked: list[tuple[object, ...]] = []

    def has(self, node: str) -> bool:
        return node == "pg1"

    async def submit(self, *wish: object) -> str:
        self.asked.append(wish)
        return "i1"


def groups(store: object, situation: Situation = Situation.LEADING, job: JobMarker | None = None, **followed: Followed) -> Groups:
    reading = SimpleNamespace(entries={} if job is None else {marker_key("pg-main"): Entry(encode(job), 1)})
    tools = SimpleNamespace(knowledge=SimpleNamespace(reading=reading, standby_site=None), coordinator=store)
    loop = SimpleNamespace(view=leading_view(), decision=SimpleNamespace(situation=situation), tools=tools)
    audit = EventLog(ShiftedClock(), structlog.get_logger())
    return Groups(ShiftedClock(), store, audit, {"pg-main": loop}, followed)  # type: ignore[arg-type, dict-item]


def test_a_group_that_is_paused_or_changes_its_leader_is_left_alone() -> None:
    assert groups(None).busy("pg1") == ""
    assert groups(None, Situation.PROMOTING).busy("pg1").startswith("group pg-main: ")
    assert groups(None, Situation.PAUSED).busy("edge1") == "", "it is no member"


def test_a_remediation_waits_for_a_drill_but_not_for_a_backup() -> None:
    assert "3f9a71c0" in groups(None, job=JobMarker("3f9a71c0", "kill-drill", is_disruptive=True)).busy("pg1")
    assert groups(None, job=JobMarker("3f9a71c0", "backup", is_disruptive=False)).busy("pg1") == ""


async def test_a_group_of_sentinels_is_asked_in_the_same_way() -> None:
    assert groups(None, cache=Followed(is_restless=True)).busy("pg1") == "Sentinel is failing over group cache"
    assert groups(None, cache=Followed(is_restless=True)).busy("pg2") == ""
    cache = Followed()
    assert groups(None, cache=cache).led_by("pg1") == ("cache", "pg-main")
    assert await groups(None, cache=cache).switch_over("cache", "pg2") == "pg2 is not the leader of cache"
    assert not cache.asked
    assert await groups(None, cache=cache).switch_over("cache", "pg1") == "requested a switchover of cache"
    assert cache.asked == [(IntentKind.SWITCHOVER, None, "a remediation", "an alert about pg1")]


async def test_all_that_a_node_leads_may_go_elsewhere(tmp_path: Path) -> None:
    store, cache = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()), Followed()
    try:
        assert await groups(store, cache=cache).switch_over("all", "pg2") == "pg2 is not the leader of any group"
        assert await groups(store, cache=cache).switch_over("all", "pg1") == "requested a switchover of cache, pg-main"
        assert (len(cache.asked), len((await store.read(intent_key("pg-main", ""), 5)).entries)) == (1, 1)
    finally:
        await store.close()


async def test_only_the_leader_is_asked_to_leave_and_the_groups_rules_decide(tmp_path: Path) -> None:
    store = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock())
    try:
        assert await groups(store).switch_over("pg-main", "pg2") == "pg2 is not the leader of pg-main"
        assert not (await store.read(intent_key("pg-main", ""), 5)).entries
        assert await groups(store).switch_over("pg-main", "pg1") == "requested a switchover of pg-main"
        (entry,) = (await store.read(intent_key("pg-main", ""), 5)).entries.values()
        intent = decode(StoredIntent, entry.value)
        assert intent is not None
        assert (intent.kind.value, intent.why) == ("switchover", "an alert about pg1")
        with pytest.raises(CoordinationRefused, match="lease of group other"):
            await groups(store).switch_over("other", "pg1")
    finally:
        await store.close()


FAILOVER = OrderRequest(OrderKind.FAILOVER, "pg2")


def seeing(store: object, view: View) -> Groups:
    tools = SimpleNamespace(coordinator=store, coordinator_for=lambda _request: store)
    loop = SimpleNamespace(decision=decide(Memory(), view, NOW), fresh_view=lambda: view, tools=tools)
    return Groups(ShiftedClock(), store, EventLog(ShiftedClock(), structlog.get_logger()), {"pg-main": loop}, {})  # type: ignore[arg-type, dict-item]


def test_a_sentinel_group_takes_no_orders() -> None:
    with pytest.raises(CoordinationRefused, match="Sentinel fails over cache"):
        groups(None, cache=Followed()).plan("cache", FAILOVER)


async def test_an_order_is_stored_only_as_it_was_confirmed_and_only_once(tmp_path: Path) -> None:
    store, view = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()), lost_primary(sync_set=())
    try:
        token = seeing(store, view).plan("pg-main", FAILOVER).token
        larger_loss = with_member(view, "pg1", position=Position(2, 0x9000000))
        for now, accepts, cause in ((larger_loss, True, "changed"), (lost_primary(("pg2",)), True, "eligible"), (view, False, "accept")):
            with pytest.raises(CoordinationRefused, match=cause):
                await seeing(store, now).submit_order("pg-main", FAILOVER, token, "anna", "", accepts_loss=accepts)
        assert not (await store.read(order_key("pg-main", ""), 5)).entries
        order = await seeing(store, view).submit_order("pg-main", FAILOVER, token, "anna", "fire", accepts_loss=True)
        assert (await orders.read(store, "pg-main", order.identity), order.who, order.why) == (order, "anna", "fire")
        with pytest.raises(CoordinationRefused, match="anna"):
            await seeing(store, view).submit_order("pg-main", FAILOVER, token, "ben", "", accepts_loss=True)
        withdrawn = await seeing(store, view).withdraw_order("pg-main", order.identity, "anna")
        assert withdrawn is not None
        assert (withdrawn.outcome, withdrawn.sentence) == (IntentOutcome.REFUSED, "cancelled by anna")
    finally:
        await store.close()


async def test_a_rebuild_is_not_withdrawn(tmp_path: Path) -> None:
    store, request = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()), OrderRequest(OrderKind.REINIT, "pg3")
    try:
        node = seeing(store, diverged())
        order = await node.submit_order("pg-main", request, node.plan("pg-main", request).token, "anna", "", accepts_loss=True)
        with pytest.raises(CoordinationRefused):
            await node.withdraw_order("pg-main", order.identity, "anna")
        assert await orders.read(store, "pg-main", order.identity) == order
    finally:
        await store.close()

import asyncio
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import structlog

from agent.coordination import orders
from agent.coordination.intents import StoredIntent, finish_transaction
from agent.coordination.job_marker import JobMarker, marker_key
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import decode, encode
from agent.decision.command import IntentOutcome
from agent.decision.lease import Position, intent_key, order_key
from agent.decision.memory import Memory
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.decision.situation import Situation
from agent.decision.transaction import Entry
from agent.decision.view import EndpointView, IntentKind, ServiceState, View
from agent.engines.rules import decide
from agent.operations.groups import GroupOperations
from agent.reporting.events import EventLog
from agent.toolkit.errors import CoordinationRefused
from tests.polling import eventually_async
from tests.snapshots.outputs import diverged, lost_primary, with_member
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.reporting.samples import NOW, ManualClock, leading_view, lease, record


class FakeSentinelGroup:
    """A group that Sentinel fails over, whose primary is pg1."""

    verdict = SimpleNamespace(leader="pg1")

    def __init__(self, *, is_restless: bool = False) -> None:
        self.is_failing_over = is_restless
        self.outcome = IntentOutcome.DONE
        self.submitted: list[tuple[object, ...]] = []

    def has_member(self, node_groups: str) -> bool:
        return node_groups == "pg1"

    async def submit(self, *request: object) -> str:
        self.submitted.append(request)
        return "i1"

    def intent(self, _identity: str) -> StoredIntent:
        return StoredIntent(IntentKind.SWITCHOVER, None, 1, "", "", 0.0, self.outcome, "its result")


def make_groups(
    store: object, situation: Situation = Situation.LEADING, job: JobMarker | None = None, **sentinel_groups: FakeSentinelGroup
) -> GroupOperations:
    reading = SimpleNamespace(entries={} if job is None else {marker_key("pg-main"): Entry(encode(job), 1)})
    context = SimpleNamespace(runtime_state=SimpleNamespace(reading=reading, standby_site=None, refusal=str), coordinator=store)
    loop = SimpleNamespace(view=leading_view(), decision=SimpleNamespace(situation=situation, sync_wait=None), context=context)
    audit = EventLog(ShiftedClock(), structlog.get_logger())
    return GroupOperations(ShiftedClock(), store, audit, {"pg-main": loop}, sentinel_groups)  # type: ignore[arg-type, dict-item]


def test_node_is_busy_while_its_group_is_paused_or_changing_its_leader() -> None:
    assert make_groups(None).busy_reason("pg1") == ""
    assert make_groups(None, Situation.PROMOTING).busy_reason("pg1").startswith("group pg-main: ")
    assert make_groups(None, Situation.PAUSED).busy_reason("edge1") == "", "it is not a member"


def test_a_remediation_waits_for_a_drill_but_not_for_a_backup() -> None:
    assert "3f9a71c0" in make_groups(None, job=JobMarker("3f9a71c0", "kill-drill", is_disruptive=True)).busy_reason("pg1")
    assert make_groups(None, job=JobMarker("3f9a71c0", "backup", is_disruptive=False)).busy_reason("pg1") == ""


async def test_sentinel_group_supports_busy_checks_and_switchovers() -> None:
    assert make_groups(None, cache=FakeSentinelGroup(is_restless=True)).busy_reason("pg1") == "Sentinel is failing over group cache"
    assert make_groups(None, cache=FakeSentinelGroup(is_restless=True)).busy_reason("pg2") == ""
    cache = FakeSentinelGroup()
    assert make_groups(None, cache=cache).led_by("pg1") == ("cache", "pg-main")
    assert await make_groups(None, cache=cache).switch_over("cache", "pg2") == "pg2 is not the leader of cache"
    assert not cache.submitted
    assert await make_groups(None, cache=cache).switch_over("cache", "pg1") == "switched over cache: its result"
    assert cache.submitted == [(IntentKind.SWITCHOVER, None, "a remediation", "an alert about pg1")]


async def test_a_refused_switchover_fails_the_step_and_the_other_groups_still_move() -> None:
    first = FakeSentinelGroup()
    second = FakeSentinelGroup()
    first.outcome = IntentOutcome.REFUSED
    node_groups = make_groups(None, first=first, second=second)
    node_groups._loops = {}
    assert await node_groups.switch_over("all", "pg2") == "pg2 is not the leader of any group"
    with pytest.raises(CoordinationRefused, match=r"first failed: its result; switched over second"):
        await node_groups.switch_over("all", "pg1")
    with pytest.raises(CoordinationRefused, match="lease of group other"):
        await node_groups.switch_over("other", "pg1")


@pytest.mark.parametrize("is_routed", [True, False])
async def test_a_remediation_waits_until_clients_reach_the_new_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_routed: bool
) -> None:
    monkeypatch.setattr("agent.reporting.client_access.VERIFY_TIMEOUT_S", 0.4)
    store = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock())
    node_groups = make_groups(store)
    node_groups._clock = ManualClock()
    after = replace(leading_view(), node="edge1", held_lease=None, lease=lease(replace(record(), holder="pg2", sync_set=())))
    after = with_member(after, "pg1", state=ServiceState.STANDBY)
    after = with_member(after, "pg2", state=ServiceState.PRIMARY, endpoints=(EndpointView("dns db", 4, here=is_routed),))
    monkeypatch.setattr(node_groups._loops["pg-main"], "fresh_view", lambda: after, raising=False)

    async def requests() -> list[tuple[str, Entry]]:
        return list((await store.read(intent_key("pg-main", ""), 5)).entries.items())

    try:
        assert await node_groups.switch_over("pg-main", "pg2") == "pg2 is not the leader of pg-main"
        step = asyncio.create_task(node_groups.switch_over("pg-main", "pg1"))
        ((key, entry),) = await eventually_async(requests)
        intent = decode(StoredIntent, entry.value)
        assert intent is not None
        assert (intent.kind.value, intent.why) == ("switchover", "an alert about pg1")
        await store.transact(finish_transaction("pg-main", key.rpartition("/")[2], entry.index, intent, IntentOutcome.DONE, ""), 5)
        await asyncio.wait({step})
        assert type(step.exception()) is (type(None) if is_routed else CoordinationRefused)
    finally:
        await store.close()


FAILOVER = OrderRequest(OrderKind.FAILOVER, "pg2")


def groups_with_view(store: object, view: View) -> GroupOperations:
    context = SimpleNamespace(coordinator=store, coordinator_for=lambda _request: store)
    loop = SimpleNamespace(decision=decide(Memory(), view, NOW), fresh_view=lambda: view, context=context)
    return GroupOperations(ShiftedClock(), store, EventLog(ShiftedClock(), structlog.get_logger()), {"pg-main": loop}, {})  # type: ignore[arg-type, dict-item]


def test_sentinel_group_refuses_orders() -> None:
    with pytest.raises(CoordinationRefused, match="Sentinel fails over cache"):
        make_groups(None, cache=FakeSentinelGroup()).plan("cache", FAILOVER)


async def test_forced_failover_is_stored_once_and_only_if_its_confirmed_plan_is_still_valid(tmp_path: Path) -> None:
    store = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock())
    view = lost_primary(sync_set=())
    try:
        token = groups_with_view(store, view).plan("pg-main", FAILOVER).token
        larger_loss = with_member(view, "pg1", position=Position(2, 0x9000000))
        for current_view, accepts_loss, cause in (
            (larger_loss, True, "changed"),
            (lost_primary(("pg2",)), True, "eligible"),
            (view, False, "accept"),
        ):
            with pytest.raises(CoordinationRefused, match=cause):
                await groups_with_view(store, current_view).submit_order("pg-main", FAILOVER, token, "anna", "", accepts_loss=accepts_loss)
        assert not (await store.read(order_key("pg-main", ""), 5)).entries
        order = await groups_with_view(store, view).submit_order("pg-main", FAILOVER, token, "anna", "fire", accepts_loss=True)
        assert (await orders.read(store, "pg-main", order.identity), order.who, order.why) == (order, "anna", "fire")
        with pytest.raises(CoordinationRefused, match="anna"):
            await groups_with_view(store, view).submit_order("pg-main", FAILOVER, token, "ben", "", accepts_loss=True)
        withdrawn = await groups_with_view(store, view).withdraw_order("pg-main", order.identity, "anna")
        assert withdrawn is not None
        assert (withdrawn.outcome, withdrawn.cancelled_by) == (IntentOutcome.REFUSED, "anna")
    finally:
        await store.close()


async def test_reinit_order_cannot_be_withdrawn(tmp_path: Path) -> None:
    store = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock())
    request = OrderRequest(OrderKind.REINIT, "pg3")
    try:
        node_groups = groups_with_view(store, diverged())
        order = await node_groups.submit_order(
            "pg-main", request, node_groups.plan("pg-main", request).token, "anna", "", accepts_loss=True
        )
        with pytest.raises(CoordinationRefused):
            await node_groups.withdraw_order("pg-main", order.identity, "anna")
        assert await orders.read(store, "pg-main", order.identity) == order
    finally:
        await store.close()

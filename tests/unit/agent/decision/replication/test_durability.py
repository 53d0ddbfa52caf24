from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from agent.decision.election.candidate import ObjectionKind
from agent.decision.lease import Position
from agent.decision.replication import durability
from agent.decision.replication.durability import SyncPlan, SyncWait
from agent.decision.view import Replica, ServiceState, ServiceView
from agent.toolkit.instant import Instant
from tests.scenarios.building import context

PG2_SYNC = {"name": "pg2", "sync": True, "flushed": 4000}
NO_REPLICAS: list[dict[str, Any]] = []


def plan(mode: str, sync_set: list[str] | None, service: Mapping[str, Any], missing_s: float | None = None) -> SyncPlan:
    given = {"node": "pg1", "group": {"durability": mode}, "lease": {"sync_set": sync_set}, "service": {"seen": "0s ago", **service}}
    return context(given, **({} if missing_s is None else {"sync_missing_since": -missing_s})).sync_plan


@pytest.mark.parametrize(
    ("mode", "sync_set", "service", "missing_s", "changes", "record_set", "names"),
    [
        ("async", None, {}, None, False, None, None),
        ("async", None, {"sync_names": ["pg2"]}, None, False, None, ()),
        ("async", ["pg2"], {}, None, True, None, None),
        ("sync", None, {}, None, True, (), None),
        ("sync", ["pg2"], {}, None, False, None, None),
        ("sync", ["pg2"], {"sync_names": ["pg3"]}, None, False, None, ("pg2",)),
        ("sync", ["pg2"], {"replicas": NO_REPLICAS}, 2.9, False, None, None),
        ("sync", ["pg2"], {"replicas": NO_REPLICAS}, 3.0, True, (), None),
        ("sync", [], {"replicas": NO_REPLICAS}, None, False, None, None),
        ("sync", [], {"replicas": NO_REPLICAS, "sync_names": ["pg2"]}, 2.9, False, None, None),
        ("sync", [], {"replicas": NO_REPLICAS, "sync_names": ["pg2"]}, 3.0, False, None, ()),
        ("sync", [], {"replicas": [PG2_SYNC]}, None, False, None, ("pg2",)),
        ("sync", [], {"replicas": [PG2_SYNC], "sync_names": ["pg2"]}, None, False, None, ("pg2",)),
        ("sync", [], {"replicas": [PG2_SYNC], "sync_names": ["pg2"], "sync_effective_lsn": 4001}, None, False, None, None),
        (
            "sync",
            [],
            {"replicas": [{**PG2_SYNC, "sync": False}], "sync_names": ["pg2"], "sync_effective_lsn": 4000},
            None,
            False,
            None,
            None,
        ),
        ("sync", [], {"replicas": [PG2_SYNC], "sync_names": ["pg2"], "sync_effective_lsn": 4000}, None, True, ("pg2",), None),
    ],
)
def test_sync_plan_never_changes_the_lease_record_and_the_server_in_the_same_step(
    mode: str,
    sync_set: list[str] | None,
    service: Mapping[str, Any],
    missing_s: float | None,
    changes: bool,
    record_set: tuple[str, ...] | None,
    names: tuple[str, ...] | None,
) -> None:
    step = plan(mode, sync_set, service, missing_s)
    assert (step.changes_record, step.record_set, step.names) == (changes, record_set, names)


@pytest.mark.parametrize(
    ("pg2", "replicas", "shrinks"),
    [
        ({"nofailover": True}, [PG2_SYNC, {"name": "pg3"}], True),
        ({"priority": 0}, [PG2_SYNC, {"name": "pg3"}], True),
        ({"nofailover": True}, [PG2_SYNC], False),
        ({"priority": 90}, [PG2_SYNC, {"name": "pg3"}], False),
    ],
)
def test_ineligible_synchronous_standby_is_replaced_by_an_eligible_one(
    pg2: dict[str, Any], replicas: list[dict[str, Any]], shrinks: bool
) -> None:
    """Otherwise `nofailover` on the synchronous standby would disable failover, because no other member is known to have every write."""
    members = {"pg1": {"priority": 100}, "pg2": pg2, "pg3": {"priority": 80}}
    given = {"node": "pg1", "group": {"durability": "sync", "members": members}, "lease": {"sync_set": ["pg2"]}}
    sync_plan = context({**given, "service": {"seen": "0s ago", "replicas": replicas, "sync_names": ["pg2"]}}).sync_plan
    assert (sync_plan.changes_record, sync_plan.record_set) == ((True, ()) if shrinks else (False, None))


def test_time_since_the_last_poll_does_not_count_towards_sync_timeout() -> None:
    assert not plan("sync", ["pg2"], {"replicas": NO_REPLICAS, "seen": "0.1s ago"}, 3.05).changes_record


@pytest.mark.parametrize(
    ("replicas", "names", "best"),
    [
        ([{"name": "pg2", "heard": "3s ago"}, {"name": "pg3", "heard": "2.9s ago"}], ["pg2"], "pg3"),
        ([{"name": "pg2", "heard": "never"}], [], None),
        ([{"name": "pg2", "heard": "9s ago"}, {"name": "pg2", "sender": 101}], [], None),
        ([{"name": "pg2", "heard": "9s ago", "streaming": False}, {"name": "pg2", "sender": 101}], [], "pg2"),
        ([], [], None),
        ([{"name": "pg3"}, {"name": "pg2"}], [], "pg2"),
        ([{"name": "pg3"}, {"name": "pg2"}], ["pg3"], "pg3"),
        ([{"name": "pg3"}, {"name": "pg2", "streaming": False}], [], "pg3"),
        ([{"name": "stranger"}, {"name": "pg1"}], [], None),
    ],
)
def test_current_synchronous_standby_is_preferred_and_priority_decides_otherwise(
    replicas: list[Any], names: list[str], best: str | None
) -> None:
    ctx = context({"node": "pg1", "service": {"replicas": replicas, "sync_names": names, "seen": "0s ago"}})
    replica = durability.best_replica(ctx.group, "pg1", ctx.view.service)
    assert (None if replica is None else replica.name) == best


@pytest.mark.parametrize("candidacy", [{"nofailover": True}, {"priority": 0}])
def test_standby_that_cannot_be_elected_is_not_made_synchronous(candidacy: dict[str, Any]) -> None:
    ctx = context({"node": "pg1", "group": {"members": {"pg1": {}, "pg2": candidacy}}})
    assert durability.best_replica(ctx.group, "pg1", ctx.view.service) is None


PG2 = {"name": "pg2", "heard": "0s ago"}
UNRESPONSIVE = {"name": "pg2", "heard": "0.7s ago"}
NEVER_REPLIED = {"name": "pg2", "heard": "never"}


@pytest.mark.parametrize(
    ("sync_set", "names", "replicas", "before_s", "missing_s"),
    [
        (["pg2"], [], [PG2], None, None),
        (["pg2"], [], [PG2], 5.0, None),
        (["pg2"], [], [{**PG2, "streaming": False}], None, 0.0),
        (["pg2"], [], [{**PG2, "streaming": False}], 0.4, 0.4),
        ([], ["pg2"], [], None, 0.0),
        (None, [], [], 5.0, None),
        (["pg2"], [], [UNRESPONSIVE], None, 0.7),
        (["pg2"], [], [UNRESPONSIVE], 5.0, 0.7),
        (["pg2"], [], [NEVER_REPLIED], None, 0.0),
        (["pg2"], [], [NEVER_REPLIED], 0.4, 0.4),
        (["pg2"], [], [PG2, {**UNRESPONSIVE, "sender": 101}], None, 0.7),
        (["pg2"], ["pg2", "pg3"], [UNRESPONSIVE], None, 0.7),
    ],
)
def test_unresponsive_synchronous_standby_is_dated_from_its_last_reply(
    sync_set: list[str] | None, names: list[str], replicas: list[Any], before_s: float | None, missing_s: float | None
) -> None:
    given = {"node": "pg1", "lease": {"sync_set": sync_set}, "service": {"sync_names": names, "replicas": replicas, "seen": "0s ago"}}
    ctx = context(given)
    assert ctx.record is not None
    before = None if before_s is None else ctx.now.after(-before_s)
    since = durability.unresponsive_since(ctx.record, ctx.view.service, before, ctx.now)
    assert since == (None if missing_s is None else ctx.now.after(-missing_s))


# ------------------------------------------------------------------ signs of life

NOW = Instant(10 * 10**9, 10 * 10**9)
EARLIER = NOW.after(-4.0)


def primary(lsn: int, *replicas: Replica, state: ServiceState = ServiceState.PRIMARY) -> ServiceView:
    return ServiceView(state, position=Position(1, lsn), replicas=replicas)


def standby(flushed: int, reply: str = "12:00", sender: int = 100, last_alive_at: Instant | None = EARLIER) -> Replica:
    return Replica(
        "pg2",
        streaming=True,
        flushed_lsn=flushed,
        is_sync=True,
        sender_pid=sender,
        reply_stamp=reply,
        has_unflushed_wal=flushed < 50,
        last_alive_at=last_alive_at,
    )


@pytest.mark.parametrize(
    ("previous", "current", "last_alive_at"),
    [
        (primary(50, standby(40)), primary(60, standby(40, last_alive_at=None)), EARLIER),
        (primary(50, standby(40)), primary(60, standby(40, reply="12:01", last_alive_at=None)), NOW),
        (primary(50, standby(40)), primary(60, standby(40, reply="11:59", last_alive_at=None)), NOW),
        (primary(50, standby(40)), primary(60, standby(41, last_alive_at=None)), NOW),
        (primary(50, standby(50)), primary(50, standby(50, last_alive_at=None)), NOW),
        (primary(50, standby(50)), primary(60, standby(50, last_alive_at=None)), NOW),
        (primary(50, standby(40)), primary(60, standby(40, sender=101, last_alive_at=None)), NOW),
        (primary(50), primary(60, standby(40, last_alive_at=None)), NOW),
        (primary(50, standby(40, last_alive_at=None)), primary(60, standby(40, last_alive_at=None)), None),
        (primary(50, state=ServiceState.STANDBY), primary(60, standby(40, last_alive_at=None)), None),
        (primary(50, standby(40), state=ServiceState.HUNG), primary(60, standby(40, last_alive_at=None)), EARLIER),
        (primary(50, standby(40), state=ServiceState.HUNG), primary(60, standby(40, reply="12:01", last_alive_at=None)), NOW),
        (primary(50, standby(40)), ServiceView(ServiceState.HUNG), EARLIER),
        (ServiceView(ServiceState.UNKNOWN), primary(60, standby(60, last_alive_at=None)), NOW),
        (ServiceView(ServiceState.UNKNOWN), primary(60, standby(40, last_alive_at=None)), None),
    ],
)
def test_standby_with_unflushed_wal_counts_as_alive_after_any_reply(
    previous: ServiceView, current: ServiceView, last_alive_at: Instant | None
) -> None:
    [replica] = durability.with_signs_of_life(previous, current, NOW).replicas
    assert replica.last_alive_at == last_alive_at


# ------------------------------------------------------------------ status reports


@pytest.mark.parametrize(
    ("given", "standbys"),
    [
        ({"service": {"replicas": [{**UNRESPONSIVE, "heard": "1s ago"}]}}, ("pg2",)),
        ({"service": {"replicas": [{**UNRESPONSIVE, "heard": "0.9s ago"}]}}, None),
        ({"service": {"replicas": [{**UNRESPONSIVE, "heard": "9s ago"}], "sync_names": []}}, None),
        ({"service": {"replicas": [{**UNRESPONSIVE, "heard": "9s ago"}], "state": "hung"}}, None),
        ({"service": {"replicas": [{**UNRESPONSIVE, "heard": "9s ago"}]}, "held_lease": "none"}, None),
    ],
)
def test_commits_blocked_by_an_unresponsive_standby_are_reported_after_a_second(
    given: Mapping[str, Any], standbys: tuple[str, ...] | None
) -> None:
    scenario = {"node": "pg1", "group": {"durability": "sync"}, "lease": {"sync_set": ["pg2"]}, **given}
    seconds = float(given["service"]["replicas"][0]["heard"].split("s")[0])
    ctx = context({**scenario, "service": {"seen": "0s ago", **given["service"]}}, sync_missing_since=-seconds)
    wait = ctx.sync_wait
    assert (None if wait is None else (wait.standbys, wait.since, wait.until)) == (
        None if standbys is None else (standbys, ctx.now.after(-seconds), ctx.now.after(3.0 - seconds))
    )


@pytest.mark.parametrize(("sync_set", "kind"), [(["pg3"], ObjectionKind.NEVER), (["pg2"], None), (None, None)])
def test_nosync_member_is_ineligible_only_if_there_is_a_sync_set(sync_set: list[str] | None, kind: ObjectionKind | None) -> None:
    """An objection of the kind NEVER also keeps a switchover from waiting for the member to join the set."""
    group = {"durability": "async" if sync_set is None else "sync", "members": {"pg1": {}, "pg2": {"nosync": True}, "pg3": {}}}
    objection = context({"node": "pg1", "group": group, "lease": {"sync_set": sync_set}}).forecast_ranking.objections.get("pg2")
    assert (objection and objection.kind) == kind


@pytest.mark.parametrize(
    ("names", "replicas", "expected"),
    [
        (["pg2"], [], (("pg2",), True)),
        (["pg2"], [{"name": "pg3"}], (("pg2",), False)),
        ([durability.NO_STANDBY], [], ((), True)),
    ],
)
def test_commits_in_strict_mode_wait_indefinitely_unless_another_standby_is_available(
    names: list[str], replicas: list[Any], expected: tuple[tuple[str, ...], bool]
) -> None:
    service = {"seen": "0s ago", "sync_names": names, "replicas": replicas}
    ctx = context({"node": "pg1", "group": {"durability": "sync"}, "lease": {"sync_set": []}, "service": service}, sync_missing_since=-2.0)
    assert ctx.record is not None
    wait = durability.sync_wait(replace(ctx.group, is_strict=True), ctx.record, ctx.view.service, ctx.memory.sync_missing_since)
    assert wait is not None
    assert (wait.standbys, wait.is_indefinite) == expected


@pytest.mark.parametrize(
    ("reported", "is_waiting", "expected"),
    [
        ("", False, ""),
        ("", True, "standby_silent"),
        ("standby_flush", False, "standby_flush"),
        ("standby_flush", True, "standby_silent"),
        ("disk_full", True, "disk_full"),
    ],
)
def test_unresponsive_standby_explains_waiting_commits_but_hides_no_other_refusal(reported: str, is_waiting: bool, expected: str) -> None:
    service = ServiceView(ServiceState.PRIMARY, refusal_cause=reported, write_refusal=reported and "the server's message")
    waiting = SyncWait(("pg2",), Instant(0, 0), Instant(0, 0).after(3)) if is_waiting else None
    assert durability.write_refusal(service, waiting)[0] == expected

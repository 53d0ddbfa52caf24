from __future__ import annotations

from dataclasses import replace

from agent.decision.view import ServiceState, VipView
from agent.engines.sentinel.rules import PollOutcome, RedisView, SentinelView, evaluate
from agent.engines.sentinel.status import SentinelSnapshot, explanation_of, serves_of, status_of, writes_of
from agent.reporting.status import GroupStatus, Role, StatusDocument, from_json, to_json
from agent.reporting.writes import next_availability
from agent.toolkit.instant import NANOSECONDS, Instant
from tests.unit.agent.reporting.samples import document

NOW = Instant(100 * NANOSECONDS, 100 * NANOSECONDS)
MEMBERS = {"a:1": "r1", "b:1": "r2"}
REDIS = tuple(RedisView(address, is_down=False, is_linked=True, priority=100, offset_bytes=0, last_reply_s=0.2) for address in MEMBERS)
VIEW = SentinelView("s1:1", PollOutcome.RESPONDED, NOW, NOW, master="a:1", epoch=3, instances=REDIS)
GONE = SentinelView("s2:1", PollOutcome.REJECTED, NOW, NOW, "it refuses connections", master="a:1")


def observed_lease(
    *views: SentinelView, node: str = "r1", left_s: float | None = 4.0, routes: tuple[VipView, ...] = ()
) -> SentinelSnapshot:
    views = views or (VIEW,)
    return SentinelSnapshot("cache", node, MEMBERS, ("eye",), views, evaluate(views, MEMBERS, None, NOW), routes, left_s)


def told(seen: SentinelSnapshot, now: Instant = NOW) -> GroupStatus:
    return status_of(seen, next_availability(None, writes_of(seen, now)), now)


def test_the_groups_part_of_the_document() -> None:
    status = told(observed_lease(routes=(VipView("vip x", present=True),)), NOW.after(1))
    assert (status.leader, status.epoch, status.situation, status.lease_remaining_s) == ("r1", 3, "agreed", 4.0)
    assert [(m.name, m.role, m.state, m.healthy) for m in status.members] == [
        ("r1", Role.LEADER, ServiceState.PRIMARY, True),
        ("r2", Role.STANDBY, ServiceState.STANDBY, True),
        ("eye", Role.WITNESS, ServiceState.UNKNOWN, True),
    ]
    assert (status.members[1].upstream, status.members[1].receiving) == ("r1", True)
    assert (status.sentinels[0].agrees, status.sentinels[0].age_s) == (True, 1.0)
    whole: StatusDocument = replace(document(), groups=(status,))
    assert from_json(to_json(whole)) == whole


def test_a_sentinel_without_an_answer_says_why_and_nothing_else() -> None:
    (_, gone) = told(observed_lease(VIEW, GONE), NOW).sentinels
    assert (gone.answers, gone.agrees, gone.master, gone.epoch, gone.problem) == (False, False, None, None, "it refuses connections")


def test_what_is_wrong_with_a_member() -> None:
    down = replace(VIEW, instances=(REDIS[0], replace(REDIS[1], is_down=True)))
    assert told(observed_lease(down), NOW).members[1].problem == "the Sentinels cannot reach it"
    unlinked = replace(VIEW, instances=(REDIS[0], replace(REDIS[1], is_linked=False)))
    assert told(observed_lease(unlinked), NOW).members[1].problem == "its link to the master is down"
    unknown = replace(VIEW, instances=REDIS[:1])
    assert "no Sentinel lists it" in told(observed_lease(unknown), NOW).members[1].problem
    stray = observed_lease(node="r2", left_s=None, routes=(VipView("vip x", present=True),))
    assert told(stray, NOW).members[1].problem == "it holds vip x but is not the master's host"
    missing = observed_lease(routes=(VipView("vip x", present=False),))
    assert told(missing, NOW).members[0].problem == "vip x is not assigned"


def test_whom_sentinel_would_choose() -> None:
    explained = explanation_of(observed_lease())
    assert (explained.failover_possible, explained.heirs, explained.rejected) == (True, ("r2",), ())
    down = explanation_of(observed_lease(replace(VIEW, instances=REDIS[:1])))
    assert (down.failover_possible, down.blocking) == (False, ("no replica is eligible for promotion",))


def test_as_what_a_redis_may_be_used() -> None:
    assert serves_of(observed_lease()).leader
    assert serves_of(observed_lease(node="r2", left_s=None)).replica
    dead = replace(VIEW, instances=(replace(REDIS[0], is_down=True), REDIS[1]))
    assert told(observed_lease(dead), NOW).lease_remaining_s is None
    for nothing in (
        observed_lease(dead),
        observed_lease(left_s=None),
        observed_lease(node="eye", left_s=None),
        observed_lease(GONE, node="r2", left_s=None),
    ):
        served = serves_of(nothing)
        assert (served.leader, served.replica) == (False, False)
        assert served.sentence


def test_whether_the_master_takes_writes() -> None:
    well = told(observed_lease())
    assert (well.writes.taken, well.writes.node, well.heirs) == (True, "r1", ("r2",))  # type: ignore[union-attr]
    assert well.verdict is not None
    assert well.verdict.sentence == "cache: healthy (primary: r1)"
    dead = told(observed_lease(replace(VIEW, instances=(replace(REDIS[0], is_down=True), REDIS[1])))).verdict
    assert dead is not None
    assert dead.line.startswith("cache: WRITE OUTAGE for 0 s; r1: the Sentinels cannot reach it")
    assert told(observed_lease(GONE)).writes.taken is None  # type: ignore[union-attr]

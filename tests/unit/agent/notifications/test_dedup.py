from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from random import Random

import pytest

from agent.decision.event_kind import ConditionKind
from agent.notifications.conditions import AlertCondition
from agent.notifications.dedup import (
    EVENT_BATCH_DELAY_S,
    MAX_NOTIFIED,
    ChannelTiming,
    DueNotices,
    NotifiedProblem,
    NotifierInput,
    ObservedCondition,
    PendingEvent,
    RateLimit,
    due_notices,
    restart_observations,
    update_observations,
)
from agent.notifications.notices import Notice, Stage
from agent.reporting.status import Level
from agent.toolkit.instant import Instant
from tests.unit.agent.reporting.samples import WALL_S, at

TIMING = ChannelTiming(after_s=10.0, repeat_s=3600.0)
WRITE_OUTAGE = AlertCondition(
    ConditionKind.NO_WRITES, "main", is_failing=True, resolved_text="main takes writes again", level=Level.BAD, sentence="main takes none"
)
WEB_FAILURE = AlertCondition(ConditionKind.CHECK, "web", is_failing=True, resolved_text="web is well again", sentence="web is unhealthy")
NOW_S = 10_000.0
LEADER_CHANGE = Notice("leader.changed", "main", Stage.HAPPENED, Level.FAIR, "pg2 leads", WALL_S)


def due_after(
    durations_s: Mapping[AlertCondition, float],
    notified: Mapping[str, tuple[NotifiedProblem, Instant]] | None = None,
    events: tuple[PendingEvent, ...] = (),
    reachable: tuple[str, ...] = ("pg1", "pg2"),
) -> DueNotices | None:
    """Return the notices that are due on pg1 when each condition has been in its state for the given time."""
    observations = {
        condition.key: update_observations({}, (replace(condition, is_failing=bool(condition.is_failing)),), at(NOW_S - seconds))[
            condition.key
        ]
        for condition, seconds in durations_s.items()
    }
    conditions = {condition.key: condition for condition in durations_s}
    return due_notices(
        TIMING, NotifierInput("pg1", frozenset(reachable), conditions, observations, notified or {}, at(NOW_S), WALL_S), events
    )


def stages_of(due: DueNotices | None) -> list[tuple[str, str]]:
    return [] if due is None else [(notice.subject, notice.stage.value) for notice in due.notices]


def test_outage_is_notified_after_the_short_delay_and_a_check_after_a_longer_one() -> None:
    assert due_after({WRITE_OUTAGE: 9.9, WEB_FAILURE: 59.9}) is None
    assert stages_of(due_after({WRITE_OUTAGE: 10.0})) == [("main", "began")]
    assert stages_of(due_after({WEB_FAILURE: 60.0})) == [("web", "began")]


@pytest.mark.parametrize(
    ("age_s", "observed_s", "is_due"), [(60.0, 30.0, True), (59.9, 35.0, False), (9999.0, 29.9, False), (0.0, 60.0, True)]
)
def test_the_time_that_confirmed_a_failed_precondition_counts_for_up_to_half_of_the_delay(age_s, observed_s, is_due) -> None:
    at_risk = AlertCondition(ConditionKind.AT_RISK, "main", is_failing=True, resolved_text="well", sentence="at risk", for_s=age_s)
    assert (due_after({at_risk: observed_s}) is not None) == is_due


def test_pending_problem_is_sent_early_along_with_another_notification() -> None:
    assert stages_of(due_after({WEB_FAILURE: 5.0, WRITE_OUTAGE: 10.0})) == [("main", "began"), ("web", "began")]
    assert stages_of(due_after({WEB_FAILURE: 4.9, WRITE_OUTAGE: 10.0})) == [("main", "began")]
    fresh = PendingEvent(LEADER_CHANGE, at(NOW_S))
    assert due_after({WEB_FAILURE: 30.0}, events=(fresh,)) is None
    assert stages_of(due_after({WEB_FAILURE: 30.0}, events=(replace(fresh, at=at(NOW_S - EVENT_BATCH_DELAY_S)),))) == [
        ("main", "happened"),
        ("web", "began"),
    ]


def test_outage_that_is_not_due_joins_only_another_outage() -> None:
    other = replace(WRITE_OUTAGE, subject="cache")
    assert stages_of(due_after({WRITE_OUTAGE: 6, WEB_FAILURE: 61})) == [("web", "began")]
    assert stages_of(due_after({WRITE_OUTAGE: 6, other: 11})) == [("main", "began"), ("cache", "began")]


def test_resolution_is_sent_by_the_node_that_sent_the_alert_unless_it_is_unreachable() -> None:
    resolved = replace(WRITE_OUTAGE, is_failing=False)
    mine, theirs = (NotifiedProblem(node, WALL_S - 100) for node in ("pg1", "pg2"))
    over = due_after({resolved: 10.0}, {resolved.key: (mine, at(0))})
    assert over is not None
    assert (stages_of(over), over.notices[0].sentence, over.notified) == (
        [("main", "over")],
        "main takes writes again after 90 s of downtime",
        {},
    )
    assert due_after({resolved: 9.9}, {resolved.key: (mine, at(0))}) is None
    assert due_after({resolved: 10.0}, {resolved.key: (theirs, at(0))}) is None
    assert stages_of(due_after({resolved: 10.0}, {resolved.key: (theirs, at(0))}, reachable=("pg1",))) == [("main", "over")]


def test_lasting_problem_is_notified_again_after_the_repeat_interval() -> None:
    notified = NotifiedProblem("pg1", WALL_S - 7200)
    assert due_after({WEB_FAILURE: 7200.0}, {WEB_FAILURE.key: (notified, at(NOW_S - 3599))}) is None
    again = due_after({WEB_FAILURE: 7200.0}, {WEB_FAILURE.key: (notified, at(NOW_S - 3600))})
    assert again is not None
    assert (stages_of(again), again.notified[WEB_FAILURE.key]) == ([("web", "lasts")], replace(notified, times=2))


def test_problem_removed_from_the_configuration_is_dropped_without_a_notice() -> None:
    gone = due_after(
        {WRITE_OUTAGE: 10.0},
        {"check.changed/old": (NotifiedProblem("pg1", WALL_S), at(0)), "check.changed/new": (NotifiedProblem("pg2", WALL_S), at(0))},
    )
    assert gone is not None
    assert (stages_of(gone), set(gone.notified)) == ([("main", "began")], {WRITE_OUTAGE.key, "check.changed/new"})


def test_urgent_problems_come_first_when_there_are_too_many() -> None:
    checks = {replace(WEB_FAILURE, subject=f"web{number}"): 60.0 for number in range(MAX_NOTIFIED + 5)}
    due = due_after({**checks, WRITE_OUTAGE: 10.0})
    assert due is not None
    assert (len(due.notified), due.notices[0].subject) == (MAX_NOTIFIED, "main")


def test_last_quarter_of_the_rate_limit_is_reserved_for_urgent_messages() -> None:
    limit = RateLimit(8, 3600.0)
    sent = [at(NOW_S - minutes * 60) for minutes in range(6)]
    assert limit.delay_s(sent[1:], at(NOW_S), is_urgent=False) == 0
    assert limit.delay_s(sent, at(NOW_S), is_urgent=False) == 3300, "when the oldest of them is an hour old"
    assert limit.delay_s(sent, at(NOW_S), is_urgent=True) == 0
    assert limit.delay_s([*sent, *sent], at(NOW_S), is_urgent=True) > 0


def test_unknown_result_leaves_the_observation_unchanged() -> None:
    first = update_observations({}, (WRITE_OUTAGE,), at(1))
    assert update_observations(first, (replace(WRITE_OUTAGE, is_failing=None),), at(2)) == first
    assert update_observations(first, (replace(WRITE_OUTAGE, is_failing=False),), at(2)) == {
        WRITE_OUTAGE.key: ObservedCondition(is_failing=False, since=at(2))
    }
    assert update_observations({}, (replace(WRITE_OUTAGE, is_failing=None),), at(2)) == {}


# ------------------------------------------------------------------ several nodes that write in turn


@dataclass
class Node:
    """A node that sees the condition `delay_s` late, with its last copy of the log of sent notifications."""

    name: str
    delay_s: int
    observations: dict[str, ObservedCondition] = field(default_factory=dict)
    notified: dict[str, NotifiedProblem] = field(default_factory=dict)
    first_seen_at: dict[NotifiedProblem, Instant] = field(default_factory=dict)
    version: int = 0


@pytest.mark.parametrize("seed", [*range(10), *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(10, 60))])
def test_each_problem_is_notified_and_resolved_once_despite_delays_and_node_failures(seed: int) -> None:
    """Nodes see the condition late or not at all, one may always see it as healthy, and one may die.

    They write in turn, and a write that is based on an outdated read is refused.
    """
    random = Random(seed)  # noqa: S311 - test data
    nodes = [Node(name, random.randrange(16)) for name in ("pg1", "pg2", "pg3")]
    always_healthy_node = random.choice(["pg1", "nobody"])
    stored: dict[str, NotifiedProblem] = {}
    version = 0
    stages = []
    is_failing = False
    failing_by_second: list[bool] = []
    flips = {random.randrange(600) for _ in range(random.randrange(12))}
    death_second = random.choice([random.randrange(600), 10_000])
    for second in range(900):
        is_failing ^= second in flips
        failing_by_second.append(is_failing)
        if second == death_second:
            nodes.pop(random.randrange(3))
        reachable = frozenset(node.name for node in nodes) if second > death_second + 15 else frozenset({"pg1", "pg2", "pg3"})
        for node in random.sample(nodes, len(nodes)):
            now = at(second)
            has_result = random.random() > 0.1
            condition = replace(
                WRITE_OUTAGE,
                is_failing=failing_by_second[max(0, second - node.delay_s)] and node.name != always_healthy_node if has_result else None,
            )
            if random.random() < 0.7:  # otherwise it has not read the latest log yet
                node.observations = restart_observations(node.observations, node.notified, stored, now)
                node.notified = dict(stored)
                node.version = version
            node.observations = update_observations(node.observations, (condition,), now)
            node.first_seen_at = {problem: node.first_seen_at.get(problem, now) for problem in node.notified.values()}
            notified = {key: (problem, node.first_seen_at[problem]) for key, problem in node.notified.items()}
            notifier_input = NotifierInput(
                node.name, reachable, {condition.key: condition}, node.observations, notified, now, WALL_S + second
            )
            due = due_notices(ChannelTiming(10.0, 10_000.0), notifier_input, ())
            if due is not None and node.version == version:
                stages += [notice.stage for notice in due.notices]
                stored = dict(due.notified)
                version = version + 1
                node.notified = dict(stored)
                node.version = version
    assert stages == [Stage.BEGAN, Stage.OVER] * (len(stages) // 2) + [Stage.BEGAN] * (len(stages) % 2)
    assert (stages[-1:] == [Stage.BEGAN]) is is_failing, "the last notification matches the final state"
    outages = sum(after and not before for before, after in pairwise([False, *failing_by_second]))
    assert stages.count(Stage.BEGAN) <= outages + (death_second < 900), "a node that takes over may notify once more"


def test_degraded_check_that_becomes_unhealthy_is_notified_exactly_once_more() -> None:
    degraded = replace(WEB_FAILURE, is_down=False)
    critical = replace(WEB_FAILURE, level=Level.BAD)
    phases = [(100, degraded), (5, critical), (20, degraded), (30, critical), (30, degraded), (30, critical)]
    observations = {}
    notified = {}
    sent = []
    for second, condition in enumerate(condition for seconds, condition in phases for _ in range(seconds)):
        observations = update_observations(observations, (condition,), at(second))
        due = due_notices(
            TIMING, NotifierInput("pg1", frozenset(), {WEB_FAILURE.key: condition}, observations, notified, at(second), WALL_S), ()
        )
        if due is not None:
            notified = {key: (problem, at(second)) for key, problem in due.notified.items()}
            sent += [(second, notice.stage, notice.level) for notice in due.notices]
    assert sent == [(60, Stage.BEGAN, Level.FAIR), (135, Stage.BEGAN, Level.BAD)]

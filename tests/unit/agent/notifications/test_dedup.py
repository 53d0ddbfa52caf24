from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from random import Random

import pytest

from agent.decision.event_kind import ConditionKind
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
from agent.notifications.troubles import AlertCondition
from agent.reporting.status import Level
from agent.toolkit.instant import Instant
from tests.unit.agent.reporting.samples import WALL_S, at

RULES = ChannelTiming(after_s=10.0, repeat_s=3600.0)
WRITES = AlertCondition(
    ConditionKind.NO_WRITES, "main", is_failing=True, resolved_text="main takes writes again", level=Level.BAD, sentence="main takes none"
)
WEB = AlertCondition(ConditionKind.CHECK, "web", is_failing=True, resolved_text="web is well again", sentence="web is unhealthy")
NOW_S = 10_000.0
CHANGED = Notice("leader.changed", "main", Stage.HAPPENED, Level.FAIR, "pg2 leads", WALL_S)


def told(
    lasted_s: Mapping[AlertCondition, float],
    known: Mapping[str, tuple[NotifiedProblem, Instant]] | None = None,
    happenings: tuple[PendingEvent, ...] = (),
    living: tuple[str, ...] = ("pg1", "pg2"),
) -> DueNotices | None:
    """Return the notices that are due on pg1 when each condition has been in its state for the given time."""
    seen = {
        each.key: update_observations({}, (replace(each, is_failing=bool(each.is_failing)),), at(NOW_S - seconds))[each.key]
        for each, seconds in lasted_s.items()
    }
    standings = {each.key: each for each in lasted_s}
    return due_notices(RULES, NotifierInput("pg1", frozenset(living), standings, seen, known or {}, at(NOW_S), WALL_S), happenings)


def said(telling: DueNotices | None) -> list[tuple[str, str]]:
    return [] if telling is None else [(notice.subject, notice.stage.value) for notice in telling.notices]


def test_an_outage_is_told_at_once_and_the_rest_has_time_to_pass_by_itself() -> None:
    assert told({WRITES: 9.9, WEB: 59.9}) is None
    assert said(told({WRITES: 10.0})) == [("main", "began")]
    assert said(told({WEB: 60.0})) == [("web", "began")]


def test_what_has_lasted_for_a_while_comes_along() -> None:
    assert said(told({WEB: 5.0, WRITES: 10.0})) == [("main", "began"), ("web", "began")]
    assert said(told({WEB: 4.9, WRITES: 10.0})) == [("main", "began")]
    fresh = PendingEvent(CHANGED, at(NOW_S))
    assert told({WEB: 30.0}, happenings=(fresh,)) is None
    assert said(told({WEB: 30.0}, happenings=(replace(fresh, at=at(NOW_S - EVENT_BATCH_DELAY_S)),))) == [
        ("main", "happened"),
        ("web", "began"),
    ]


def test_whoever_told_it_tells_the_end_or_another_one_if_that_is_gone() -> None:
    well = replace(WRITES, is_failing=False)
    mine, theirs = (NotifiedProblem(node, WALL_S - 100) for node in ("pg1", "pg2"))
    over = told({well: 10.0}, {well.key: (mine, at(0))})
    assert over is not None
    assert (said(over), over.notices[0].sentence, over.notified) == (
        [("main", "over")],
        "main takes writes again after 90 s of downtime",
        {},
    )
    assert told({well: 9.9}, {well.key: (mine, at(0))}) is None
    assert told({well: 10.0}, {well.key: (theirs, at(0))}) is None
    assert said(told({well: 10.0}, {well.key: (theirs, at(0))}, living=("pg1",))) == [("main", "over")]


def test_what_lasts_is_repeated() -> None:
    known = NotifiedProblem("pg1", WALL_S - 7200)
    assert told({WEB: 7200.0}, {WEB.key: (known, at(NOW_S - 3599))}) is None
    again = told({WEB: 7200.0}, {WEB.key: (known, at(NOW_S - 3600))})
    assert again is not None
    assert (said(again), again.notified[WEB.key]) == ([("web", "lasts")], replace(known, times=2))


def test_what_the_file_has_no_more_is_forgotten_without_a_word() -> None:
    gone = told(
        {WRITES: 10.0},
        {"check.changed/old": (NotifiedProblem("pg1", WALL_S), at(0)), "check.changed/new": (NotifiedProblem("pg2", WALL_S), at(0))},
    )
    assert gone is not None
    assert (said(gone), set(gone.notified)) == ([("main", "began")], {WRITES.key, "check.changed/new"})


def test_of_too_many_troubles_the_urgent_ones_are_told() -> None:
    checks = {replace(WEB, subject=f"web{number}"): 60.0 for number in range(MAX_NOTIFIED + 5)}
    telling = told({**checks, WRITES: 10.0})
    assert telling is not None
    assert (len(telling.notified), telling.notices[0].subject) == (MAX_NOTIFIED, "main")


def test_the_last_quarter_is_kept_for_an_outage() -> None:
    limit = RateLimit(8, 3600.0)
    sent = [at(NOW_S - minutes * 60) for minutes in range(6)]
    assert limit.delay_s(sent[1:], at(NOW_S), is_urgent=False) == 0
    assert limit.delay_s(sent, at(NOW_S), is_urgent=False) == 3300, "when the oldest of them is an hour old"
    assert limit.delay_s(sent, at(NOW_S), is_urgent=True) == 0
    assert limit.delay_s([*sent, *sent], at(NOW_S), is_urgent=True) > 0


def test_where_nobody_can_tell_it_stays_as_it_was() -> None:
    first = update_observations({}, (WRITES,), at(1))
    assert update_observations(first, (replace(WRITES, is_failing=None),), at(2)) == first
    assert update_observations(first, (replace(WRITES, is_failing=False),), at(2)) == {
        WRITES.key: ObservedCondition(is_failing=False, since=at(2))
    }
    assert update_observations({}, (replace(WRITES, is_failing=None),), at(2)) == {}


# ------------------------------------------------------------------ several nodes that write in turn


@dataclass
class Node:
    """A node that sees the condition `delay_s` late, with its last copy of the log of sent notifications."""

    name: str
    late_s: int
    seen: dict[str, ObservedCondition] = field(default_factory=dict)
    known: dict[str, NotifiedProblem] = field(default_factory=dict)
    dated: dict[NotifiedProblem, Instant] = field(default_factory=dict)
    version: int = 0


@pytest.mark.parametrize("seed", range(60))
def test_people_hear_each_trouble_begin_and_end_once_whatever_nodes_see_and_who_dies(seed: int) -> None:
    """Nodes see the condition late or not at all, one may always see it as healthy, and one may die.

    They write in turn, and a write that is based on an outdated read is refused.
    """
    random = Random(seed)  # noqa: S311 - test data
    nodes = [Node(name, random.randrange(16)) for name in ("pg1", "pg2", "pg3")]
    optimist = random.choice(["pg1", "nobody"])
    stored: dict[str, NotifiedProblem] = {}
    version = 0
    heard = []
    is_ill = False
    world: list[bool] = []
    flips = {random.randrange(600) for _ in range(random.randrange(12))}
    death = random.choice([random.randrange(600), 10_000])
    for second in range(900):
        is_ill ^= second in flips
        world.append(is_ill)
        if second == death:
            nodes.pop(random.randrange(3))
        living = frozenset(node.name for node in nodes) if second > death + 15 else frozenset({"pg1", "pg2", "pg3"})
        for node in random.sample(nodes, len(nodes)):
            now = at(second)
            knows = random.random() > 0.1
            standing = replace(WRITES, is_failing=world[max(0, second - node.late_s)] and node.name != optimist if knows else None)
            if random.random() < 0.7:  # otherwise it has not read the latest log yet
                node.seen = restart_observations(node.seen, node.known, stored, now)
                node.known = dict(stored)
                node.version = version
            node.seen = update_observations(node.seen, (standing,), now)
            node.dated = {each: node.dated.get(each, now) for each in node.known.values()}
            known = {key: (each, node.dated[each]) for key, each in node.known.items()}
            observed_lease = NotifierInput(node.name, living, {standing.key: standing}, node.seen, known, now, WALL_S + second)
            telling = due_notices(ChannelTiming(10.0, 10_000.0), observed_lease, ())
            if telling is not None and node.version == version:
                heard += [notice.stage for notice in telling.notices]
                stored = dict(telling.notified)
                version = version + 1
                node.known = dict(stored)
                node.version = version
    assert heard == [Stage.BEGAN, Stage.OVER] * (len(heard) // 2) + [Stage.BEGAN] * (len(heard) % 2)
    assert (heard[-1:] == [Stage.BEGAN]) is is_ill, "the last notification matches the final state"
    outages = sum(after and not before for before, after in pairwise([False, *world]))
    assert heard.count(Stage.BEGAN) <= outages + (death < 900), "a node that takes over may notify once more"


def test_a_degraded_check_is_notified_again_once_when_it_stays_unhealthy() -> None:
    degraded = replace(WEB, is_down=False)
    critical = replace(WEB, level=Level.BAD)
    phases = [(100, degraded), (5, critical), (20, degraded), (30, critical), (30, degraded), (30, critical)]
    seen = {}
    known = {}
    sent = []
    for second, condition in enumerate(condition for seconds, condition in phases for _ in range(seconds)):
        seen = update_observations(seen, (condition,), at(second))
        telling = due_notices(RULES, NotifierInput("pg1", frozenset(), {WEB.key: condition}, seen, known, at(second), WALL_S), ())
        if telling is not None:
            known = {key: (each, at(second)) for key, each in telling.notified.items()}
            sent += [(second, notice.stage, notice.level) for notice in telling.notices]
    assert sent == [(60, Stage.BEGAN, Level.FAIR), (135, Stage.BEGAN, Level.BAD)]

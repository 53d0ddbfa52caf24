"""Tests how the state of a Sentinel group is derived from the Sentinels' reports."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.decision.situation import SentinelSituation
from agent.engines.sentinel.rules import (
    MAX_DISAGREEMENT_S,
    REJECTION_GRACE_S,
    Choice,
    PollOutcome,
    RedisView,
    SentinelView,
    choose,
    evaluate,
    majority_of,
    newest_view,
    rank_members,
)
from agent.toolkit.instant import NANOSECONDS, Instant

NOW = Instant(1000 * NANOSECONDS, 1000 * NANOSECONDS)
A = "192.0.2.1:6379"
B = "192.0.2.2:6379"
C = "192.0.2.3:6379"
ELSEWHERE = "192.0.2.9:6379"
MEMBERS = {A: "redis1", B: "redis2", C: "redis3"}
REPLICAS = tuple(
    RedisView(address, is_down=False, is_linked=True, priority=priority, offset_bytes=offset_bytes, last_reply_s=0.1)
    for address, priority, offset_bytes in ((A, 0, 0), (B, 100, 700), (C, 100, 900))
)


def names(master: str, epoch: int = 1, **others: object) -> SentinelView:
    """Return the view of a Sentinel that reported `master` 0.1 s ago."""
    view = SentinelView("s", PollOutcome.RESPONDED, NOW.after(-0.1), NOW.after(-60), "", master, epoch, sentinels=3, instances=REPLICAS)
    return replace(view, **others)  # type: ignore[arg-type]


def mute(hearing: PollOutcome = PollOutcome.UNREACHABLE) -> SentinelView:
    return SentinelView("s", hearing, NOW.after(-0.1), NOW.after(-60), "no answer in time")


def situation(*views: SentinelView, before: Choice | None = None) -> SentinelSituation:
    return evaluate(views, MEMBERS, before, NOW).situation


BEFORE = Choice(A, 1, NOW.after(-1), NOW.after(-1))


def test_all_agree() -> None:
    verdict = evaluate((names(A), names(A), names(A)), MEMBERS, None, NOW)
    assert (verdict.situation, verdict.leader, verdict.obstacles) == (SentinelSituation.AGREED, "redis1", ())
    assert verdict.choice == Choice(A, 1, NOW.after(-0.1), NOW)
    assert verdict.sentence == "3 of 3 Sentinels report redis1 (192.0.2.1:6379) as the master"


def test_a_refusal_speaks_for_the_master_of_before_only_for_a_while() -> None:
    refused = (mute(PollOutcome.REJECTED),) * 3
    agreed = NOW.after(-REJECTION_GRACE_S + 1)
    assert choose(refused, replace(BEFORE, majority_at=agreed), NOW) is not None
    assert choose(refused, replace(BEFORE, majority_at=agreed.after(-1)), NOW) is None
    assert choose((*refused[:1], names(A), names(A)), replace(BEFORE, majority_at=agreed.after(-1)), NOW) is not None


def test_a_majority_decides_and_the_rest_is_heard_of_late() -> None:
    news = names(B, 2, since=NOW)
    assert situation(news, names(A), names(A), before=BEFORE) is SentinelSituation.SWITCHING
    verdict = evaluate((news, news, names(A)), MEMBERS, BEFORE, NOW)
    assert (verdict.leader, verdict.choice and verdict.choice.epoch) == ("redis2", 2)


def test_one_sentinel_alone_moves_nothing_however_new_its_epoch() -> None:
    verdict = evaluate((names(B, 99, since=NOW), names(A), names(A)), MEMBERS, BEFORE, NOW)
    assert verdict.leader == "redis1"


def test_what_lasts_is_no_failover_but_a_disagreement() -> None:
    late = names(B, 2, since=NOW.after(-MAX_DISAGREEMENT_S - 1))
    verdict = evaluate((late, names(A), names(A)), MEMBERS, BEFORE, NOW)
    assert (verdict.situation, verdict.leader) == (SentinelSituation.DISAGREED, "redis1")
    assert "s reports 192.0.2.2:6379" in verdict.sentence
    assert evaluate((late, names(A), names(C)), MEMBERS, BEFORE, NOW).choice is None


@pytest.mark.parametrize("flag", ["is_down", "is_failing_over"])
def test_a_failover_is_under_way(flag: str) -> None:
    assert situation(names(A, **{flag: True}), names(A), names(A)) is SentinelSituation.SWITCHING


def test_without_a_majority_nobody_new_is_believed() -> None:
    verdict = evaluate((names(A), mute(), mute()), MEMBERS, None, NOW)
    assert (verdict.situation, verdict.choice) == (SentinelSituation.UNHEARD, None)
    assert "only 1 of 3 Sentinels respond (2 required); the master is unknown" in verdict.sentence
    assert verdict.obstacles == ("only 1 of 3 Sentinels respond (2 required)",)


@pytest.mark.parametrize(
    ("views", "stands"),
    [
        ((names(A), mute(PollOutcome.REJECTED), mute()), True),
        ((mute(PollOutcome.REJECTED), mute(PollOutcome.REJECTED), mute(PollOutcome.REJECTED)), True),
        ((names(A), mute(), mute()), False),
        ((mute(), mute(), mute(PollOutcome.REJECTED)), False),
        ((names(A), names(B, 2), mute()), False),
        ((names(A), mute()), True),
        ((mute(), mute()), False),
    ],
)
def test_the_old_choice_stands_while_nobody_can_have_agreed_on_another(views: tuple[SentinelView, ...], stands: bool) -> None:
    """The choice is dropped once enough Sentinels for a failover may have agreed on another master."""
    assert (choose(views, BEFORE, NOW) is not None) is stands


def test_it_stands_by_the_moment_at_which_enough_were_asked() -> None:
    asked = [names(A, queried_at=NOW.after(-age_s)) for age_s in (3.0, 0.5, 1.0)]
    found = choose(tuple(asked), None, NOW)
    assert found is not None
    assert found.confirmed_at == NOW.after(-1.0)


@pytest.mark.parametrize("listed", range(1, 8))
def test_a_majority_and_those_that_keep_a_choice_exclude_each_other(listed: int) -> None:
    for for_it in range(listed + 1):
        views = tuple([names(A)] * for_it + [names(B, 2)] * (listed - for_it))
        stays = choose(views, BEFORE, NOW)
        assert (stays is not None and stays.address == A) == (listed - for_it < majority_of(listed))


def test_a_master_that_is_no_member() -> None:
    verdict = evaluate((names(ELSEWHERE),) * 3, MEMBERS, None, NOW)
    assert (verdict.situation, verdict.leader) == (SentinelSituation.UNKNOWN_MASTER, None)
    assert "192.0.2.9:6379 as the master, but no member" in verdict.sentence


def test_what_keeps_a_failover_from_being_agreed_upon() -> None:
    refusal = "NOQUORUM 1 usable Sentinels"
    verdict = evaluate((names(A, refusal=refusal), names(A, refusal=refusal), names(A)), MEMBERS, None, NOW)
    assert (verdict.situation, verdict.leader, verdict.obstacles) == (SentinelSituation.NO_QUORUM, "redis1", (refusal,))


def test_tilt() -> None:
    verdict = evaluate((names(A, is_tilted=True), names(A, is_tilted=True), names(A)), MEMBERS, None, NOW)
    assert (verdict.situation, verdict.obstacles) == (SentinelSituation.TILTED, ("too many Sentinels are in TILT mode",))
    assert verdict.leader == "redis1"


def test_an_even_number() -> None:
    assert situation(*[names(A, sentinels=4)] * 4) is SentinelSituation.EVEN
    assert situation(*[names(A, sentinels=2)] * 2) is SentinelSituation.EVEN


@pytest.mark.parametrize(("known", "hint"), [(5, True), (2, False)])
def test_another_number_than_the_file_says(known: int, hint: bool) -> None:
    verdict = evaluate((names(A, sentinels=known),) * 3, MEMBERS, None, NOW)
    assert verdict.situation is SentinelSituation.UNLISTED
    assert ("SENTINEL RESET" in verdict.sentence) is hint


# ------------------------------------------------------------------ failover candidates


def test_heirs_in_sentinels_order() -> None:
    ready, rejected = rank_members((names(A),) * 3, BEFORE, MEMBERS)
    assert (ready, rejected) == (("redis3", "redis2"), {})  # at equal priority, the higher offset comes first


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"is_down": True}, "the Sentinels cannot reach it"),
        ({"is_stale": True}, "its link to the master has been down for too long"),
        ({"priority": 0}, "its replica-priority is 0"),
        ({"address": ELSEWHERE}, "no Sentinel lists it as a replica of this master"),
    ],
)
def test_who_would_not_be_chosen(change: dict[str, object], why: str) -> None:
    instances = (*REPLICAS[:2], replace(REPLICAS[2], **change))  # type: ignore[arg-type]
    assert rank_members((names(A, instances=instances),), BEFORE, MEMBERS) == (("redis2",), {"redis3": why})


def test_nobody_could_take_over() -> None:
    verdict = evaluate((names(A, instances=REPLICAS[:1]),) * 3, MEMBERS, None, NOW)
    assert verdict.obstacles == ("no replica is eligible for promotion",)


def test_whose_sight_counts() -> None:
    old = names(A, queried_at=NOW.after(-2))
    new = names(A)
    assert newest_view((names(B), old, new, mute()), BEFORE) is new
    assert newest_view((mute(),), None) is None

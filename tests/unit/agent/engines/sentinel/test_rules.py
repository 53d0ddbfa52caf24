"""Tests how the state of a Sentinel group is derived from the Sentinels' reports."""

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
ADDRESS_1 = "192.0.2.1:6379"
ADDRESS_2 = "192.0.2.2:6379"
ADDRESS_3 = "192.0.2.3:6379"
NON_MEMBER = "192.0.2.9:6379"
MEMBERS = {ADDRESS_1: "redis1", ADDRESS_2: "redis2", ADDRESS_3: "redis3"}
REPLICAS = tuple(
    RedisView(address, is_down=False, is_linked=True, priority=priority, offset_bytes=offset_bytes, last_reply_s=0.1)
    for address, priority, offset_bytes in ((ADDRESS_1, 0, 0), (ADDRESS_2, 100, 700), (ADDRESS_3, 100, 900))
)


def reporting(master: str, epoch: int = 1, **overrides: object) -> SentinelView:
    """Return the view of a Sentinel that reported `master` 0.1 s ago."""
    view = SentinelView("s", PollOutcome.RESPONDED, NOW.after(-0.1), NOW.after(-60), "", master, epoch, sentinels=3, instances=REPLICAS)
    return replace(view, **overrides)  # type: ignore[arg-type]


def unavailable(outcome: PollOutcome = PollOutcome.UNREACHABLE) -> SentinelView:
    return SentinelView("s", outcome, NOW.after(-0.1), NOW.after(-60), "no answer in time")


def situation(*views: SentinelView, previous: Choice | None = None) -> SentinelSituation:
    return evaluate(views, MEMBERS, previous, NOW).situation


PREVIOUS_CHOICE = Choice(ADDRESS_1, 1, NOW.after(-1), NOW.after(-1))


def test_unanimous_sentinels_give_the_agreed_state_and_a_leader() -> None:
    verdict = evaluate((reporting(ADDRESS_1), reporting(ADDRESS_1), reporting(ADDRESS_1)), MEMBERS, None, NOW)
    assert (verdict.situation, verdict.leader, verdict.obstacles) == (SentinelSituation.AGREED, "redis1", ())
    assert verdict.choice == Choice(ADDRESS_1, 1, NOW.after(-0.1), NOW)
    assert verdict.sentence == "3 of 3 Sentinels report redis1 (192.0.2.1:6379) as the master"


def test_refused_connections_keep_the_previous_master_only_for_a_grace_period() -> None:
    refused = (unavailable(PollOutcome.REJECTED),) * 3
    majority_at = NOW.after(-REJECTION_GRACE_S + 1)
    assert choose(refused, replace(PREVIOUS_CHOICE, majority_at=majority_at), NOW) is not None
    assert choose(refused, replace(PREVIOUS_CHOICE, majority_at=majority_at.after(-1)), NOW) is None
    assert (
        choose((*refused[:1], reporting(ADDRESS_1), reporting(ADDRESS_1)), replace(PREVIOUS_CHOICE, majority_at=majority_at.after(-1)), NOW)
        is not None
    )


def test_new_master_is_chosen_only_when_a_majority_reports_it() -> None:
    new_master = reporting(ADDRESS_2, 2, since=NOW)
    assert situation(new_master, reporting(ADDRESS_1), reporting(ADDRESS_1), previous=PREVIOUS_CHOICE) is SentinelSituation.SWITCHING
    verdict = evaluate((new_master, new_master, reporting(ADDRESS_1)), MEMBERS, PREVIOUS_CHOICE, NOW)
    assert (verdict.leader, verdict.choice and verdict.choice.epoch) == ("redis2", 2)


def test_single_sentinel_cannot_change_the_leader_even_with_a_higher_epoch() -> None:
    verdict = evaluate((reporting(ADDRESS_2, 99, since=NOW), reporting(ADDRESS_1), reporting(ADDRESS_1)), MEMBERS, PREVIOUS_CHOICE, NOW)
    assert verdict.leader == "redis1"


def test_sentinel_that_keeps_reporting_another_master_counts_as_disagreement_and_not_failover() -> None:
    dissenting = reporting(ADDRESS_2, 2, since=NOW.after(-MAX_DISAGREEMENT_S - 1))
    verdict = evaluate((dissenting, reporting(ADDRESS_1), reporting(ADDRESS_1)), MEMBERS, PREVIOUS_CHOICE, NOW)
    assert (verdict.situation, verdict.leader) == (SentinelSituation.DISAGREED, "redis1")
    assert "s reports 192.0.2.2:6379" in verdict.sentence
    assert evaluate((dissenting, reporting(ADDRESS_1), reporting(ADDRESS_3)), MEMBERS, PREVIOUS_CHOICE, NOW).choice is None


@pytest.mark.parametrize("flag", ["is_down", "is_failing_over"])
def test_state_is_switching_if_a_sentinel_reports_the_master_down_or_failing_over(flag: str) -> None:
    assert situation(reporting(ADDRESS_1, **{flag: True}), reporting(ADDRESS_1), reporting(ADDRESS_1)) is SentinelSituation.SWITCHING


def test_no_new_master_is_chosen_without_a_majority() -> None:
    verdict = evaluate((reporting(ADDRESS_1), unavailable(), unavailable()), MEMBERS, None, NOW)
    assert (verdict.situation, verdict.choice) == (SentinelSituation.UNHEARD, None)
    assert "only 1 of 3 Sentinels respond (2 required); the master is unknown" in verdict.sentence
    assert verdict.obstacles == ("only 1 of 3 Sentinels respond (2 required)",)


@pytest.mark.parametrize(
    ("views", "is_kept"),
    [
        ((reporting(ADDRESS_1), unavailable(PollOutcome.REJECTED), unavailable()), True),
        ((unavailable(PollOutcome.REJECTED), unavailable(PollOutcome.REJECTED), unavailable(PollOutcome.REJECTED)), True),
        ((reporting(ADDRESS_1), unavailable(), unavailable()), False),
        ((unavailable(), unavailable(), unavailable(PollOutcome.REJECTED)), False),
        ((reporting(ADDRESS_1), reporting(ADDRESS_2, 2), unavailable()), False),
        ((reporting(ADDRESS_1), unavailable()), True),
        ((unavailable(), unavailable()), False),
    ],
)
def test_previous_master_is_kept_while_no_majority_can_have_elected_another(views: tuple[SentinelView, ...], is_kept: bool) -> None:
    """The choice is dropped once enough Sentinels for a failover may have agreed on another master."""
    assert (choose(views, PREVIOUS_CHOICE, NOW) is not None) is is_kept


def test_master_confirmation_time_is_that_of_the_oldest_query_in_the_majority() -> None:
    views = [reporting(ADDRESS_1, queried_at=NOW.after(-age_s)) for age_s in (3.0, 0.5, 1.0)]
    choice = choose(tuple(views), None, NOW)
    assert choice is not None
    assert choice.confirmed_at == NOW.after(-1.0)


@pytest.mark.parametrize("sentinel_count", range(1, 8))
def test_previous_master_is_kept_until_a_majority_reports_another(sentinel_count: int) -> None:
    for supporters in range(sentinel_count + 1):
        views = tuple([reporting(ADDRESS_1)] * supporters + [reporting(ADDRESS_2, 2)] * (sentinel_count - supporters))
        choice = choose(views, PREVIOUS_CHOICE, NOW)
        assert (choice is not None and choice.address == ADDRESS_1) == (sentinel_count - supporters < majority_of(sentinel_count))


def test_master_that_is_not_a_member_gives_no_leader() -> None:
    verdict = evaluate((reporting(NON_MEMBER),) * 3, MEMBERS, None, NOW)
    assert (verdict.situation, verdict.leader) == (SentinelSituation.UNKNOWN_MASTER, None)
    assert "192.0.2.9:6379 as the master, but no member" in verdict.sentence


def test_noquorum_replies_are_reported_as_an_obstacle_to_failover() -> None:
    refusal = "NOQUORUM 1 usable Sentinels"
    verdict = evaluate(
        (reporting(ADDRESS_1, refusal=refusal), reporting(ADDRESS_1, refusal=refusal), reporting(ADDRESS_1)), MEMBERS, None, NOW
    )
    assert (verdict.situation, verdict.leader, verdict.obstacles) == (SentinelSituation.NO_QUORUM, "redis1", (refusal,))


def test_majority_in_tilt_mode_is_reported_as_an_obstacle_to_failover() -> None:
    verdict = evaluate(
        (reporting(ADDRESS_1, is_tilted=True), reporting(ADDRESS_1, is_tilted=True), reporting(ADDRESS_1)), MEMBERS, None, NOW
    )
    assert (verdict.situation, verdict.obstacles) == (SentinelSituation.TILTED, ("too many Sentinels are in TILT mode",))
    assert verdict.leader == "redis1"


def test_even_number_of_sentinels_is_reported() -> None:
    assert situation(*[reporting(ADDRESS_1, sentinels=4)] * 4) is SentinelSituation.EVEN
    assert situation(*[reporting(ADDRESS_1, sentinels=2)] * 2) is SentinelSituation.EVEN


@pytest.mark.parametrize(("sentinel_count", "suggests_reset"), [(5, True), (2, False)])
def test_sentinel_count_that_differs_from_the_configuration_is_reported(sentinel_count: int, suggests_reset: bool) -> None:
    verdict = evaluate((reporting(ADDRESS_1, sentinels=sentinel_count),) * 3, MEMBERS, None, NOW)
    assert verdict.situation is SentinelSituation.UNLISTED
    assert ("SENTINEL RESET" in verdict.sentence) is suggests_reset


# ------------------------------------------------------------------ failover candidates


def test_candidates_are_ranked_in_sentinels_order() -> None:
    ready, rejected = rank_members((reporting(ADDRESS_1),) * 3, PREVIOUS_CHOICE, MEMBERS)
    assert (ready, rejected) == (("redis3", "redis2"), {})  # at equal priority, the higher offset comes first


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"is_down": True}, "the Sentinels cannot reach it"),
        ({"is_stale": True}, "its link to the master has been down for too long"),
        ({"priority": 0}, "its replica-priority is 0"),
        ({"address": NON_MEMBER}, "no Sentinel lists it as a replica of this master"),
    ],
)
def test_ineligible_replica_is_rejected_with_the_reason(change: dict[str, object], reason: str) -> None:
    instances = (*REPLICAS[:2], replace(REPLICAS[2], **change))  # type: ignore[arg-type]
    assert rank_members((reporting(ADDRESS_1, instances=instances),), PREVIOUS_CHOICE, MEMBERS) == (("redis2",), {"redis3": reason})


def test_lack_of_an_eligible_replica_is_an_obstacle_to_failover() -> None:
    verdict = evaluate((reporting(ADDRESS_1, instances=REPLICAS[:1]),) * 3, MEMBERS, None, NOW)
    assert verdict.obstacles == ("no replica is eligible for promotion",)


def test_newest_view_is_taken_only_from_sentinels_that_report_the_chosen_master() -> None:
    old = reporting(ADDRESS_1, queried_at=NOW.after(-2))
    new = reporting(ADDRESS_1)
    assert newest_view((reporting(ADDRESS_2), old, new, unavailable()), PREVIOUS_CHOICE) is new
    assert newest_view((unavailable(),), None) is None

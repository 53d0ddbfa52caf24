from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from agent.decision import records
from agent.decision.context import Context
from agent.decision.lease import RESERVED_LSN, Debt, LeaseState, Position, Promotion, Terms
from agent.toolkit.instant import Instant
from tests.scenarios.building import context
from tests.scenarios.words import merge

SYNC: Mapping[str, Any] = {"node": "pg1", "group": {"durability": "sync"}}
GROWN = {"sync_names": ["pg2"], "sync_effective_lsn": 4000, "replicas": [{"name": "pg2", "sync": True}]}


def test_the_first_record() -> None:
    record = records.first_record(context({"lease": "none"}))
    assert (record.epoch, record.sequence, record.holder, record.sync_set) == (1, 1, "pg2", None)
    assert (record.voters, record.votes_needed) == (("pg1", "pg2", "pg3"), 2)


def test_a_group_that_everybody_forgot_begins_above_what_was_voted_in_it() -> None:
    """Found by the simulator: votes from a forgotten epoch 1 counted against the new leader of epoch 1, and could not be withdrawn."""
    record = records.first_record(context({"lease": "none", "votes": {"pg3": {"epoch": 4, "down": True}}}))
    assert (record.epoch, record.promotions[-1].epoch) == (5, 5)


def test_a_group_that_its_members_forgot_begins_above_what_a_witness_remembers() -> None:
    """Otherwise a lost epoch in which no node voted would be used again."""
    remembers = {"pg3": {"highest_epoch": 6}}
    record = records.first_record(context({"lease": "none", "members": remembers, "votes": {"pg3": {"epoch": 4, "down": True}}}))
    assert record.epoch == 7


def test_a_taker_goes_above_every_epoch_it_ever_saw_and_inherits_what_must_not_be_forgotten() -> None:
    given = {"lease": {"state": "vacated", "debts": [[5, "pg3", 4.0]], "paused": False, "heir": "pg2"}, "group": {"durability": "sync"}}
    record = records.takeover_record(context({**given, "highest_epoch": 11}), "why")
    assert (record.epoch, record.holder, record.state, record.heir, record.cause) == (12, "pg2", LeaseState.HELD, None, "why")
    assert record.debts == (Debt(5, "pg3", 4.0),)
    assert record.promotions == (Promotion(7, "pg1", 3, 2, 3000), Promotion(12, "pg2", 4, 3, RESERVED_LSN))
    assert record.sync_set == ()


def test_a_number_is_reserved_however_many_promotions_there_were() -> None:
    """Regression test: after the 32nd promotion the reservation itself was dropped, so no member could be promoted."""
    led = [[epoch, "pg1", epoch + 1, epoch, 100 * epoch] for epoch in range(1, 33)]
    given = {"lease": {"epoch": 32, "promotions": led}, "service": {"position": [33, 9000]}}
    record = records.takeover_record(context(given), "")
    assert (len(record.promotions), record.promotions[-1]) == (records.MAX_PROMOTIONS, Promotion(33, "pg2", 34, 33, RESERVED_LSN))


def test_a_number_that_may_have_been_used_is_not_forgotten() -> None:
    """The leader may have used it and died before recording that. If it were dropped, the next promotion would reuse it."""
    led = [[epoch, "pg1", epoch + 1, epoch, 100 * epoch] for epoch in range(1, 32)]
    given = {"lease": {"epoch": 32, "promotions": [*led, [32, "pg1", 33, 32, 0]]}, "service": {"position": [32, 9000]}}
    assert [p.timeline for p in records.takeover_record(context(given), "").promotions[-3:]] == [32, 33, 34]


def test_a_taker_keeps_who_had_every_write_until_it_has_led() -> None:
    given = {"group": {"durability": "sync"}, "lease": {"sync_set": ["pg2"]}}
    assert records.takeover_record(context(given), "").had_all == ("pg1", "pg2")
    assert records.takeover_record(context({}), "").had_all == ()
    led = {"node": "pg1", "group": {"durability": "sync"}, "lease": {"sync_set": [], "had_all": ["pg1", "pg2"]}}
    assert records.renewed_record(context(led)).had_all == ()
    assert records.renewed_record(context({**led, "service": {"state": "standby"}})).had_all == ("pg1", "pg2")


@pytest.mark.parametrize("state", ["held", "vacated"])
def test_a_holder_that_takes_its_own_lease_back_still_promises_whom_it_did(state: str) -> None:
    given = {"node": "pg1", "group": {"durability": "sync"}, "lease": {"state": state, "sync_set": ["pg3"]}}
    assert records.takeover_record(context(given), "").sync_set == ("pg3",)
    assert records.takeover_record(context({**given, "node": "pg2"}), "").sync_set == ()


def test_a_set_outlives_a_taker_whose_file_says_async_until_that_takes_writes() -> None:
    given = {"group": {"durability": "async"}, "lease": {"sync_set": ["pg3"]}}
    assert records.takeover_record(context({**given, "node": "pg1"}), "").sync_set == ("pg3",)
    assert records.takeover_record(context({**given, "node": "pg2"}), "").sync_set == ()
    assert records.takeover_record(context({"node": "pg2", "group": {"durability": "async"}}), "").sync_set is None


OLD = "the terms of before"
NEW = context({}).group.shared_settings


@pytest.mark.parametrize(
    ("others", "shared"),
    [
        ({"pg3": {"shared": [OLD]}}, OLD),
        ({"pg3": {"shared": [NEW, OLD]}}, NEW),
        ({"pg3": {"shared": [OLD], "heard": "60s ago"}}, OLD),
        ({"pg3": "none"}, NEW),
        ({"pg3": {"shared": [OLD]}, "pg1": {"shared": [NEW]}}, None),
        ({"pg3": {"shared": [OLD]}, "pg1": {"shared": [OLD]}}, OLD),
    ],
)
def test_whoever_takes_over_in_a_rolling_edit_records_the_terms_that_most_others_have(
    others: Mapping[str, Any], shared: str | None
) -> None:
    """`shared` is None for a tie, in which the recorded settings stay.

    Regression test: a new member had the new configuration. The tie went to the new settings, which made the only standby with data
    ineligible.
    """
    members = {"pg1": "none", "pg2": {"shared": [NEW, OLD]}, **others}
    for recorded in (OLD, NEW):  # also after it was alone for a while and recorded its own settings
        assert records.takeover_record(context({"lease": {"shared": recorded}, "members": members}), "").shared == (shared or recorded)


def test_terms_that_this_node_never_had_are_not_recorded_anew() -> None:
    """The new leader itself would not be eligible under them."""
    given = {"lease": {"shared": "long ago"}, "members": {"pg2": {"shared": [NEW, OLD]}, "pg3": {"shared": ["long ago"]}}}
    assert records.takeover_record(context(given), "").shared == NEW


def test_a_holder_is_never_the_only_voter_that_counts_where_others_are_to_vote() -> None:
    """Regression test: pg2 was replaced by pg4, whose agent was not running yet.

    As the only voter, the leader could not have been replaced.
    """
    given = {"node": "pg1", "group": {"members": {"pg1": {}, "pg4": {}}}, "lease": {"voters": ["pg1", "pg2"], "votes_needed": 1}}
    ctx = context({**given, "members": {"pg4": "none"}})
    assert records.wanted_record(ctx).voters == ("pg1", "pg4")


def test_a_new_voter_counts_once_it_is_heard() -> None:
    given = {"node": "pg1", "group": {"witnesses": ["edge1", "edge2"]}, "lease": {"voters": ["pg1", "pg2", "old"], "votes_needed": 2}}
    ctx = context({**given, "members": {"pg3": {"heard": "60s ago"}, "edge2": "none"}})
    for record in (records.wanted_record(ctx), records.takeover_record(ctx, "")):
        assert (record.voters, record.votes_needed) == (("edge1", "pg1", "pg2"), 2)


def test_a_taker_names_the_cluster_when_nobody_did() -> None:
    record = records.takeover_record(context({"lease": {"system_identifier": None}}), "")
    assert record.system_identifier == "7300000000000000001"


def test_a_give_up_and_a_switchover() -> None:
    plain = records.released_record(context({"node": "pg1", "held_lease": {"attempts": [{}, {}]}}), "it crashed")
    assert (plain.state, plain.sequence, plain.heir, plain.final_position, plain.cause) == (
        LeaseState.VACATED,
        43,
        None,
        None,
        "it crashed",
    )
    named = records.released_record(context({"node": "pg1", "intents": [{"kind": "switchover", "to": "pg3"}]}), "switchover")
    assert (named.heir, named.final_position) == ("pg3", Position(3, 5000))


def test_each_renewal_says_how_far_the_leader_wrote_and_who_comes_next_remembers_it() -> None:
    known = {"lease": {"wrote_to": [3, 4000]}}
    assert records.renewed_record(context({"node": "pg1", **known})).wrote_to == Position(3, 5000)
    for state in ("down", "hung", "starting", "standby"):
        service = {"state": state, "position": [3, 1000]}
        assert records.renewed_record(context({"node": "pg1", **known, "service": service})).wrote_to == Position(3, 4000)
    assert records.released_record(context({"node": "pg1", **known}), "").wrote_to == Position(3, 4000)
    assert records.takeover_record(context({**known, "members": {"pg1": "none"}}), "").wrote_to == Position(3, 4000)
    assert records.takeover_record(context(known), "").wrote_to == Position(3, 5000), "its heartbeat came after its last renewal"


def test_a_renewal_with_nothing_to_say_changes_only_its_sequence() -> None:
    ctx = context({"node": "pg1"})
    assert ctx.held_lease is not None
    assert records.wanted_record(ctx) == ctx.held_lease.record
    assert records.renewed_record(ctx).sequence == 41


def test_a_renewal_carries_changed_terms_and_voters_and_ends_a_debt() -> None:
    ctx = context(
        {"node": "pg1", "group": {"ttl": 7.0}, "lease": {"ttl": 5.0, "voters": ["pg1"], "votes_needed": 1, "debts": [[6, "pg3", 4.0]]}}
    )
    wanted = records.wanted_record(ctx)
    assert (wanted.terms.ttl_s, wanted.voters, wanted.votes_needed, wanted.debts) == (7.0, ("pg1", "pg2", "pg3"), 2, ())


@pytest.mark.parametrize(
    ("change", "known"),
    [
        ({"lease": {"promotions": []}}, [(7, 3, 2, 3000)]),
        ({"lease": {"promotions": []}, "service": {"state": "standby"}}, [(7, 4, 3, 0)]),
        ({"lease": {"promotions": [[7, "pg1", 9, 3, 0]]}, "service": {"state": "standby"}}, [(7, 9, 3, 0)]),
        ({"lease": {"promotions": [[6, "pg1", 9, 3, 0]]}, "service": {"state": "standby"}}, [(6, 9, 3, 0), (7, 10, 3, 0)]),
        ({"lease": {"promotions": []}, "service": {"state": "standby", "upstream": "pg3"}}, []),
        ({"lease": {"promotions": []}, "service": {"state": "standby", "upstream": "pg3", "receiving": True}}, []),
        ({"lease": {"promotions": []}, "service": {"state": "standby", "position": "none"}}, []),
        ({"lease": {"promotions": []}, "service": {"position": "none"}}, []),
        ({"lease": {"promotions": []}, "service": {"history": []}}, []),
        ({"lease": {"promotions": [[7, "pg1", 3, 2, 0]]}}, [(7, 3, 2, 3000)]),
        ({"lease": {"promotions": [[7, "pg1", 3, 2, 3000]]}}, [(7, 3, 2, 3000)]),
        ({"service": {"position": [4, 6000], "history": [[3, 5500]]}}, [(7, 3, 2, 3000), (7, 4, 3, 5500)]),
    ],
)
def test_a_promotion_is_recorded_once(change: Mapping[str, Any], known: list[tuple[int, ...]]) -> None:
    wanted = records.wanted_record(context(merge({"node": "pg1"}, change)))
    assert [(p.epoch, p.timeline, p.parent_timeline, p.switch_lsn) for p in wanted.promotions] == known


def test_only_the_latest_promotions_are_kept() -> None:
    many = [[n, "pg1", n, n - 1, n] for n in range(40, 90)]
    wanted = records.wanted_record(context({"node": "pg1", "lease": {"promotions": many}}))
    assert len(wanted.promotions) == records.MAX_PROMOTIONS
    assert wanted.promotions[-1].epoch == 7


@pytest.mark.parametrize(
    ("change", "wanted"),
    [
        ({"lease": {"sync_set": []}, "service": GROWN}, ("pg2",)),
        ({"lease": {"sync_set": []}, "service": {**GROWN, "state": "standby"}}, ()),
        ({"lease": {"sync_set": [], "key": "unreadable"}, "service": GROWN}, ()),
        ({"lease": {"sync_set": []}, "service": GROWN, "in_flight": ["SetSyncNames"]}, ()),
        ({"lease": {"sync_set": []}, "service": GROWN, "outcomes": {"SetSyncNames": {"ok": False}}}, ()),
        ({"lease": {"sync_set": []}, "service": GROWN, "outcomes": {"SetSyncNames": {}}}, ("pg2",)),
        ({"lease": {"sync_set": []}, "service": GROWN, "in_flight": ["PromoteService"]}, ()),
        ({"lease": {"sync_set": []}, "service": GROWN, "outcomes": {"PromoteService": {"ok": False}}}, ()),
        (
            {
                "lease": {"sync_set": []},
                "service": GROWN,
                "outcomes": {"PromoteService": {"ok": False, "ended": "2s ago"}, "SetSyncNames": {}},
            },
            ("pg2",),
        ),
        ({"lease": {"sync_set": None}, "in_flight": ["SetSyncNames"]}, ()),
        ({}, ("pg2",)),
    ],
)
def test_the_set_grows_only_on_firm_ground(change: Mapping[str, Any], wanted: tuple[str, ...]) -> None:
    assert records.wanted_record(context(merge(SYNC, change))).sync_set == wanted


@pytest.mark.parametrize(
    ("change", "names"),
    [
        ({}, None),
        ({"service": {"sync_names": []}}, ("pg2",)),
        ({"outcomes": {"SetSyncNames": {"ok": False}}}, ("pg2",)),
        ({"lease": {"sync_set": []}, "service": {"sync_names": ["pg2"], "replicas": [{"name": "pg3"}]}}, ("pg3",)),
        (
            {
                "lease": {"sync_set": []},
                "service": {"sync_names": ["pg2"], "replicas": [{"name": "pg3"}]},
                "in_flight": [{"RenewLease": {"record": {"sync_set": ["pg2"]}}}],
            },
            None,
        ),
    ],
)
def test_the_service_is_never_told_to_forget_somebody_who_is_promised(change: Mapping[str, Any], names: tuple[str, ...] | None) -> None:
    assert records.wanted_sync_names(context(merge(SYNC, change))) == names


def test_promised_is_who_is_in_any_record_that_counts_or_may_yet_count() -> None:
    ctx = context(
        merge(
            SYNC,
            {
                "lease": {"sync_set": ["a"]},
                "held_lease": {"record": {"sync_set": ["b"]}, "attempts": [{"sync_set": ["c"]}]},
                "in_flight": [{"RenewLease": {"record": {"sync_set": ["d"]}}}, "CastVote"],
            },
        )
    )
    assert records.guaranteed_standbys(ctx) == {"a", "b", "c", "d"}
    # The previous leader's sync set does not bind the new one, which would otherwise wait for itself.
    earlier = merge(SYNC, {"node": "pg2", "lease": {"sync_set": ["pg2"]}, "held_lease": {"record": {"epoch": 8, "sync_set": []}}})
    assert records.guaranteed_standbys(context(earlier)) == frozenset()
    assert records.guaranteed_standbys(context({"lease": "none"})) == frozenset()


@pytest.mark.parametrize(
    ("change", "paused"),
    [
        ({}, False),
        ({"lease": {"paused": True}}, True),
        ({"intents": [{"kind": "pause"}]}, True),
        ({"intents": [{"kind": "pause", "epoch": 6}]}, True),
        # The request was made to an earlier leader. This one promotes first, because no promotion happens during a pause.
        (
            {"intents": [{"kind": "pause", "epoch": 6}], "lease": {"promotions": [[7, "pg1", 4, 3, 0]]}, "service": {"state": "standby"}},
            False,
        ),
        (
            {"intents": [{"kind": "pause", "epoch": 7}], "lease": {"promotions": [[7, "pg1", 4, 3, 0]]}, "service": {"state": "standby"}},
            True,
        ),
        ({"intents": [{"kind": "pause", "seen": "60s ago"}]}, False),  # it is reported as expired, so the operator would not expect a pause
        ({"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"suspended": False}}, False),
        ({"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"suspended": True}}, True),
        ({"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"suspended": False, "armed": "none"}}, True),
        (
            {"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"suspended": False}, "held_lease": {"sent": "9s ago"}},
            True,
        ),
        ({"intents": [{"kind": "resume"}], "fences": {"armed": "none"}}, False),
    ],
)
def test_pause_and_resume(change: Mapping[str, Any], paused: bool) -> None:
    assert records.wanted_record(context(merge({"node": "pg1"}, change))).paused is paused


def test_a_taker_completes_every_promotion_that_its_history_went_through() -> None:
    promotions = [[6, "pg1", 3, 2, 3000], [7, "pg2", 4, 3, 0], [7, "pg2", 5, 4, 0]]
    service = {"position": [5, 5000], "history": [[1, 1000], [2, 3000], [3, 4000], [4, 4100]]}
    ctx = context({"lease": {"state": "vacated", "promotions": promotions}, "service": service})
    known = [(p.epoch, p.timeline, p.parent_timeline, p.switch_lsn) for p in records.takeover_record(ctx, "").promotions]
    assert known == [(6, 3, 2, 3000), (7, 4, 3, 4000), (7, 5, 4, 4100), (8, 6, 5, 0)]


@pytest.mark.parametrize(
    ("service", "promotions"),
    [
        ({}, [(6, 3, 2, 3000), (8, 4, 3, 0)]),
        ({"position": [2, 5000]}, [(6, 3, 0, 0), (8, 4, 2, 0)]),
        ({"position": "none"}, [(6, 3, 0, 0)]),
        ({"history": []}, [(6, 3, 0, 0), (8, 4, 3, 0)]),
    ],
)
def test_a_taker_completes_what_its_predecessor_could_not_record(service: Mapping[str, Any], promotions: list[tuple[int, ...]]) -> None:
    ctx = context({"lease": {"state": "vacated", "promotions": [[6, "pg1", 3, 0, 0]]}, "service": service})
    assert [(p.epoch, p.timeline, p.parent_timeline, p.switch_lsn) for p in records.takeover_record(ctx, "").promotions] == promotions


def _leading(confirmed: Terms, configured: Terms, *, dated_s: float, armed_s: float, prior_wait_s: float = 0.0) -> Context:
    """Return the context of a leader whose last confirmed record has the timeouts `confirmed`. Times are seconds from zero."""
    ctx = context({"node": "pg1"})
    assert ctx.held_lease is not None
    zero = Instant(0, 0)
    record = replace(ctx.held_lease.record, terms=confirmed, prior_wait_s=prior_wait_s)
    held_lease = replace(ctx.held_lease, record=record, confirmed_sent_at=zero.after(dated_s), attempts=())
    fences = replace(ctx.view.fences, armed_deadline=zero.after(armed_s))
    view = replace(ctx.view, held_lease=held_lease, fences=fences, group=replace(ctx.group, terms=configured))
    return Context(view, ctx.memory, ctx.engine, ctx.now)


def test_shorter_terms_carry_the_longer_wait_until_the_watchdog_has_gone_over() -> None:
    """If the agent dies after sending a shorter ttl, its watchdog is still armed with the longer one."""
    long = Terms(6.0, 0.5)
    short = Terms(2.0, 0.5)
    ctx = _leading(long, short, dated_s=0.0, armed_s=6.0)
    first = records.wanted_record(ctx)
    assert (first.terms, first.prior_wait_s) == (short, long.takeover_wait_s)
    confirmed = _leading(short, short, dated_s=1.0, armed_s=6.0, prior_wait_s=long.takeover_wait_s)
    assert records.wanted_record(confirmed).prior_wait_s == long.takeover_wait_s, "its watchdog is armed beyond the shorter deadline"
    gone_over = _leading(short, short, dated_s=5.0, armed_s=7.0, prior_wait_s=long.takeover_wait_s)
    assert records.wanted_record(gone_over).prior_wait_s == 0.0
    assert gone_over.held_lease is not None
    adopted = replace(gone_over.held_lease, confirmed_sent_at=None, adopted_deadline=gone_over.view.fences.armed_deadline)
    begun_anew = Context(replace(gone_over.view, held_lease=adopted), gone_over.memory, gone_over.engine, gone_over.now)
    assert records.wanted_record(begun_anew).prior_wait_s == long.takeover_wait_s, "it has only adopted the watchdog's deadline"


def test_longer_terms_carry_no_prior_wait() -> None:
    assert records.wanted_record(_leading(Terms(2.0, 0.5), Terms(6.0, 0.5), dated_s=0.0, armed_s=2.0)).prior_wait_s == 0.0

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from agent.decision import records
from agent.decision.context import Context
from agent.decision.lease import RESERVED_LSN, Debt, LeaseState, Position, Promotion, Terms
from agent.toolkit.instant import Instant
from tests.scenarios.building import context
from tests.scenarios.values import merge

SYNC: Mapping[str, Any] = {"node": "pg1", "group": {"durability": "sync"}}
STANDBY_CAUGHT_UP = {"sync_names": ["pg2"], "sync_effective_lsn": 4000, "replicas": [{"name": "pg2", "sync": True}]}


def test_first_record_has_epoch_1_and_all_voters() -> None:
    record = records.first_record(context({"lease": "none"}))
    assert (record.epoch, record.sequence, record.holder, record.sync_set) == (1, 1, "pg2", None)
    assert (record.voters, record.votes_needed) == (("pg1", "pg2", "pg3"), 2)


def test_first_epoch_is_higher_than_that_of_any_remaining_vote() -> None:
    """Found by the simulator: votes from a forgotten epoch 1 counted against the new leader of epoch 1, and could not be withdrawn."""
    record = records.first_record(context({"lease": "none", "votes": {"pg3": {"epoch": 4, "down": True}}}))
    assert (record.epoch, record.promotions[-1].epoch) == (5, 5)


def test_first_epoch_is_higher_than_any_that_a_node_reports() -> None:
    """Otherwise a lost epoch in which no node voted would be used again."""
    with_higher_epoch = {"pg3": {"highest_epoch": 6}}
    record = records.first_record(context({"lease": "none", "members": with_higher_epoch, "votes": {"pg3": {"epoch": 4, "down": True}}}))
    assert record.epoch == 7


def test_takeover_record_has_a_new_epoch_and_inherits_fencing_waits_and_promotions() -> None:
    given = {"lease": {"state": "vacated", "debts": [[5, "pg3", 4.0]], "paused": False, "heir": "pg2"}, "group": {"durability": "sync"}}
    record = records.takeover_record(context({**given, "highest_epoch": 11}), "why")
    assert (record.epoch, record.holder, record.state, record.heir, record.cause) == (12, "pg2", LeaseState.HELD, None, "why")
    assert record.debts == (Debt(5, "pg3", 4.0),)
    assert record.promotions == (Promotion(7, "pg1", 3, 2, 3000), Promotion(12, "pg2", 4, 3, RESERVED_LSN))
    assert record.sync_set == ()


def test_timeline_is_reserved_even_if_the_promotion_list_is_full() -> None:
    """Regression test: after the 32nd promotion the reservation itself was dropped, so no member could be promoted."""
    promotions = [[epoch, "pg1", epoch + 1, epoch, 100 * epoch] for epoch in range(1, 33)]
    given = {"lease": {"epoch": 32, "promotions": promotions}, "service": {"position": [33, 9000]}}
    record = records.takeover_record(context(given), "")
    assert (len(record.promotions), record.promotions[-1]) == (records.MAX_PROMOTIONS, Promotion(33, "pg2", 34, 33, RESERVED_LSN))


def test_reserved_timeline_that_may_have_been_used_stays_in_the_record() -> None:
    """The leader may have used it and died before recording that. If it were dropped, the next promotion would reuse it."""
    promotions = [[epoch, "pg1", epoch + 1, epoch, 100 * epoch] for epoch in range(1, 32)]
    given = {"lease": {"epoch": 32, "promotions": [*promotions, [32, "pg1", 33, 32, 0]]}, "service": {"position": [32, 9000]}}
    assert [p.timeline for p in records.takeover_record(context(given), "").promotions[-3:]] == [32, 33, 34]


def test_previously_eligible_members_stay_recorded_until_the_promotion() -> None:
    given = {"group": {"durability": "sync"}, "lease": {"sync_set": ["pg2"]}}
    assert records.takeover_record(context(given), "").had_all == ("pg1", "pg2")
    assert records.takeover_record(context({}), "").had_all == ()
    promoted = {"node": "pg1", "group": {"durability": "sync"}, "lease": {"sync_set": [], "had_all": ["pg1", "pg2"]}}
    assert records.renewed_record(context(promoted)).had_all == ()
    assert records.renewed_record(context({**promoted, "service": {"state": "standby"}})).had_all == ("pg1", "pg2")


@pytest.mark.parametrize("state", ["held", "vacated"])
def test_leader_that_reacquires_its_own_lease_keeps_the_sync_set(state: str) -> None:
    given = {"node": "pg1", "group": {"durability": "sync"}, "lease": {"state": state, "sync_set": ["pg3"]}}
    assert records.takeover_record(context(given), "").sync_set == ("pg3",)
    assert records.takeover_record(context({**given, "node": "pg2"}), "").sync_set == ()


def test_takeover_keeps_a_sync_set_even_if_the_local_configuration_is_async() -> None:
    given = {"group": {"durability": "async"}, "lease": {"sync_set": ["pg3"]}}
    assert records.takeover_record(context({**given, "node": "pg1"}), "").sync_set == ("pg3",)
    assert records.takeover_record(context({**given, "node": "pg2"}), "").sync_set == ()
    assert records.takeover_record(context({"node": "pg2", "group": {"durability": "async"}}), "").sync_set is None


OLD_SETTINGS = "the terms of before"
NEW_SETTINGS = context({}).group.shared_settings


@pytest.mark.parametrize(
    ("others", "shared"),
    [
        ({"pg3": {"shared": [OLD_SETTINGS]}}, OLD_SETTINGS),
        ({"pg3": {"shared": [NEW_SETTINGS, OLD_SETTINGS]}}, NEW_SETTINGS),
        ({"pg3": {"shared": [OLD_SETTINGS], "heard": "60s ago"}}, OLD_SETTINGS),
        ({"pg3": "none"}, NEW_SETTINGS),
        ({"pg3": {"shared": [OLD_SETTINGS]}, "pg1": {"shared": [NEW_SETTINGS]}}, None),
        ({"pg3": {"shared": [OLD_SETTINGS]}, "pg1": {"shared": [OLD_SETTINGS]}}, OLD_SETTINGS),
    ],
)
def test_takeover_during_a_rolling_change_records_the_majoritys_settings(others: Mapping[str, Any], shared: str | None) -> None:
    """`shared` is None for a tie, in which the recorded settings stay.

    Regression test: a new member had the new configuration. The tie went to the new settings, which made the only standby with data
    ineligible.
    """
    members = {"pg1": "none", "pg2": {"shared": [NEW_SETTINGS, OLD_SETTINGS]}, **others}
    for recorded in (OLD_SETTINGS, NEW_SETTINGS):  # also after it was alone for a while and recorded its own settings
        assert records.takeover_record(context({"lease": {"shared": recorded}, "members": members}), "").shared == (shared or recorded)


def test_takeover_never_records_shared_settings_that_the_new_leader_never_had() -> None:
    """The new leader itself would not be eligible under them."""
    given = {"lease": {"shared": "long ago"}, "members": {"pg2": {"shared": [NEW_SETTINGS, OLD_SETTINGS]}, "pg3": {"shared": ["long ago"]}}}
    assert records.takeover_record(context(given), "").shared == NEW_SETTINGS


def test_leader_never_records_itself_as_the_only_voter_of_a_larger_group() -> None:
    """Regression test: pg2 was replaced by pg4, whose agent was not running yet.

    As the only voter, the leader could not have been replaced.
    """
    given = {"node": "pg1", "group": {"members": {"pg1": {}, "pg4": {}}}, "lease": {"voters": ["pg1", "pg2"], "votes_needed": 1}}
    ctx = context({**given, "members": {"pg4": "none"}})
    assert records.wanted_record(ctx).voters == ("pg1", "pg4")


def test_new_voter_is_recorded_once_it_is_reachable() -> None:
    given = {"node": "pg1", "group": {"witnesses": ["edge1", "edge2"]}, "lease": {"voters": ["pg1", "pg2", "old"], "votes_needed": 2}}
    ctx = context({**given, "members": {"pg3": {"heard": "60s ago"}, "edge2": "none"}})
    for record in (records.wanted_record(ctx), records.takeover_record(ctx, "")):
        assert (record.voters, record.votes_needed) == (("edge1", "pg1", "pg2"), 2)


def test_takeover_records_a_missing_system_identifier() -> None:
    record = records.takeover_record(context({"lease": {"system_identifier": None}}), "")
    assert record.system_identifier == "7300000000000000001"


def test_release_names_a_target_and_final_position_only_for_a_switchover() -> None:
    plain = records.released_record(context({"node": "pg1", "held_lease": {"attempts": [{}, {}]}}), "it crashed")
    assert (plain.state, plain.sequence, plain.heir, plain.final_position, plain.cause) == (
        LeaseState.VACATED,
        43,
        None,
        None,
        "it crashed",
    )
    for is_final, position in ((True, Position(3, 5000)), (False, None)):
        given = {"node": "pg1", "service": {"is_position_final": is_final}, "intents": [{"kind": "switchover", "to": "pg3"}]}
        named = records.released_record(context(given), "switchover")
        assert (named.heir, named.final_position) == ("pg3", position)


def test_renewal_records_the_primarys_position_and_the_next_leader_keeps_it() -> None:
    recorded = {"lease": {"wrote_to": [3, 4000]}}
    assert records.renewed_record(context({"node": "pg1", **recorded})).wrote_to == Position(3, 5000)
    for state in ("down", "hung", "starting", "standby"):
        service = {"state": state, "position": [3, 1000]}
        assert records.renewed_record(context({"node": "pg1", **recorded, "service": service})).wrote_to == Position(3, 4000)
    assert records.released_record(context({"node": "pg1", **recorded}), "").wrote_to == Position(3, 4000)
    assert records.takeover_record(context({**recorded, "members": {"pg1": "none"}}), "").wrote_to == Position(3, 4000)
    assert records.takeover_record(context(recorded), "").wrote_to == Position(3, 5000), "its heartbeat came after its last renewal"


def test_renewal_without_changes_only_increments_the_sequence() -> None:
    ctx = context({"node": "pg1"})
    assert ctx.held_lease is not None
    assert records.wanted_record(ctx) == ctx.held_lease.record
    assert records.renewed_record(ctx).sequence == 41


def test_renewal_records_new_timeouts_and_voters_and_ends_a_fencing_wait() -> None:
    ctx = context(
        {"node": "pg1", "group": {"ttl": 7.0}, "lease": {"ttl": 5.0, "voters": ["pg1"], "votes_needed": 1, "debts": [[6, "pg3", 4.0]]}}
    )
    wanted = records.wanted_record(ctx)
    assert (wanted.terms.ttl_s, wanted.voters, wanted.votes_needed, wanted.debts) == (7.0, ("pg1", "pg2", "pg3"), 2, ())


@pytest.mark.parametrize(
    ("change", "expected"),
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
def test_a_promotion_is_recorded_once(change: Mapping[str, Any], expected: list[tuple[int, ...]]) -> None:
    wanted = records.wanted_record(context(merge({"node": "pg1"}, change)))
    assert [(p.epoch, p.timeline, p.parent_timeline, p.switch_lsn) for p in wanted.promotions] == expected


def test_only_the_latest_promotions_are_kept() -> None:
    many = [[n, "pg1", n, n - 1, n] for n in range(40, 90)]
    wanted = records.wanted_record(context({"node": "pg1", "lease": {"promotions": many}}))
    assert len(wanted.promotions) == records.MAX_PROMOTIONS
    assert wanted.promotions[-1].epoch == 7


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"lease": {"sync_set": []}, "service": STANDBY_CAUGHT_UP}, ("pg2",)),
        ({"lease": {"sync_set": []}, "service": {**STANDBY_CAUGHT_UP, "state": "standby"}}, ()),
        ({"lease": {"sync_set": [], "key": "unreadable"}, "service": STANDBY_CAUGHT_UP}, ()),
        ({"lease": {"sync_set": []}, "service": STANDBY_CAUGHT_UP, "in_flight": ["SetSyncNames"]}, ()),
        ({"lease": {"sync_set": []}, "service": STANDBY_CAUGHT_UP, "outcomes": {"SetSyncNames": {"ok": False}}}, ()),
        ({"lease": {"sync_set": []}, "service": STANDBY_CAUGHT_UP, "outcomes": {"SetSyncNames": {}}}, ("pg2",)),
        ({"lease": {"sync_set": []}, "service": STANDBY_CAUGHT_UP, "in_flight": ["PromoteService"]}, ()),
        ({"lease": {"sync_set": []}, "service": STANDBY_CAUGHT_UP, "outcomes": {"PromoteService": {"ok": False}}}, ()),
        (
            {
                "lease": {"sync_set": []},
                "service": STANDBY_CAUGHT_UP,
                "outcomes": {"PromoteService": {"ok": False, "ended": "2s ago"}, "SetSyncNames": {}},
            },
            ("pg2",),
        ),
        ({"lease": {"sync_set": None}, "in_flight": ["SetSyncNames"]}, ()),
        ({}, ("pg2",)),
    ],
)
def test_sync_set_grows_only_when_the_primarys_setting_is_certain(change: Mapping[str, Any], expected: tuple[str, ...]) -> None:
    assert records.wanted_record(context(merge(SYNC, change))).sync_set == expected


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
def test_standby_in_the_sync_set_is_never_removed_from_the_sync_names(change: Mapping[str, Any], names: tuple[str, ...] | None) -> None:
    assert records.wanted_sync_names(context(merge(SYNC, change))) == names


def test_guaranteed_standbys_are_those_in_any_confirmed_or_pending_record() -> None:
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
        ({"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"paused": False}}, False),
        ({"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"paused": True}}, True),
        ({"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"paused": False, "armed": "none"}}, True),
        (
            {"lease": {"paused": True}, "intents": [{"kind": "resume"}], "fences": {"paused": False}, "held_lease": {"sent": "9s ago"}},
            True,
        ),
        ({"intents": [{"kind": "resume"}], "fences": {"armed": "none"}}, False),
    ],
)
def test_recorded_pause_flag_follows_the_pause_and_resume_requests(change: Mapping[str, Any], paused: bool) -> None:
    assert records.wanted_record(context(merge({"node": "pg1"}, change))).paused is paused


def test_takeover_completes_every_reserved_promotion_found_in_its_history() -> None:
    promotions = [[6, "pg1", 3, 2, 3000], [7, "pg2", 4, 3, 0], [7, "pg2", 5, 4, 0]]
    service = {"position": [5, 5000], "history": [[1, 1000], [2, 3000], [3, 4000], [4, 4100]]}
    ctx = context({"lease": {"state": "vacated", "promotions": promotions}, "service": service})
    recorded = [(p.epoch, p.timeline, p.parent_timeline, p.switch_lsn) for p in records.takeover_record(ctx, "").promotions]
    assert recorded == [(6, 3, 2, 3000), (7, 4, 3, 4000), (7, 5, 4, 4100), (8, 6, 5, 0)]


@pytest.mark.parametrize(
    ("service", "promotions"),
    [
        ({}, [(6, 3, 2, 3000), (8, 4, 3, 0)]),
        ({"position": [2, 5000]}, [(6, 3, 0, 0), (8, 4, 2, 0)]),
        ({"position": "none"}, [(6, 3, 0, 0)]),
        ({"history": []}, [(6, 3, 0, 0), (8, 4, 3, 0)]),
    ],
)
def test_takeover_completes_a_promotion_that_the_previous_leader_did_not_record(
    service: Mapping[str, Any], promotions: list[tuple[int, ...]]
) -> None:
    ctx = context({"lease": {"state": "vacated", "promotions": [[6, "pg1", 3, 0, 0]]}, "service": service})
    assert [(p.epoch, p.timeline, p.parent_timeline, p.switch_lsn) for p in records.takeover_record(ctx, "").promotions] == promotions


def _leader_context(confirmed: Terms, configured: Terms, *, confirmed_sent_s: float, armed_s: float, prior_wait_s: float = 0.0) -> Context:
    """Return the context of a leader whose last confirmed record has the timeouts `confirmed`. Times are seconds from zero."""
    ctx = context({"node": "pg1"})
    assert ctx.held_lease is not None
    zero = Instant(0, 0)
    record = replace(ctx.held_lease.record, terms=confirmed, prior_wait_s=prior_wait_s)
    held_lease = replace(ctx.held_lease, record=record, confirmed_sent_at=zero.after(confirmed_sent_s), attempts=())
    fences = replace(ctx.view.fences, armed_deadline=zero.after(armed_s))
    view = replace(ctx.view, held_lease=held_lease, fences=fences, group=replace(ctx.group, terms=configured))
    return Context(view, ctx.memory, ctx.engine, ctx.now)


def test_lease_record_keeps_the_old_takeover_wait_after_a_ttl_decrease_until_the_watchdog_is_rearmed() -> None:
    """If the agent dies after sending a shorter ttl, its watchdog is still armed with the longer one."""
    long = Terms(6.0, 0.5)
    short = Terms(2.0, 0.5)
    ctx = _leader_context(long, short, confirmed_sent_s=0.0, armed_s=6.0)
    first = records.wanted_record(ctx)
    assert (first.terms, first.prior_wait_s) == (short, long.takeover_wait_s)
    confirmed = _leader_context(short, short, confirmed_sent_s=1.0, armed_s=6.0, prior_wait_s=long.takeover_wait_s)
    assert records.wanted_record(confirmed).prior_wait_s == long.takeover_wait_s, "its watchdog is armed beyond the shorter deadline"
    rearmed = _leader_context(short, short, confirmed_sent_s=5.0, armed_s=7.0, prior_wait_s=long.takeover_wait_s)
    assert records.wanted_record(rearmed).prior_wait_s == 0.0
    assert rearmed.held_lease is not None
    adopted = replace(rearmed.held_lease, confirmed_sent_at=None, adopted_deadline=rearmed.view.fences.armed_deadline)
    restarted = Context(replace(rearmed.view, held_lease=adopted), rearmed.memory, rearmed.engine, rearmed.now)
    assert records.wanted_record(restarted).prior_wait_s == long.takeover_wait_s, "it has only adopted the watchdog's deadline"


def test_increasing_the_ttl_records_no_prior_takeover_wait() -> None:
    assert records.wanted_record(_leader_context(Terms(2.0, 0.5), Terms(6.0, 0.5), confirmed_sent_s=0.0, armed_s=2.0)).prior_wait_s == 0.0

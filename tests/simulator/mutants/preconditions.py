"""Mutants of the rules that use the results of the preconditions."""

from collections.abc import Mapping
from dataclasses import replace

from agent.decision import safeguards
from agent.decision.context import Context
from agent.decision.election import candidate, fitness
from agent.decision.engine_contract import Engine
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord
from agent.decision.replication import durability
from agent.decision.view import MemberView
from agent.toolkit.instant import Instant
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.orders import always_returns
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member

PROGRESS_AFTER_HEAL = "progress-after-heal"


@mutant("unfit-ranks-equally", violates=PROGRESS_AFTER_HEAL, schedule="unfit-standby")
def ranks_unfit_members_equally() -> Patch:
    """An election ignores the preconditions."""
    original = candidate._sort_key
    return patch_everywhere(original, lambda member, group, record, _unfit, *rest: original(member, group, record, (), *rest))


@mutant("unfit-is-not-eligible", violates=PROGRESS_AFTER_HEAL, schedule="unfit-last-candidate")
def excludes_unfit_members() -> Patch:
    """An unfit member is never elected."""
    original = candidate.rank

    def rank(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant) -> candidate.Ranking:
        ranking = original(group, record, members, engine, now)
        unfit = fitness.unfit_members(members, group.renew_s, now)
        return replace(ranking, order=tuple(name for name in ranking.order if name not in unfit))

    return patch_everywhere(original, rank)


@mutant("crash-fails-over-to-unfit", violates=PROGRESS_AFTER_HEAL, schedule="unfit-candidate-and-a-crash")
def fails_over_to_an_unfit_member() -> Patch:
    """A crashed primary is not restarted although every candidate is unfit."""
    return patch_everywhere(safeguards.has_only_unfit_candidates, lambda _ctx: False)


@mutant("unfit-stays-synchronous", violates=PROGRESS_AFTER_HEAL, schedule="unfit-sync-standby")
def keeps_an_unfit_synchronous_standby() -> Patch:
    """An unfit synchronous standby is not replaced."""
    return patch_everywhere(durability.without_unfit_standbys, lambda group, *_: group)


@mutant("successor-is-not-tested", violates=PROGRESS_AFTER_HEAL, schedule="unfit-successor")
def relies_on_old_results() -> Patch:
    """A switchover does not wait for the tests to be repeated."""
    return patch_everywhere(fitness.awaits_tests, lambda *_: False)


@mutant("unfit-is-successor", violates=PROGRESS_AFTER_HEAL, schedule="unfit-successor")
def switches_over_to_an_unfit_member() -> Patch:
    """A switchover ignores the results of the tests."""
    return patch_member(Context, "is_ready_successor", lambda ctx, _name: not ctx.awaits_tests)


@mutant("vip-link-is-ignored", violates=PROGRESS_AFTER_HEAL, schedule="vip-link-lost")
def keeps_a_vip_without_a_link() -> Patch:
    """A leader whose VIP has no link stays."""
    return patch_everywhere(safeguards.must_hand_over_the_vip, lambda _ctx: False)


@mutant("vip-goes-to-a-dead-link", violates=PROGRESS_AFTER_HEAL, schedule="vip-link-lost")
def hands_over_to_a_member_without_a_link() -> Patch:
    """A leader whose VIP has no link hands over although the candidate's has none either."""
    return patch_everywhere(safeguards.must_hand_over_the_vip, lambda ctx: fitness.has_vip_link(ctx.view.members[ctx.view.node]) is False)


@mutant("difference-is-ignored", violates=PROGRESS_AFTER_HEAL, schedule="differing-standby")
def ranks_differing_members_equally() -> Patch:
    """An election ignores harmless differences."""
    return patch_everywhere(fitness.differs, lambda _member: False)


@mutant("later-redis-ranks-equally", violates=PROGRESS_AFTER_HEAL, schedule="upgraded-replica")
def ranks_a_later_redis_equally() -> Patch:
    """An election ignores the releases of Redis."""
    return patch_everywhere(candidate._with_newer_snapshots, lambda _members: set())


@mutant("difference-outranks-data", violates=PROGRESS_AFTER_HEAL, schedule="differing-standby-is-ahead")
def prefers_less_data_to_a_difference() -> Patch:
    """A member with a harmless difference is ranked after one with less data."""
    original = candidate._sort_key
    return patch_everywhere(original, lambda member, *rest: (fitness.differs(member), *original(member, *rest)))


@mutant("difference-yields-to-a-heartbeat", violates=PROGRESS_AFTER_HEAL, schedule="differing-successor")
def chooses_the_successor_by_its_heartbeat() -> Patch:
    """A switchover goes to a differing member if its heartbeat is the most recent."""
    return patch_everywhere(candidate._preferred_while_streaming, lambda _eligible: set())


@mutant("difference-refuses-a-switchover", violates=PROGRESS_AFTER_HEAL, schedule="differing-successor")
def refuses_a_differing_successor() -> Patch:
    """A member with a harmless difference is refused as the successor."""
    original = Context.is_ready_successor
    return patch_member(
        Context, "is_ready_successor", lambda ctx, name: original(ctx, name) and not fitness.differs(ctx.view.members[name])
    )


@mutant("any-collation-is-promoted", violates=PROGRESS_AFTER_HEAL, schedule="other-collations")
def promotes_a_member_that_sorts_differently() -> Patch:
    """A member with other collation versions is promoted as a last resort."""
    return always_returns(fitness.collation_mismatch, "")


@mutant("shared-collation-excludes", violates=PROGRESS_AFTER_HEAL, schedule="same-other-collations")
def excludes_a_member_with_the_leaders_collations() -> Patch:
    """A member is not eligible although the leader has the same collation versions."""
    original = fitness.collation_mismatch
    return patch_everywhere(original, lambda member, _leader: original(member, None))


@mutant("planned-loss-is-ignored", violates=PROGRESS_AFTER_HEAL, schedule="switchover-with-unlogged-rows")
def switchover_ignores_what_it_loses() -> Patch:
    """A switchover goes ahead although it loses unlogged rows or a slot."""
    return always_returns(fitness.planned_loss, None)

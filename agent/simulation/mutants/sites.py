"""Mutants of the rules for groups that span sites."""

from __future__ import annotations

from dataclasses import replace

from agent.decision import candidate, command_builders, conditions, durability, order_advice, order_plan, safeguards, sites, succession
from agent.decision.context import Context
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord
from agent.decision.order import OrderRequest
from agent.decision.view import MemberView, View
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.loop import GroupLoop
from agent.simulation.losses import BOUND
from agent.simulation.losses import NAME as SILENT_LOSS
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.orders import PROGRESS, returns
from agent.simulation.mutants.patching import Patch, everywhere, member
from agent.simulation.mutants.service import row
from agent.toolkit.instant import Instant

TWO_PRIMARIES = "single-writer"
TWO_LEASES = "fence-before-promote"


def no_delay(*, after_a_release: bool) -> Patch:
    real = succession.site_delay_s
    return everywhere(real, lambda ctx, node: 0.0 if ctx.was_given_up is after_a_release else real(ctx, node))


def settles_after(seconds: float) -> Patch:
    return member(durability, "SETTLED_S", seconds)  # type: ignore[arg-type]


def never_saves(method: str) -> Patch:
    async def nothing(*_: object) -> None:
        return

    return member(PersistentGroupState, method, nothing)


@mutant("no-failover-delay", family="sites", violates=PROGRESS, schedule="site-isolated")
def no_failover_delay() -> Patch:
    """Another site takes an expired lease at once."""
    return no_delay(after_a_release=False)


@mutant("released-to-any-site", family="sites", violates=PROGRESS, schedule="site-crash")
def released_to_any_site() -> Patch:
    """Another site takes a released lease without giving the leader's site time to take it."""
    return no_delay(after_a_release=True)


@mutant("redis-leaves-before-reload", family="sites", violates=PROGRESS, schedule="site-redis-reloads")
def redis_leaves_before_reload() -> Patch:
    """A Redis that is down gives the lead to another site before it has loaded its file."""
    return returns(safeguards._may_reload_first, value=False)


@mutant("redis-reloads-for-ever", family="sites", violates=PROGRESS, schedule="site-redis-crash")
def redis_reloads_for_ever() -> Patch:
    """A Redis that has come back with less data is restarted again, in order to keep the lead in its site."""
    return returns(command_builders.is_outdated, value=False)


@mutant("crash-leaves-the-site", family="sites", violates=PROGRESS, schedule="site-crash-sync")
def crash_leaves_the_site() -> Patch:
    """A crash moves the lead to another site."""
    return returns(safeguards.would_leave_the_site, value=False)


@mutant("yields-to-old-votes", family="sites", violates=PROGRESS, schedule="site-isolated-sync")
def yields_to_old_votes() -> Patch:
    """A reacquired lease is released because of votes from the previous epoch."""
    return returns(safeguards._reads_its_epoch, value=True)


@mutant("isolation-uses-restart-timeout", family="sites", violates=PROGRESS, schedule="site-isolated-sync")
def isolation_uses_restart_timeout() -> Patch:
    """restart_timeout runs while the leader's site is cut off."""
    return returns(safeguards._keeps_an_expired_lease, value=False)


@mutant("ranked-without-sites", family="sites", violates=PROGRESS, schedule="site-switchover")
def ranks_without_sites() -> Patch:
    """The leader's site does not rank first."""
    real = candidate._sort_key

    def sort_key(one: MemberView, group: GroupSpec, record: LeaseRecord) -> tuple[object, ...]:
        return real(one, group, record)[1:]

    return everywhere(real, sort_key)


@mutant("sync-standby-anywhere", family="sites", violates=PROGRESS, schedule="site-isolated-sync")
def sync_standby_anywhere() -> Patch:
    """sync_standby is ignored."""
    return returns(durability.is_preferred, value=False)


@mutant("sync-standby-stays-away", family="sites", violates=PROGRESS, schedule="sync-standby-returns")
def sync_standby_stays_away() -> Patch:
    """The synchronous standby never returns to its site."""
    return settles_after(1e9)


@mutant("sync-standby-returns-at-once", family="sites", violates=PROGRESS, schedule="sync-standby-returns")
def sync_standby_returns_at_once() -> Patch:
    """The synchronous standby returns to its site as soon as it streams."""
    return settles_after(0.0)


@mutant("site-needs-no-evidence", family="sites", violates=TWO_PRIMARIES, schedule="old-site-boots")
def site_needs_no_evidence() -> Patch:
    """A site that has had no primary promotes one without the other site."""
    return returns(sites.is_active, value=True)


@mutant("cut-off-redis-keeps-its-upstream", family="sites", violates=SILENT_LOSS, schedule="replica-outlives-recovery")
def cut_off_redis_keeps_its_upstream() -> Patch:
    """A Redis replica that is cut off keeps its upstream while the other site is recovered."""
    return row("keep-cut-off", command_builders.nothing)


@mutant("site-evidence-lasts", family="sites", violates=TWO_LEASES, schedule="old-site-stalls")
def site_evidence_lasts() -> Patch:
    """Having seen a primary once lets a site promote at any later time."""
    return returns(sites.evidence_lasts_s, 1e9)


@mutant("promotion-outlasts-evidence", family="sites", violates=TWO_LEASES, schedule="old-site-promotes")
def promotion_outlasts_evidence() -> Patch:
    """The lease is renewed for a promotion that outlasts the evidence that its site is active."""
    return returns(conditions.must_let_lapse, value=False)


@mutant("primary-is-no-evidence", family="sites", violates=PROGRESS, schedule="standby-site-off")
def sees_no_primary() -> Patch:
    """Every failover needs the other site."""
    real = sites.is_active
    return everywhere(real, lambda view, now: real(replace(view, active_at=None), now))


@mutant("empty-consul-is-evidence", family="sites", violates=TWO_PRIMARIES, schedule="standby-consul-wiped")
def needs_no_heartbeats() -> Patch:
    """A Consul without the other site's heartbeats counts as evidence that the other site is on standby."""
    real = sites.stands_by

    def stands_by(view: View) -> bool:
        members = {name: each for name, each in view.group.members.items() if name in view.group.voters}
        return real(replace(view, group=replace(view.group, members=members)))

    return everywhere(real, stands_by)


@mutant("first-reading-is-evidence", family="sites", violates=TWO_PRIMARIES, schedule="standby-consul-restored")
def believes_the_first_reading() -> Patch:
    """The other site's nodes get no time to contradict a restored Consul."""
    real = sites.stands_by

    def stands_by(view: View) -> bool:
        site = view.standby_site
        return site is not None and real(
            replace(view, standby_site=replace(site, coordination=replace(site.coordination, since=Instant(0, 0))))
        )

    return everywhere(real, stands_by)


@mutant("other-primary-is-ignored", family="sites", violates=PROGRESS, schedule="stale-site-returns")
def ignores_the_other_primary() -> Patch:
    """A site takes the lease although the other has a primary."""
    real = sites.stands_by

    def stands_by(view: View) -> bool:
        with returns(sites._has_a_primary, value=False):
            return real(view)

    return everywhere(real, stands_by)


@mutant("primary-yields-to-stale-site", family="sites", violates=PROGRESS, schedule="stale-site-returns")
def primary_yields_to_stale_site() -> Patch:
    """A primary is stopped for a newer lease in a site that has no primary."""
    return returns(sites._had_a_primary, value=False)


@mutant("site-is-not-followed", family="sites", violates=PROGRESS, schedule="there-and-back")
def site_is_not_followed() -> Patch:
    """A node ignores a newer lease in the other site."""
    return returns(sites.must_move, value=False)


@mutant("advice-stays-in-the-site", family="sites", violates=PROGRESS, schedule="active-site-empty")
def advice_stays_in_the_site() -> Patch:
    """Status names a member of the active site although that site has lost the data."""
    return returns(order_advice._best_for_the_group, value="h1")


@mutant("old-coordinator-not-identified", family="sites", violates=PROGRESS, schedule="recovery-after-failback")
def identifies_only_with_a_new_session() -> Patch:
    """A node that returns to a coordinator does not identify it again."""
    real = GroupLoop._recognise_store

    async def recognise_store(loop: GroupLoop) -> None:
        if loop.tools.knowledge.session is None:
            await real(loop)

    return member(GroupLoop, "_recognise_store", recognise_store)


@mutant("loss-ends-with-the-lease", family="sites", violates=BOUND, schedule="link-fails-first")
def loss_ends_with_the_lease() -> Patch:
    """A plan assumes that the primary accepted no writes after the last renewal that was seen."""
    return everywhere(order_plan.longest_loss_s, lambda ctx, age_s: age_s - ctx.lease_silence_s + ctx.group.renew_s)


@mutant("loss-begins-with-the-link", family="sites", violates=BOUND, schedule="site-lost-with-lag")
def loss_begins_with_the_link() -> Patch:
    """A plan assumes that a Redis replica was current when it last received something."""
    return everywhere(order_plan.complete_until_wall_s, lambda _ctx, named, _wall_s: named.last_write_wall_s)


@mutant("failed-first-move-stays", family="sites", violates=PROGRESS, schedule="first-move-interrupted")
def failed_first_move_stays() -> Patch:
    """A member stays with its own coordinator after a move that failed before the bootstrap."""
    return returns(sites.first_move_has_failed, value=False)


@mutant("sites-share-an-epoch", family="sites", violates="quorate-action", schedule="both-sites-recovered")
def same_epoch_in_both_sites() -> Patch:
    """Recoveries in both sites may choose the same epoch."""

    def epoch(_: Context, __: OrderRequest, wall_s: float) -> int:
        return int(wall_s)

    return everywhere(order_plan._recovery_epoch, epoch)


@mutant("move-consent-forgotten", family="sites", violates=TWO_PRIMARIES, schedule="consent-forgotten")
def move_consent_forgotten() -> Patch:
    """A restart forgets the consent to a move."""
    return never_saves("note_move_consent")


@mutant("copy-keeps-own-timeline", family="sites", violates=PROGRESS, schedule="both-sites-recovered")
def copy_keeps_own_timeline() -> Patch:
    """A rebuilt member mistakes the leader's timeline for its own timeline with the same number."""
    return never_saves("forget_promotions")

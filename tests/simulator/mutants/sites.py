"""Mutants of the rules for groups that span sites."""

from collections.abc import Container
from dataclasses import replace

from agent.decision import command_builders, conditions, safeguards, sites
from agent.decision.context import Context
from agent.decision.election import candidate, succession
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord
from agent.decision.operator import order_advice, order_loss, order_plan, order_rules
from agent.decision.operator.order import OrderRequest
from agent.decision.replication import durability
from agent.decision.view import MemberView, View
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.loop import GroupLoop
from agent.toolkit.instant import Instant
from tests.simulator.losses import NO_SILENT_LOSS as SILENT_LOSS
from tests.simulator.losses import TRUE_LOSS_BOUND
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.orders import PROGRESS_AFTER_HEAL, always_returns
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member
from tests.simulator.mutants.service import replace_rule_commands

TWO_PRIMARIES = "single-writer"
TWO_LEASES = "fence-before-promote"


def remove_site_delay(*, after_a_release: bool) -> Patch:
    original = succession.site_delay_s
    return patch_everywhere(original, lambda ctx, node: 0.0 if ctx.was_released is after_a_release else original(ctx, node))


def patch_stable_streaming_time(seconds: float) -> Patch:
    return patch_member(durability, "STABLE_STREAMING_S", seconds)  # type: ignore[arg-type]


def disable_save(method: str) -> Patch:
    async def no_op(*_: object) -> None:
        return

    return patch_member(PersistentGroupState, method, no_op)


@mutant("no-failover-delay", violates=PROGRESS_AFTER_HEAL, schedule="site-isolated")
def no_failover_delay() -> Patch:
    """Another site takes an expired lease at once."""
    return remove_site_delay(after_a_release=False)


@mutant("released-to-any-site", violates=PROGRESS_AFTER_HEAL, schedule="site-crash")
def released_to_any_site() -> Patch:
    """Another site takes a released lease without giving the leader's site time to take it."""
    return remove_site_delay(after_a_release=True)


@mutant("waits-for-a-reachable-site", violates=PROGRESS_AFTER_HEAL, schedule="site-host-lost-sync")
def waits_for_a_reachable_site() -> Patch:
    """Another site waits for failover_delay although only the leader's host is lost."""
    return always_returns(succession._is_down_for_its_site, value=False)


@mutant("lost-host-to-any-site", violates=PROGRESS_AFTER_HEAL, schedule="site-host-lost")
def lost_host_to_any_site() -> Patch:
    """After the loss of a host, another site does not give the leader's site time to take the lease."""
    original = succession.site_delay_s
    return patch_everywhere(original, lambda ctx, node: 0.0 if succession._is_down_for_its_site(ctx) else original(ctx, node))


@mutant("redis-leaves-before-reload", violates=PROGRESS_AFTER_HEAL, schedule="site-redis-reloads")
def redis_leaves_before_reload() -> Patch:
    """A leader whose Redis is down fails over to another site, without first restarting Redis from its saved file."""
    return always_returns(safeguards._should_reload_first, value=False)


@mutant("redis-reloads-for-ever", violates=PROGRESS_AFTER_HEAL, schedule="site-redis-crash")
def redis_reloads_for_ever() -> Patch:
    """A Redis that has come back with less data is restarted again and again, to keep the primary in its site."""
    return always_returns(command_builders.has_outdated_data, value=False)


@mutant("crash-leaves-the-site", violates=PROGRESS_AFTER_HEAL, schedule="site-crash-sync")
def crash_leaves_the_site() -> Patch:
    """A crash of the primary causes a failover to another site, without an attempt to restart it."""
    return always_returns(safeguards.would_leave_the_site, value=False)


@mutant("yields-to-old-votes", violates=PROGRESS_AFTER_HEAL, schedule="site-isolated-without-a-suspension")
def releases_lease_for_old_votes() -> Patch:
    """A reacquired lease is released because of votes from the previous epoch."""
    return always_returns(safeguards._has_read_current_epoch, value=True)


@mutant("isolation-uses-restart-timeout", violates=PROGRESS_AFTER_HEAL, schedule="site-isolated-without-a-suspension")
def isolation_uses_restart_timeout() -> Patch:
    """restart_timeout runs while the leader's site is cut off."""
    return always_returns(safeguards._keeps_an_expired_lease, value=False)


@mutant("ranked-without-sites", violates=PROGRESS_AFTER_HEAL, schedule="site-switchover")
def ranks_without_sites() -> Patch:
    """The leader's site does not rank first."""
    original = candidate._sort_key

    def sort_key(member_view: MemberView, group: GroupSpec, record: LeaseRecord, *names: Container[str]) -> tuple[object, ...]:
        return original(member_view, group, record, *names)[1:]

    return patch_everywhere(original, sort_key)


@mutant("sync-standby-anywhere", violates=PROGRESS_AFTER_HEAL, schedule="site-isolated-sync")
def sync_standby_anywhere() -> Patch:
    """sync_standby is ignored."""
    return always_returns(durability.is_preferred, value=False)


@mutant("sync-standby-stays-away", violates=PROGRESS_AFTER_HEAL, schedule="sync-standby-returns")
def sync_standby_stays_away() -> Patch:
    """The synchronous standby never returns to its site."""
    return patch_stable_streaming_time(1e9)


@mutant("sync-standby-returns-at-once", violates=PROGRESS_AFTER_HEAL, schedule="sync-standby-returns")
def sync_standby_returns_at_once() -> Patch:
    """The synchronous standby returns to its site as soon as it streams."""
    return patch_stable_streaming_time(0.0)


@mutant("sync-standby-returns-in-switchover", violates=PROGRESS_AFTER_HEAL, schedule="site-switchover-sync")
def sync_standby_returns_in_switchover() -> Patch:
    """The synchronous standby returns to its site while the leader hands over to the other site."""
    return patch_member(Context, "is_handing_over", property(lambda _: False))


@mutant("site-needs-no-evidence", violates=TWO_PRIMARIES, schedule="old-site-boots")
def site_promotes_without_evidence() -> Patch:
    """A site that has had no recent primary promotes one without checking that the other site is still on standby."""
    return always_returns(sites.is_active, value=True)


@mutant("cut-off-redis-keeps-its-upstream", violates=SILENT_LOSS, schedule="replica-outlives-recovery")
def cut_off_redis_keeps_its_upstream() -> Patch:
    """A Redis replica that is cut off keeps its upstream while the other site is recovered."""
    return replace_rule_commands("keep-cut-off", command_builders.no_commands)


@mutant("site-evidence-lasts", violates=TWO_LEASES, schedule="old-site-stalls")
def site_evidence_never_expires() -> Patch:
    """Having seen a primary once lets a site promote at any later time."""
    return always_returns(sites.evidence_lifetime_s, 1e9)


@mutant("promotion-outlasts-evidence", violates=TWO_LEASES, schedule="old-site-promotes")
def promotion_outlasts_evidence() -> Patch:
    """The lease is still renewed during a promotion after the evidence that this site is active has expired."""
    return always_returns(conditions.must_let_lease_expire, value=False)


@mutant("primary-is-no-evidence", violates=PROGRESS_AFTER_HEAL, schedule="standby-site-off")
def local_primary_is_no_evidence() -> Patch:
    """A recent primary does not count as evidence that its site is active, so every failover needs the other site."""
    original = sites.is_active
    return patch_everywhere(original, lambda view, now: original(replace(view, active_at=None), now))


@mutant("empty-consul-is-evidence", violates=TWO_PRIMARIES, schedule="standby-consul-wiped")
def empty_consul_is_evidence() -> Patch:
    """A Consul without the other site's heartbeats counts as evidence that the other site is on standby."""
    original = sites.is_other_site_on_standby

    def is_other_site_on_standby(view: View) -> bool:
        members = {name: candidacy for name, candidacy in view.group.members.items() if name in view.group.voters}
        return original(replace(view, group=replace(view.group, members=members)))

    return patch_everywhere(original, is_other_site_on_standby)


@mutant("first-reading-is-evidence", violates=TWO_PRIMARIES, schedule="standby-consul-restored")
def trusts_first_read_of_other_site() -> Patch:
    """The first read of the other site's Consul is trusted, before that site's nodes can show that it was restored."""
    original = sites.is_other_site_on_standby

    def is_other_site_on_standby(view: View) -> bool:
        site = view.standby_site
        return site is not None and original(
            replace(view, standby_site=replace(site, coordination=replace(site.coordination, connected_since=Instant(0, 0))))
        )

    return patch_everywhere(original, is_other_site_on_standby)


@mutant("other-primary-is-ignored", violates=PROGRESS_AFTER_HEAL, schedule="stale-site-returns")
def ignores_the_other_primary() -> Patch:
    """A site takes the lease although the other has a primary."""
    original = sites.is_other_site_on_standby

    def is_other_site_on_standby(view: View) -> bool:
        with always_returns(sites._has_a_primary, value=False):
            return original(view)

    return patch_everywhere(original, is_other_site_on_standby)


@mutant("primary-yields-to-stale-site", violates=PROGRESS_AFTER_HEAL, schedule="stale-site-returns")
def primary_yields_to_stale_site() -> Patch:
    """A primary is stopped for a newer lease in a site that has no primary."""
    return always_returns(sites._had_a_primary, value=False)


@mutant("site-is-not-followed", violates=PROGRESS_AFTER_HEAL, schedule="there-and-back")
def site_is_not_followed() -> Patch:
    """A node ignores a newer lease in the other site."""
    return always_returns(sites.must_move, value=False)


@mutant("advice-stays-in-the-site", violates=PROGRESS_AFTER_HEAL, schedule="active-site-empty")
def advice_stays_in_the_site() -> Patch:
    """Status names a member of the active site although that site has lost the data."""
    return always_returns(order_advice._best_for_the_group, value="h1")


@mutant("old-coordinator-not-identified", violates=PROGRESS_AFTER_HEAL, schedule="recovery-after-failback")
def identifies_only_with_a_new_session() -> Patch:
    """A node that switches back to a coordinator does not check the identity of its store again."""
    original = GroupLoop._identify_store

    async def identify_store(loop: GroupLoop) -> None:
        if loop.context.runtime_state.session is None:
            await original(loop)

    return patch_member(GroupLoop, "_identify_store", identify_store)


@mutant("loss-ends-with-the-lease", violates=TRUE_LOSS_BOUND, schedule="link-fails-first")
def loss_bound_ends_at_last_renewal() -> Patch:
    """The estimate of the data loss assumes that the primary accepted no writes after the last lease renewal that was seen."""
    return patch_everywhere(order_loss.longest_loss_s, lambda ctx, age_s: age_s - ctx.lease_unchanged_s + ctx.group.renew_s)


@mutant("loss-begins-with-the-link", violates=TRUE_LOSS_BOUND, schedule="site-lost-with-lag")
def loss_bound_begins_at_link_failure() -> Patch:
    """The estimate of the data loss assumes that a Redis replica was up to date when it last received data."""
    return patch_everywhere(order_loss.complete_until_wall_s, lambda _ctx, target, _wall_s: target.last_write_wall_s)


@mutant("failed-first-move-stays", violates=PROGRESS_AFTER_HEAL, schedule="first-move-interrupted")
def failed_first_move_stays() -> Patch:
    """A member does not switch back to the initial site's coordinator after a move that failed before the bootstrap."""
    return always_returns(sites.first_move_has_failed, value=False)


@mutant("sites-share-an-epoch", violates="quorate-action", schedule="both-sites-recovered")
def same_epoch_in_both_sites() -> Patch:
    """Recoveries in both sites may choose the same epoch."""

    def epoch(_: Context, __: OrderRequest, wall_s: float) -> int:
        return int(wall_s)

    return patch_everywhere(order_plan._recovery_epoch, epoch)


@mutant("move-consent-forgotten", violates=TWO_PRIMARIES, schedule="consent-forgotten")
def move_consent_forgotten() -> Patch:
    """A restarted agent forgets that it consented to moving the group to the other site."""
    return disable_save("note_move_consent")


@mutant("copy-keeps-own-timeline", violates=PROGRESS_AFTER_HEAL, schedule="both-sites-recovered")
def rebuilt_member_keeps_own_timeline() -> Patch:
    """A rebuilt member mistakes the leader's timeline for its own timeline with the same number."""
    return disable_save("forget_promotions")


@mutant("former-site-is-believed", violates="pause-disarms", schedule="paused-leader-forgets-its-site")
def lease_of_the_former_site_is_believed() -> Patch:
    """A leader that has lost its state directory fences its primary on reading the lease of the site that the group has left."""
    return patch_everywhere(conditions._reads_former_site, lambda _: False)


@mutant("move-waits-for-a-broken-standby", violates=PROGRESS_AFTER_HEAL, schedule="standby-breaks-during-a-move")
def move_waits_for_a_broken_standby() -> Patch:
    """A planned move keeps the group without a primary until it times out, because a member does not start."""
    return patch_everywhere(order_rules.unreadable_member, lambda _ctx, _order: "")

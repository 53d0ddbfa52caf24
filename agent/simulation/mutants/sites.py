"""Mutants of the rules for groups that span sites."""

from __future__ import annotations

from contextlib import AbstractContextManager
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
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.orders import PROGRESS, returns
from agent.simulation.mutants.patching import Bend, everywhere, member
from agent.simulation.mutants.service import row
from agent.toolkit.instant import Instant

TWO_PRIMARIES = "single-writer"
TWO_LEASES = "fence-before-promote"


def no_delay(*, after_a_release: bool) -> Bend:
    real = succession.site_delay_s
    return lambda: everywhere(real, lambda ctx, node: 0.0 if ctx.was_given_up is after_a_release else real(ctx, node))


def ranks_without_sites() -> AbstractContextManager[None]:
    real = candidate._sort_key

    def sort_key(one: MemberView, group: GroupSpec, record: LeaseRecord) -> tuple[object, ...]:
        return real(one, group, record)[1:]

    return everywhere(real, sort_key)


def settles_after(seconds: float) -> Bend:
    return lambda: member(durability, "SETTLED_S", seconds)  # type: ignore[arg-type]


def identifies_only_with_a_new_session() -> AbstractContextManager[None]:
    real = GroupLoop._recognise_store

    async def recognise_store(loop: GroupLoop) -> None:
        if loop.tools.knowledge.session is None:
            await real(loop)

    return member(GroupLoop, "_recognise_store", recognise_store)


def believes_the_first_reading() -> AbstractContextManager[None]:
    real = sites.stands_by

    def stands_by(view: View) -> bool:
        site = view.standby_site
        return site is not None and real(
            replace(view, standby_site=replace(site, coordination=replace(site.coordination, since=Instant(0, 0))))
        )

    return everywhere(real, stands_by)


def needs_no_heartbeats() -> AbstractContextManager[None]:
    real = sites.stands_by

    def stands_by(view: View) -> bool:
        members = {name: each for name, each in view.group.members.items() if name in view.group.voters}
        return real(replace(view, group=replace(view.group, members=members)))

    return everywhere(real, stands_by)


def ignores_the_other_primary() -> AbstractContextManager[None]:
    real = sites.stands_by

    def stands_by(view: View) -> bool:
        with returns(sites._has_a_primary, value=False)():
            return real(view)

    return everywhere(real, stands_by)


def sees_no_primary() -> AbstractContextManager[None]:
    real = sites.is_active
    return everywhere(real, lambda view, now: real(replace(view, active_at=None), now))


def same_epoch_in_both_sites() -> AbstractContextManager[None]:
    def epoch(_: Context, __: OrderRequest, wall_s: float) -> int:
        return int(wall_s)

    return everywhere(order_plan._recovery_epoch, epoch)


def never_saves(method: str) -> Bend:
    async def nothing(*_: object) -> None:
        return

    return lambda: member(PersistentGroupState, method, nothing)


def _mutant(name: str, sentence: str, invariant: str, bend: Bend, schedule: str) -> Mutant:
    return Mutant(name, sentence, "sites", invariant, bend, schedule)


MUTANTS: tuple[Mutant, ...] = (
    _mutant(
        "no-failover-delay", "Another site takes an expired lease at once.", PROGRESS, no_delay(after_a_release=False), "site-isolated"
    ),
    _mutant(
        "released-to-any-site",
        "Another site does not leave a released lease to the leader's.",
        PROGRESS,
        no_delay(after_a_release=True),
        "site-crash",
    ),
    _mutant(
        "redis-leaves-before-reload",
        "A Redis that is down gives the lead to another site before it has loaded its file.",
        PROGRESS,
        returns(safeguards._may_reload_first, value=False),
        "site-redis-reloads",
    ),
    _mutant(
        "redis-reloads-for-ever",
        "A Redis that has come back with less data is restarted again, in order to keep the lead in its site.",
        PROGRESS,
        returns(command_builders.is_outdated, value=False),
        "site-redis-crash",
    ),
    _mutant(
        "crash-leaves-the-site",
        "A crash moves the lead to another site.",
        PROGRESS,
        returns(safeguards.would_leave_the_site, value=False),
        "site-crash-sync",
    ),
    _mutant(
        "yields-to-old-votes",
        "A reacquired lease is released for the votes of the epoch before.",
        PROGRESS,
        returns(safeguards._reads_its_epoch, value=True),
        "site-isolated-sync",
    ),
    _mutant(
        "isolation-uses-restart-timeout",
        "restart_timeout runs while the leader's site is cut off.",
        PROGRESS,
        returns(safeguards._keeps_an_expired_lease, value=False),
        "site-isolated-sync",
    ),
    _mutant("ranked-without-sites", "The leader's site does not rank first.", PROGRESS, ranks_without_sites, "site-switchover"),
    _mutant(
        "sync-standby-anywhere", "sync_standby is ignored.", PROGRESS, returns(durability.is_preferred, value=False), "site-isolated-sync"
    ),
    _mutant(
        "sync-standby-stays-away",
        "The synchronous standby never returns to its site.",
        PROGRESS,
        settles_after(1e9),
        "sync-standby-returns",
    ),
    _mutant("sync-standby-returns-at-once", "It returns as soon as it streams.", PROGRESS, settles_after(0.0), "sync-standby-returns"),
    _mutant(
        "site-needs-no-evidence",
        "A site that has had no primary promotes one without the other site.",
        TWO_PRIMARIES,
        returns(sites.is_active, value=True),
        "old-site-boots",
    ),
    _mutant(
        "cut-off-redis-keeps-its-upstream",
        "A Redis replica that is cut off keeps its upstream while the other site is recovered.",
        SILENT_LOSS,
        lambda: row("keep-cut-off", command_builders.nothing),
        "replica-outlives-recovery",
    ),
    _mutant(
        "site-evidence-lasts",
        "Having seen a primary once is enough for ever.",
        TWO_LEASES,
        returns(sites.evidence_lasts_s, 1e9),
        "old-site-stalls",
    ),
    _mutant(
        "promotion-outlasts-evidence",
        "The lease is renewed for a promotion that outlasts the evidence.",
        TWO_LEASES,
        returns(conditions.must_let_lapse, value=False),
        "old-site-promotes",
    ),
    _mutant("primary-is-no-evidence", "Every failover needs the other site.", PROGRESS, sees_no_primary, "standby-site-off"),
    _mutant(
        "empty-consul-is-evidence",
        "A Consul without the other site's heartbeats shows that it stands by.",
        TWO_PRIMARIES,
        needs_no_heartbeats,
        "standby-consul-wiped",
    ),
    _mutant(
        "first-reading-is-evidence",
        "The other site's nodes get no time to contradict a restored Consul.",
        TWO_PRIMARIES,
        believes_the_first_reading,
        "standby-consul-restored",
    ),
    _mutant(
        "other-primary-is-ignored",
        "A site takes the lease although the other has a primary.",
        PROGRESS,
        ignores_the_other_primary,
        "stale-site-returns",
    ),
    _mutant(
        "primary-yields-to-stale-site",
        "A primary is stopped for a newer lease without one.",
        PROGRESS,
        returns(sites._had_a_primary, value=False),
        "stale-site-returns",
    ),
    _mutant(
        "site-is-not-followed",
        "A node ignores a newer lease in the other site.",
        PROGRESS,
        returns(sites.must_move, value=False),
        "there-and-back",
    ),
    _mutant(
        "advice-stays-in-the-site",
        "Status names a member of the active site although that site has lost the data.",
        PROGRESS,
        returns(order_advice._best_for_the_group, value="h1"),
        "active-site-empty",
    ),
    _mutant(
        "old-coordinator-not-identified",
        "A node that returns to a coordinator does not identify it again.",
        PROGRESS,
        identifies_only_with_a_new_session,
        "recovery-after-failback",
    ),
    _mutant(
        "loss-ends-with-the-lease",
        "A plan assumes that the primary accepted no writes after the last renewal that was seen.",
        BOUND,
        lambda: everywhere(order_plan.longest_loss_s, lambda ctx, age_s: age_s - ctx.lease_silence_s + ctx.group.renew_s),
        "link-fails-first",
    ),
    _mutant(
        "loss-begins-with-the-link",
        "A plan assumes that a Redis replica was current when it last received something.",
        BOUND,
        lambda: everywhere(order_plan.complete_until_wall_s, lambda _ctx, named, _wall_s: named.last_write_wall_s),
        "site-lost-with-lag",
    ),
    _mutant(
        "failed-first-move-stays",
        "A member stays with its own coordinator after a move that failed before the bootstrap.",
        PROGRESS,
        returns(sites.first_move_has_failed, value=False),
        "first-move-interrupted",
    ),
    _mutant(
        "sites-share-an-epoch",
        "Recoveries in both sites may choose the same epoch.",
        "quorate-action",
        same_epoch_in_both_sites,
        "both-sites-recovered",
    ),
    _mutant(
        "move-consent-forgotten",
        "A restart forgets the consent to a move.",
        TWO_PRIMARIES,
        never_saves("note_move_consent"),
        "consent-forgotten",
    ),
    _mutant(
        "copy-keeps-own-timeline",
        "A rebuilt member takes the leader's timeline for its own of that number.",
        PROGRESS,
        never_saves("forget_promotions"),
        "both-sites-recovered",
    ),
)

"""Mutants of the rules for `failover`, `recover` and `reinit`, and for a primary that outlives its coordinator's data."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from agent.decision import candidate, divergence, order_advice, order_checks, order_plan, order_rules
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord
from agent.decision.order import Divergence, OpenOrder, Order
from agent.decision.view import View
from agent.group.commands import failsafe as failsafe_commands
from agent.group.commands import lease as lease_writer
from agent.group.commands import orders as order_commands
from agent.group.runtime_state import GroupRuntimeState
from agent.simulation.losses import BOUND
from agent.simulation.losses import NAME as SILENT_LOSS
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member, together

PROGRESS = "progress-after-heal"


def returns(function: object, value: object) -> Patch:
    return everywhere(function, lambda *_: value)


def does_nothing(coroutine_function: object) -> Patch:
    async def nothing(*_: object) -> None:
        return

    return everywhere(coroutine_function, nothing)


def changes(function: Callable[..., Any], **fields: object) -> Patch:
    """Return a patch that replaces these fields in the result of `function`."""
    return everywhere(function, lambda *arguments: replace(function(*arguments), **fields))


def stays_valid_despite(cause: str) -> Patch:
    real = order_rules.why_void

    def why_void(ctx: Context, found: OpenOrder) -> str:
        return "" if cause in real(ctx, found) else real(ctx, found)

    return everywhere(real, why_void)


def never_held_for(cause: str) -> Patch:
    real = divergence.held

    def held(view: View, record: LeaseRecord) -> Divergence | None:
        found = real(view, record)
        return None if found is None or cause in found.sentence else found

    return everywhere(real, held)


@mutant("first-reload-wins", family="orders", violates="no-acknowledged-loss", schedule="max-lag-on-the-way")
def first_reload_wins() -> Patch:
    """The first member that gets a higher max_lag is promoted, although another has more WAL."""
    return returns(candidate.waits_for_a_reload, None)


@mutant("diverged-is-rewound", family="orders", violates=SILENT_LOSS, schedule="forced-and-returned")
def diverged_is_rewound() -> Patch:
    """A member with writes that an override gave up is rewound."""
    return never_held_for("lacks")


@mutant("diverged-follows-the-archive", family="orders", violates=SILENT_LOSS, schedule="forced-with-archive")
def diverged_follows_the_archive() -> Patch:
    """A member that may have diverged starts with the WAL archive."""
    return member(Context, "may_have_diverged", new=False)


@mutant("no-timeline-test", family="orders", violates="one-history", schedule="same-timeline-twice")
def no_timeline_test() -> Patch:
    """A member follows the new leader although it has a different timeline with the same number."""
    return never_held_for("timeline")


@mutant("no-copy-after-restore", family="orders", violates="one-history", schedule="restore-looks-ahead")
def no_copy_after_restore() -> Patch:
    """Members follow restored data that seems to continue their own."""
    return never_held_for("restored")


@mutant("failover-waives-expiry", family="orders", violates="single-writer", schedule="forced-too-soon")
def ignores_the_lease() -> Patch:
    """A forced failover takes a lease that is being renewed."""

    def obstacle(ctx: Context, _: Order) -> str:
        return "" if ctx.has_quorum else "no quorum"

    return together(returns(order_checks.lease_is_not_free, None), everywhere(order_rules.failover_obstacle, obstacle))


@mutant("failover-despite-a-candidate", family="orders", violates=SILENT_LOSS, schedule="eligible-after-all")
def failover_despite_a_candidate() -> Patch:
    """A forced failover acts although a member is eligible."""
    return returns(order_checks.is_not_needed, None)


@mutant("takeover-without-its-order", family="orders", violates=SILENT_LOSS, schedule="failover-cancelled")
def takeover_without_its_order() -> Patch:
    """The takeover does not check that its order is still open."""
    return returns(lease_writer.order_closing, ())


@mutant("order-survives-a-restart", family="orders", violates=SILENT_LOSS, schedule="order-and-power-cut")
def order_survives_a_restart() -> Patch:
    """An order that is found after a restart is carried out."""
    return stays_valid_despite("restarted")


@mutant("order-survives-the-lease", family="orders", violates=BOUND, schedule="order-in-next-outage")
def order_survives_the_lease() -> Patch:
    """A forced failover acts on a lease that its plan did not show."""
    return stays_valid_despite("lease has changed")


@mutant("reinit-survives-the-leader", family="orders", violates=SILENT_LOSS, schedule="reinit-too-late")
def reinit_survives_the_leader() -> Patch:
    """A rebuild copies from a leader that its plan did not show."""
    return stays_valid_despite("leader has changed")


@mutant("no-conditional-promises", family="orders", violates=PROGRESS, schedule="consul-lost")
def no_conditional_promises() -> Patch:
    """Voters do not support a primary whose coordinator has lost its data."""
    return returns(failsafe_commands.is_unanimous, value=False)


@mutant("conditional-majority", family="orders", violates="single-writer", schedule="restored-vote")
def conditional_majority() -> Patch:
    """Conditional acknowledgements count without those of all other voters."""
    return returns(failsafe_commands.is_unanimous, value=True)


@mutant("recovery-without-consent", family="orders", violates="single-writer", schedule="recovered-elsewhere")
def recovery_without_consent() -> Patch:
    """A recovery does not wait for the other nodes."""
    return together(returns(order_rules.others_are_not_ready, ""), returns(order_rules.would_lose, ""))


@mutant("lossless-not-verified", family="orders", violates=SILENT_LOSS, schedule="recovered-behind")
def lossless_not_verified() -> Patch:
    """A recovery without a loss does not compare the final positions."""
    return returns(order_rules.would_lose, "")


@mutant("position-not-verified", family="orders", violates=SILENT_LOSS, schedule="named-redis-empty")
def position_not_verified() -> Patch:
    """The member that an order names need not have the data that the plan showed."""
    return returns(order_rules.has_less_than_planned, "")


@mutant("chosen-with-less", family="orders", violates=SILENT_LOSS, schedule="chosen-redis-empty")
def chosen_with_less() -> Patch:
    """A member is promoted with less data than it had when it was chosen."""
    return member(Context, "own_override", lambda *_: None)


@mutant("recovered-for-anybody", family="orders", violates="no-acknowledged-loss", schedule="chosen-member-dies")
def recovered_for_anybody() -> Patch:
    """After a recovery, any member is eligible before the chosen one has been promoted."""
    return changes(order_rules.recovered_record, sync_set=None)


@mutant("recovery-by-one-file", family="orders", violates=SILENT_LOSS, schedule="leader-not-in-the-file")
def knows_only_its_file() -> Patch:
    """A recovery checks only the nodes in the local configuration."""
    return everywhere(order_checks.known_nodes, lambda ctx: ctx.group.voters)


@mutant("assumed-down-at-once", family="orders", violates="single-writer", schedule="assumed-down-too-soon")
def assumed_down_at_once() -> Patch:
    """A node can be assumed down however recently it was seen."""
    return returns(order_checks.silence_s, 1e9)


@mutant("assumed-down-not-awaited", family="orders", violates="single-writer", schedule="mistaken-briefly")
def assumed_down_not_awaited() -> Patch:
    """The chosen member is promoted without waiting for the nodes that were assumed down."""
    return changes(order_rules.recovered_record, debts=())


@mutant("recovery-not-announced", family="orders", violates="single-writer", schedule="mistaken-for-long")
def recovery_not_announced() -> Patch:
    """Nodes that were assumed down are not notified of the recovery."""
    return does_nothing(failsafe_commands.announce_recovery)


@mutant("lost-nodes-still-vote", family="orders", violates=PROGRESS, schedule="survivor-reboots")
def lost_nodes_still_vote() -> Patch:
    """Nodes that were assumed down count as voters."""
    return member(LeaseRecord, "left_out", ())


@mutant("new-store-not-adopted", family="orders", violates=PROGRESS, schedule="survivor-reboots")
def new_store_not_adopted() -> Patch:
    """A returning node does not accept the coordinator of the recovery."""
    return does_nothing(order_commands.adopt_recovered_store)


@mutant("restored-order-stays-open", family="orders", violates=PROGRESS, schedule="order-restored")
def restored_order_stays_open() -> Patch:
    """An order that a restore of the coordinator has reopened is not closed again."""
    return member(GroupRuntimeState, "_take_reopened_order", lambda *_: False)


@mutant("no-advice-before-bootstrap", family="orders", violates=PROGRESS, schedule="consul-replaced-early")
def no_advice_before_bootstrap() -> Patch:
    """Before the first lease, status never names a command."""
    return everywhere(order_advice._bootstraps_by_itself, lambda ctx: ctx.never_formed)


@mutant("recovery-epoch-by-count", family="orders", violates=PROGRESS, schedule="recovered-twice")
def epoch_without_the_time() -> Patch:
    """The epoch of a recovery does not depend on the time."""
    real = order_plan.plan
    return everywhere(real, lambda ctx, request, _: real(ctx, request, 0.0))

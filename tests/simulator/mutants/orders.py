"""Mutants of the rules for `failover`, `recover` and `reinit`, and for a primary that outlives its coordinator's data."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.engine_contract import Engine
from agent.decision.lease import LeaseRecord
from agent.decision.operator import order_advice, order_checks, order_plan, order_rules
from agent.decision.operator.order import Divergence, OpenOrder, Order
from agent.decision.replication import divergence
from agent.decision.view import View
from agent.group.commands import failsafe as failsafe_commands
from agent.group.commands import lease as lease_writer
from agent.group.commands import orders as order_commands
from agent.group.runtime_state import GroupRuntimeState
from tests.simulator.losses import NO_SILENT_LOSS as SILENT_LOSS
from tests.simulator.losses import TRUE_LOSS_BOUND
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member

PROGRESS_AFTER_HEAL = "progress-after-heal"


def always_returns(function: object, value: object) -> Patch:
    return patch_everywhere(function, lambda *_: value)


def does_nothing(coroutine_function: object) -> Patch:
    async def no_op(*_: object) -> None:
        return

    return patch_everywhere(coroutine_function, no_op)


def with_changed_result(function: Callable[..., Any], **fields: object) -> Patch:
    """Return a patch that replaces these fields in the result of `function`."""
    return patch_everywhere(function, lambda *arguments: replace(function(*arguments), **fields))


def keep_order_valid_despite(cause: str) -> Patch:
    original = order_rules.void_reason

    def why_void(ctx: Context, open_order: OpenOrder) -> str:
        return "" if cause in original(ctx, open_order) else original(ctx, open_order)

    return patch_everywhere(original, why_void)


def ignore_divergence(cause: str) -> Patch:
    original = divergence.reason_to_hold

    def reason_to_hold(view: View, record: LeaseRecord, engine: Engine) -> Divergence | None:
        reason = original(view, record, engine)
        return None if reason is None or cause in reason.sentence else reason

    return patch_everywhere(original, reason_to_hold)


@mutant("first-reload-wins", violates="no-acknowledged-loss", schedule="max-lag-on-the-way")
def first_reload_wins() -> Patch:
    """The first member that gets a higher max_lag is promoted, although another has more WAL."""
    return always_returns(candidate.pending_reload_objection, None)


@mutant("diverged-is-rewound", violates=SILENT_LOSS, schedule="forced-and-returned")
def diverged_is_rewound() -> Patch:
    """A member is rewound although it has writes that a forced failover or recovery abandoned."""
    return ignore_divergence("lacks")


@mutant("diverged-follows-the-archive", violates=SILENT_LOSS, schedule="forced-with-archive")
def diverged_follows_the_archive() -> Patch:
    """A member that may have diverged starts with the WAL archive."""
    return patch_member(Context, "may_have_diverged", new=False)


@mutant("no-timeline-test", violates="one-history", schedule="same-timeline-twice")
def reused_timeline_is_not_detected() -> Patch:
    """A member follows the new leader although it has a different timeline with the same number."""
    return ignore_divergence("timeline")


@mutant("no-copy-after-restore", violates="one-history", schedule="restore-looks-ahead")
def no_copy_after_restore() -> Patch:
    """Members follow restored data that seems to continue their own."""
    return ignore_divergence("restored")


@mutant("failover-waives-expiry", violates="single-writer", schedule="forced-too-soon")
def forced_failover_ignores_live_lease() -> Patch:
    """A forced failover takes a lease that is being renewed."""

    def obstacle(ctx: Context, _: Order) -> str:
        return "" if ctx.has_quorum else "no quorum"

    return patch_all(always_returns(order_checks.lease_not_free_refusal, None), patch_everywhere(order_rules.failover_obstacle, obstacle))


@mutant("failover-despite-a-candidate", violates=SILENT_LOSS, schedule="eligible-after-all")
def failover_despite_a_candidate() -> Patch:
    """A forced failover acts although a member is eligible."""
    return always_returns(order_checks.not_needed_refusal, None)


@mutant("takeover-without-its-order", violates=SILENT_LOSS, schedule="failover-cancelled")
def takeover_without_its_order() -> Patch:
    """The takeover does not check that its order is still open."""
    return always_returns(lease_writer.close_order_operations, ())


@mutant("order-survives-a-restart", violates=SILENT_LOSS, schedule="order-and-power-cut")
def order_survives_a_restart() -> Patch:
    """An order that is found after a restart is carried out."""
    return keep_order_valid_despite("restarted")


@mutant("order-survives-the-lease", violates=TRUE_LOSS_BOUND, schedule="order-in-next-outage")
def order_survives_the_lease() -> Patch:
    """A forced failover is carried out although the lease has changed since the operator confirmed it."""
    return keep_order_valid_despite("lease has changed")


@mutant("reinit-survives-the-leader", violates=SILENT_LOSS, schedule="reinit-too-late")
def reinit_survives_the_leader() -> Patch:
    """A reinit is carried out although the leader has changed since the operator confirmed it."""
    return keep_order_valid_despite("leader has changed")


@mutant("no-conditional-promises", violates=PROGRESS_AFTER_HEAL, schedule="consul-lost")
def no_conditional_promises() -> Patch:
    """Voters do not support a primary whose coordinator has lost its data."""
    return always_returns(failsafe_commands.is_unanimous, value=False)


@mutant("conditional-majority", violates="single-writer", schedule="restored-vote")
def conditional_majority() -> Patch:
    """Conditional failsafe acknowledgements extend the lease even if not all voters have acknowledged."""
    return always_returns(failsafe_commands.is_unanimous, value=True)


@mutant("recovery-without-consent", violates="single-writer", schedule="recovered-elsewhere")
def recovery_without_consent() -> Patch:
    """A recovery does not wait for the other nodes."""
    return patch_all(always_returns(order_rules.other_nodes_obstacle, ""), always_returns(order_rules.unplanned_loss, ""))


@mutant("lossless-not-verified", violates=SILENT_LOSS, schedule="recovered-behind")
def lossless_not_verified() -> Patch:
    """A recovery that was confirmed as lossless does not compare the members' final positions."""
    return always_returns(order_rules.unplanned_loss, "")


@mutant("position-not-verified", violates=SILENT_LOSS, schedule="named-redis-empty")
def position_not_verified() -> Patch:
    """The member that an operator chose is not checked for still having the data that the operator was shown."""
    return always_returns(order_rules.position_shortfall, "")


@mutant("chosen-with-less", violates=SILENT_LOSS, schedule="chosen-redis-empty")
def chosen_member_is_promoted_with_less_data() -> Patch:
    """A member is promoted with less data than it had when it was chosen."""
    return patch_member(Context, "pending_override", lambda *_: None)


@mutant("recovered-for-anybody", violates="no-acknowledged-loss", schedule="chosen-member-dies")
def any_member_is_eligible_after_recovery() -> Patch:
    """After a recovery, any member is eligible before the chosen one has been promoted."""
    return with_changed_result(order_rules.recovered_record, sync_set=None)


@mutant("recovery-by-one-file", violates=TRUE_LOSS_BOUND, schedule="leader-not-in-the-file")
def recovery_checks_only_configured_nodes() -> Patch:
    """A recovery checks only the nodes in the local configuration."""
    return patch_everywhere(order_checks.known_nodes, lambda ctx: ctx.group.voters)


@mutant("assumed-down-at-once", violates="single-writer", schedule="assumed-down-too-soon")
def assumed_down_at_once() -> Patch:
    """A node can be assumed down however recently it was seen."""
    return always_returns(order_checks.time_since_last_seen_s, 1e9)


@mutant("assumed-down-not-awaited", violates="single-writer", schedule="mistaken-briefly")
def assumed_down_not_awaited() -> Patch:
    """The chosen member is promoted without waiting for the nodes that were assumed down."""
    return with_changed_result(order_rules.recovered_record, debts=())


@mutant("recovery-not-announced", violates="single-writer", schedule="mistaken-for-long")
def recovery_not_announced() -> Patch:
    """Nodes that were assumed down are not notified of the recovery."""
    return does_nothing(failsafe_commands.announce_recovery)


@mutant("lost-nodes-still-vote", violates=PROGRESS_AFTER_HEAL, schedule="survivor-reboots")
def lost_nodes_still_vote() -> Patch:
    """Nodes that were assumed down count as voters."""
    return patch_member(LeaseRecord, "excluded_nodes", ())


@mutant("new-store-not-adopted", violates=PROGRESS_AFTER_HEAL, schedule="survivor-reboots")
def new_store_not_adopted() -> Patch:
    """A returning node does not accept the coordinator of the recovery."""
    return does_nothing(order_commands.adopt_recovered_store)


@mutant("restored-order-stays-open", violates=PROGRESS_AFTER_HEAL, schedule="order-restored")
def restored_order_stays_open() -> Patch:
    """An order that a restore of the coordinator has reopened is not closed again."""
    return patch_member(GroupRuntimeState, "_detect_reopened_order", lambda *_: False)


@mutant("no-advice-before-bootstrap", violates=PROGRESS_AFTER_HEAL, schedule="consul-replaced-early")
def no_advice_before_bootstrap() -> Patch:
    """Before the first lease, status never names a command."""
    return patch_everywhere(order_advice._bootstraps_by_itself, lambda ctx: ctx.needs_bootstrap)


@mutant("recovery-epoch-by-count", violates=PROGRESS_AFTER_HEAL, schedule="recovered-twice")
def recovery_epoch_ignores_time() -> Patch:
    """The epoch of a recovery does not depend on the time."""
    original = order_plan.plan
    return patch_everywhere(original, lambda ctx, request, _: original(ctx, request, 0.0))

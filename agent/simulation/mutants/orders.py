"""Mutants of the rules for `failover`, `recover` and `reinit`, and for a primary that outlives its coordinator's data."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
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
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import Bend, everywhere, member, together

PROGRESS = "progress-after-heal"


def returns(function: object, value: object) -> Bend:
    return lambda: everywhere(function, lambda *_: value)


def does_nothing(coroutine_function: object) -> Bend:
    async def nothing(*_: object) -> None:
        return

    return lambda: everywhere(coroutine_function, nothing)


def changes(function: Callable[..., Any], **fields: object) -> Bend:
    """The value that `function` returns has other fields."""
    return lambda: everywhere(function, lambda *arguments: replace(function(*arguments), **fields))


def ignores_the_lease() -> AbstractContextManager[None]:
    def obstacle(ctx: Context, _: Order) -> str:
        return "" if ctx.has_quorum else "no quorum"

    return together(returns(order_checks.lease_is_not_free, "")(), everywhere(order_rules.failover_obstacle, obstacle))


def stays_valid_despite(cause: str) -> Bend:
    real = order_rules.why_void

    def why_void(ctx: Context, found: OpenOrder) -> str:
        return "" if cause in real(ctx, found) else real(ctx, found)

    return lambda: everywhere(real, why_void)


def never_held_for(cause: str) -> Bend:
    real = divergence.held

    def held(view: View, record: LeaseRecord) -> Divergence | None:
        found = real(view, record)
        return None if found is None or cause in found.sentence else found

    return lambda: everywhere(real, held)


def knows_only_its_file() -> AbstractContextManager[None]:
    return everywhere(order_checks.known_nodes, lambda ctx: ctx.group.voters)


def epoch_without_the_time() -> AbstractContextManager[None]:
    real = order_plan.plan
    return everywhere(real, lambda ctx, request, _: real(ctx, request, 0.0))


def _mutant(name: str, sentence: str, invariant: str, bend: Bend, schedule: str) -> Mutant:
    return Mutant(name, sentence, "orders", invariant, bend, schedule)


MUTANTS: tuple[Mutant, ...] = (
    _mutant(
        "first-reload-wins",
        "The first member that gets a higher max_lag is promoted, although another has more WAL.",
        "no-acknowledged-loss",
        returns(candidate.waits_for_a_reload, None),
        "max-lag-on-the-way",
    ),
    _mutant(
        "diverged-is-rewound",
        "A member with writes that an override gave up is rewound.",
        SILENT_LOSS,
        never_held_for("lacks"),
        "forced-and-returned",
    ),
    _mutant(
        "diverged-follows-the-archive",
        "A member that may have diverged starts with the WAL archive.",
        SILENT_LOSS,
        lambda: member(Context, "may_have_diverged", new=False),
        "forced-with-archive",
    ),
    _mutant(
        "no-timeline-test",
        "A member on the number of the forced timeline follows.",
        "one-history",
        never_held_for("timeline"),
        "same-timeline-twice",
    ),
    _mutant(
        "no-copy-after-restore",
        "Members follow restored data that seems to continue their own.",
        "one-history",
        never_held_for("restored"),
        "restore-looks-ahead",
    ),
    _mutant(
        "failover-waives-expiry",
        "A forced failover takes a lease that is being renewed.",
        "single-writer",
        ignores_the_lease,
        "forced-too-soon",
    ),
    _mutant(
        "failover-despite-a-candidate",
        "A forced failover acts although a member is eligible.",
        SILENT_LOSS,
        returns(order_checks.is_not_needed, ""),
        "eligible-after-all",
    ),
    _mutant(
        "takeover-without-its-order",
        "The takeover does not check that its order is still open.",
        SILENT_LOSS,
        returns(lease_writer.order_closing, ()),
        "failover-cancelled",
    ),
    _mutant(
        "order-survives-a-restart",
        "An order that is found after a restart is carried out.",
        SILENT_LOSS,
        stays_valid_despite("restarted"),
        "order-and-power-cut",
    ),
    _mutant(
        "order-survives-the-lease",
        "A forced failover acts on a lease that its plan did not show.",
        BOUND,
        stays_valid_despite("lease has changed"),
        "order-in-next-outage",
    ),
    _mutant(
        "reinit-survives-the-leader",
        "A rebuild copies from a leader that its plan did not show.",
        SILENT_LOSS,
        stays_valid_despite("leader has changed"),
        "reinit-too-late",
    ),
    _mutant(
        "no-conditional-promises",
        "Voters do not support a primary whose coordinator has lost its data.",
        PROGRESS,
        returns(failsafe_commands.is_unanimous, value=False),
        "consul-lost",
    ),
    _mutant(
        "conditional-majority",
        "Conditional acknowledgements count without those of all other voters.",
        "single-writer",
        returns(failsafe_commands.is_unanimous, value=True),
        "restored-vote",
    ),
    _mutant(
        "recovery-without-consent",
        "A recovery does not wait for the other nodes.",
        "single-writer",
        lambda: together(returns(order_rules.others_are_not_ready, "")(), returns(order_rules.would_lose, "")()),
        "recovered-elsewhere",
    ),
    _mutant(
        "lossless-not-verified",
        "A recovery without a loss does not compare the final positions.",
        SILENT_LOSS,
        returns(order_rules.would_lose, ""),
        "recovered-behind",
    ),
    _mutant(
        "position-not-verified",
        "The named member need not have what the plan showed.",
        SILENT_LOSS,
        returns(order_rules.has_less_than_planned, ""),
        "named-redis-empty",
    ),
    _mutant(
        "chosen-with-less",
        "A member is promoted with less than it had when it was chosen.",
        SILENT_LOSS,
        lambda: member(Context, "own_override", lambda *_: None),
        "chosen-redis-empty",
    ),
    _mutant(
        "recovered-for-anybody",
        "Any member is eligible before the named one has led.",
        "no-acknowledged-loss",
        changes(order_rules.recovered_record, sync_set=None),
        "chosen-member-dies",
    ),
    _mutant(
        "recovery-by-one-file",
        "A recovery asks only the nodes in the local configuration.",
        SILENT_LOSS,
        knows_only_its_file,
        "leader-not-in-the-file",
    ),
    _mutant(
        "assumed-down-at-once",
        "A node can be assumed down however recently it was heard.",
        "single-writer",
        returns(order_checks.silence_s, 1e9),
        "assumed-down-too-soon",
    ),
    _mutant(
        "assumed-down-not-awaited",
        "The named member is promoted without a wait for the lost ones.",
        "single-writer",
        changes(order_rules.recovered_record, debts=()),
        "mistaken-briefly",
    ),
    _mutant(
        "recovery-not-announced",
        "Nodes that were assumed down are not told of the recovery.",
        "single-writer",
        does_nothing(failsafe_commands.announce_recovery),
        "mistaken-for-long",
    ),
    _mutant(
        "lost-nodes-still-vote",
        "Nodes that were assumed down count as voters.",
        PROGRESS,
        lambda: member(LeaseRecord, "left_out", ()),
        "survivor-reboots",
    ),
    _mutant(
        "new-store-not-adopted",
        "A returning node does not accept the coordinator of the recovery.",
        PROGRESS,
        does_nothing(order_commands.adopt_recovered_store),
        "survivor-reboots",
    ),
    _mutant(
        "restored-order-stays-open",
        "An order that a restore of the coordinator has reopened is not closed again.",
        PROGRESS,
        lambda: member(GroupRuntimeState, "_take_reopened_order", lambda *_: False),
        "order-restored",
    ),
    _mutant(
        "no-advice-before-bootstrap",
        "Before the first lease, status never names a command.",
        PROGRESS,
        lambda: everywhere(order_advice._bootstraps_by_itself, lambda ctx: ctx.never_formed),
        "consul-replaced-early",
    ),
    _mutant(
        "recovery-epoch-by-count",
        "The epoch of a recovery does not depend on the time.",
        PROGRESS,
        epoch_without_the_time,
        "recovered-twice",
    ),
)

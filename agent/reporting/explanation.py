"""Builds the output of `quorate explain`: the active rules, and the outcome of a failover at this moment. No I/O is done."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from agent.decision.decide import Decision
from agent.decision.findings import Finding
from agent.reporting.group_status import reason_statuses
from agent.reporting.status import ReasonStatus

NO_DUPLICATES: Mapping[str, str] = frozendict()


@dataclass(frozen=True, slots=True)
class RuleHeld:
    """A rule that currently matches: its concern, name and description."""

    concern: str
    name: str
    sentence: str


@dataclass(frozen=True, slots=True)
class Explanation:
    """`heirs`: the failover candidates in order. `rejected`: (member, why it is not eligible). `blocking`: what prevents a failover."""

    group: str
    node: str
    situation: str
    rules: tuple[RuleHeld, ...]
    failover_possible: bool
    heirs: tuple[str, ...]
    rejected: tuple[tuple[str, str], ...]
    blocking: tuple[str, ...]
    delaying: tuple[str, ...] = ()
    """The reasons that would not prevent a failover, but would delay it, exclude a member, or forbid a forced takeover."""
    blockers: tuple[str, ...] = ()
    """The stable names of all reasons that block or delay a failover."""
    waiting: str = ""
    """Which unresponsive standby commits are waiting for, and until when; empty if they are not waiting."""
    last_errors: tuple[tuple[str, str], ...] = ()
    """(member, its last error), for each member that has one."""
    warnings: tuple[str, ...] = ()
    """What a failover or switchover would lose or delay."""
    writes_refused: str = ""
    """Why the running primary rejects or blocks writes; empty if it does not."""
    reasons: tuple[ReasonStatus, ...] = ()
    """The blocking and delaying reasons with their stable names."""
    findings: tuple[Finding, ...] = ()
    """The preconditions that have not passed."""
    lease_expiries: tuple[tuple[str, str], ...] = ()
    """(member, what was late), for each member whose lease has run out within the last day."""


def build_explanation(group: str, node: str, decision: Decision, duplicate_names: Mapping[str, str] = NO_DUPLICATES) -> Explanation:
    """Explain the last decision for `group` on `node`. `duplicate_names` has a message for each node name that two agents use."""
    forecast = decision.forecast
    members = decision.context.view.members
    return Explanation(
        group=group,
        node=node,
        situation=decision.situation.value,
        rules=tuple(RuleHeld(rule.resource.value, rule.name, rule.sentence) for rule in decision.rules),
        failover_possible=forecast.is_possible,
        heirs=forecast.candidates,
        rejected=forecast.rejected,
        blocking=forecast.blocking,
        delaying=(
            *(reason.sentence for reason in forecast.reasons if not reason.prevents_failover),
            *(f"{name}: {sentence}" for name, sentence in duplicate_names.items()),
        ),
        blockers=tuple(dict.fromkeys(reason.blocker.value for reason in forecast.reasons)),
        lease_expiries=tuple((name, member.lease_expiry) for name, member in members.items() if member.lease_expiry),
        reasons=reason_statuses(forecast.reasons),
        waiting="" if decision.sync_wait is None else decision.sync_wait.sentence,
    )

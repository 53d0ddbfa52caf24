"""Mutants of the rules for passing the lease on after a failed promotion."""

from dataclasses import replace

from agent.decision import command_builders, conditions, safeguards
from agent.decision.election import candidate
from agent.decision.engine_contract import RejoinStep
from agent.decision.lease import LeaseRecord
from agent.decision.view import MemberView, ServiceState, ServiceView
from agent.engines.postgres.rules import PostgresEngine
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.orders import always_returns
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member
from tests.simulator.mutants.restores import without_acknowledged_position
from tests.simulator.mutants.service import replace_rule_commands


def restore_previous_sync_set_on_release() -> Patch:
    def record_for_release(record: LeaseRecord, node: str, _service: ServiceView) -> LeaseRecord:
        if record.holder != node or not record.had_all:
            return record
        return replace(record, sync_set=tuple(name for name in record.had_all if name != node))

    return patch_everywhere(candidate.record_for_release, record_for_release)


@mutant("starting-for-good", violates="progress-after-heal", schedule="stuck-starting")
def stuck_standby_is_not_restarted() -> Patch:
    """The agent keeps waiting for a server that needs a restart before it accepts connections."""
    return replace_rule_commands(
        "restart-standby", lambda ctx: command_builders.stop("restart")(ctx) if ctx.state is ServiceState.STANDBY else ()
    )


@mutant("waits-with-less-data", violates="progress-after-heal", schedule="back-with-older-data")
def keeps_lease_with_less_data() -> Patch:
    """A Redis that has less data than another member keeps the lease for as long as after a failed promotion."""
    return always_returns(safeguards._has_restarted_with_less_data, value=False)


@mutant("busy-is-dead", violates="progress-after-heal", schedule="busy-primary")
def busy_primary_is_treated_as_hung() -> Patch:
    """A busy primary is killed as early as a frozen one."""
    return patch_everywhere(conditions.hung_limit_s, lambda ctx: ctx.group.terms.ttl_s)


@mutant("standbys-stay-as-they-are", violates="progress-after-heal", schedule="outdated-standbys")
def outdated_standby_is_not_restarted() -> Patch:
    """A standby that needs a restart before it can be promoted is not restarted."""
    return replace_rule_commands("restart-standby", command_builders.no_commands)


@mutant("nobody-had-all", violates="progress-after-heal", schedule="heir-without-room")
def failed_leader_stays_only_candidate() -> Patch:
    """A new leader that cannot promote remains the only eligible member for ever."""
    return patch_everywhere(candidate.record_for_release, lambda record, _node, _service: record)


@mutant("passed-around", violates="progress-after-heal", schedule="nobody-can-promote")
def failed_promotions_have_no_backoff() -> Patch:
    """When no member can promote, the lease changes hands without any delay."""
    return patch_everywhere(safeguards.min_promotion_time_s, lambda _: 0.0)


@mutant("tries-forgotten", violates="progress-after-heal", schedule="two-cannot-promote")
def failed_promotions_are_not_counted() -> Patch:
    """Two members that cannot promote pass the lease to each other, and never to the third."""
    return patch_everywhere(candidate._failed_promotions, lambda _member, _record: 0)


@mutant("led-and-handed-back", violates="no-acknowledged-loss", schedule="led-unrecorded")
def release_restores_outdated_sync_set() -> Patch:
    """A leader that has briefly accepted writes hands the lease back to members that lack them."""
    return without_acknowledged_position(restore_previous_sync_set_on_release())


@mutant("omitted-timeline-is-followed", violates="progress-after-heal", schedule="away-for-many-timelines")
def omitted_timeline_is_followed() -> Patch:
    """A member whose timeline is too old for the leader's heartbeat is assumed not to have diverged."""
    original = PostgresEngine.rejoin

    def rejoin(engine: PostgresEngine, service: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> RejoinStep:
        return original(engine, replace(service, receiving=True, upstream=leader.name), leader, record, node)

    return patch_member(PostgresEngine, "rejoin", rejoin)

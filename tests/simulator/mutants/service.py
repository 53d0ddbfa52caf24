"""Mutants of eligibility: the sync set, timelines, bootstrap and persistent state."""

from dataclasses import replace

from agent.decision import command_builders, records, rules
from agent.decision import decide as engine
from agent.decision.command import Command, PromoteService
from agent.decision.context import Context
from agent.decision.election import candidate, succession
from agent.decision.group import Durability, GroupSpec
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord
from agent.decision.replication import durability
from agent.decision.replication.durability import SyncPlan
from agent.decision.view import BootstrapConfirmation, ServiceState, ServiceView
from agent.group import failsafe_voter as failsafe
from agent.group.commands import lease as lease_writer
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant
from tests.simulator.mutants.delayed_requests import keep_bootstrap_confirmations
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member
from tests.simulator.mutants.restores import without_acknowledged_position


def ignore_sync_set() -> Patch:
    return patch_everywhere(candidate._satisfies_durability, lambda _name, _record: True)


def record_standby_before_flush() -> Patch:
    def plan_grow(group: GroupSpec, holder: str, service: ServiceView, missing_since: Instant | None) -> SyncPlan:
        best = durability.best_replica(group, holder, service)
        if best is None:
            return durability._plan_without_standby(group, service, missing_since)
        return SyncPlan(record_set=(best.name,), changes_record=True, names=(best.name,))

    return patch_everywhere(durability._plan_grow, plan_grow)


def replace_rule_commands(name: str, commands: object) -> Patch:
    """Return a patch that replaces the commands of one rule in the decision table."""
    original_rule = next(rule for rule in rules.TABLE if rule.name == name)
    patched_rule = replace(original_rule, commands=commands)  # type: ignore[arg-type]
    rules_by_resource = {
        resource: tuple(patched_rule if rule is original_rule else rule for rule in resource_rules)
        for resource, resource_rules in engine._RULES_BY_RESOURCE.items()
    }
    return patch_everywhere(engine._RULES_BY_RESOURCE, rules_by_resource)


def ignore_reported_epochs() -> Patch:
    return patch_member(GroupRuntimeState, "_note_reported_epochs", lambda _runtime_state, _reading, _received_at: None)


def forget_high_water_mark() -> Patch:
    original = failsafe.restore_saved_state

    def restore_saved_state(runtime_state: GroupRuntimeState, state: GroupState, now: Instant) -> None:
        original(runtime_state, state, now)
        runtime_state.highest_seen = HighWaterMark()

    return patch_everywhere(original, restore_saved_state)


@mutant("candidate-outside-the-sync-set", violates="no-acknowledged-loss", schedule="promised-one-lost")
def candidate_outside_the_sync_set() -> Patch:
    """A member is chosen that may lack acknowledged writes."""
    return without_acknowledged_position(ignore_sync_set())


@mutant("taker-starts-with-a-set", violates="no-acknowledged-loss", schedule="led-for-a-moment")
def new_leader_records_sync_set_at_once() -> Patch:
    """A new leader records its first synchronous standby before that standby has caught up."""
    original = records.takeover_record

    def taken_record(ctx: Context, cause: str) -> LeaseRecord:
        others = (name for name, member in sorted(ctx.view.members.items()) if name != ctx.view.node and name in ctx.group.members)
        standbys = [name for name in others if ctx.view.members[name].state is ServiceState.STANDBY]
        return replace(original(ctx, cause), sync_set=tuple(standbys[:1]))

    return without_acknowledged_position(patch_everywhere(original, taken_record))


@mutant("own-set-forgotten", violates="progress-after-heal", schedule="dead-before-the-first-write")
def forgets_its_own_set() -> Patch:
    """A leader that reacquires its own lease empties the sync set."""
    return patch_everywhere(records._inherited_sync_set, lambda ctx: () if ctx.group.durability is Durability.SYNC else None)


@mutant("newcomer-not-flushed", violates="no-acknowledged-loss", schedule="back-but-behind")
def standby_is_recorded_before_catching_up() -> Patch:
    """A standby is added to the sync set before it has every write that was acknowledged without it."""
    return without_acknowledged_position(record_standby_before_flush())


@mutant("names-shrink-first", violates="no-acknowledged-loss", schedule="hung-until-it-shrinks")
def server_drops_standby_before_lease() -> Patch:
    """The server stops waiting for a standby before the lease removes it from the sync set."""

    def plan_with_standby(
        group: GroupSpec, _holder: str, wanted_standbys: tuple[str, ...], service: ServiceView, missing_since: Instant | None
    ) -> SyncPlan:
        if durability.elapsed_at_last_poll_s(missing_since, service) >= group.sync_timeout_s:
            return SyncPlan(names=(), record_set=() if not service.sync_names else wanted_standbys, changes_record=not service.sync_names)
        return SyncPlan(names=wanted_standbys if service.sync_names != wanted_standbys else None)

    def wanted_names(ctx: Context) -> tuple[str, ...] | None:
        return ctx.sync_plan.names

    return patch_all(
        patch_everywhere(durability._plan_with_standby, plan_with_standby), patch_everywhere(records.wanted_sync_names, wanted_names)
    )


@mutant("timeline-taken-twice", violates="epoch-monotonic")
def timeline_is_reused() -> Patch:
    """A promotion uses the next timeline number even if it was used before."""
    original = command_builders.promote

    def promote(ctx: Context) -> tuple[Command, ...]:
        return tuple(replace(command, known_promotions=()) for command in original(ctx) if isinstance(command, PromoteService))

    return replace_rule_commands("promote", promote)


@mutant("formed-beside-who-remembers", violates="single-writer", schedule="key-deleted-and-folder-lost")
def bootstraps_again_after_losing_state() -> Patch:
    """A node that has forgotten the lease bootstraps the group again, although other members remember it.

    The mutant also accepts the bootstrap confirmation of a member that accepts writes, because that check alone would prevent the second
    bootstrap.
    """

    def is_confirmation_valid(ctx: Context, confirmation: BootstrapConfirmation) -> bool:
        member_view = ctx.view.members.get(confirmation.node)
        return member_view is not None and member_view.incarnation == confirmation.incarnation

    needs_bootstrap = property(lambda ctx: not ctx.is_coordinator_unreachable and not ctx.view.lease.exists and ctx.view.highest_epoch == 0)
    return patch_all(
        patch_member(Context, "needs_bootstrap", needs_bootstrap),
        patch_everywhere(succession._is_confirmation_valid, is_confirmation_valid),
        keep_bootstrap_confirmations(),
    )


@mutant("words-of-an-earlier-life", violates="no-acknowledged-loss", schedule="forgotten-by-all")
def stale_bootstrap_confirmation_counts() -> Patch:
    """A bootstrap confirmation still counts after its member has restarted and lost its state."""
    return patch_all(patch_everywhere(succession._is_confirmation_valid, lambda _ctx, _confirmation: True), keep_bootstrap_confirmations())


@mutant("made-anew-from-the-disk", violates="epoch-monotonic", schedule="key-deleted-under-a-restart")
def recreated_key_has_lower_sequence() -> Patch:
    """A lost key is recreated with a lower sequence number than was read before."""
    return patch_everywhere(lease_writer._with_unused_sequence, lambda _tools, record: record)


@mutant("the-past-is-believed", violates="single-writer", schedule="snapshot-restored-behind-a-cut")
def restored_lease_is_trusted() -> Patch:
    """A lease that is older than one already seen is trusted, so an old backup brings a former leader back.

    The next epoch is then counted from the restored lease.
    """
    original = GroupRuntimeState.__dict__["apply_snapshot"]

    def take_snapshot(runtime_state: GroupRuntimeState, snapshot: object, min_index: int, received_at: Instant) -> bool:
        runtime_state.highest_seen = HighWaterMark()
        runtime_state.committed_index = 0
        runtime_state.highest_reported = HighWaterMark()
        since = runtime_state.reads_since
        is_accepted = bool(original(runtime_state, snapshot, 0, received_at))
        runtime_state.reads_since = since or runtime_state.reads_since
        return is_accepted

    return patch_member(GroupRuntimeState, "apply_snapshot", take_snapshot)


@mutant("lost-takeover-is-accepted", violates="single-writer", schedule="takeover-after-a-restore")
def lost_takeover_is_accepted() -> Patch:
    """A node accepts an epoch that it saw another node win, because its own takeover committed in a restored coordinator."""
    return patch_member(GroupRuntimeState, "_is_lost_takeover", lambda _state, _record: False)


@mutant("height-forgotten-on-restart", violates="no-acknowledged-loss", schedule="snapshot-restored-under-a-restart")
def high_water_mark_forgotten_on_restart() -> Patch:
    """A restarted agent forgets the highest epoch and sequence that it has seen."""
    return without_acknowledged_position(forget_high_water_mark())


@mutant("others-are-not-believed", violates="epoch-monotonic", schedule="snapshot-restored-to-what-a-holder-saw-last")
def reported_epochs_are_ignored() -> Patch:
    """A returning node trusts a restored coordinator, although other nodes report a later epoch."""
    return without_acknowledged_position(ignore_reported_epochs())


@mutant("others-are-not-heard", violates="single-writer", schedule="snapshot-restored-as-the-holder-comes-back")
def reacquires_without_waiting_for_peers() -> Patch:
    """A returning leader reacquires its lease before other nodes can report a later epoch."""
    return patch_member(Context, "has_seen_other_voters", property(lambda _: True))


@mutant("promotes-after-a-gap", violates="single-writer", schedule="snapshot-restored-under-a-renewal")
def promotes_after_late_renewal() -> Patch:
    """A leader whose lease had expired promotes because a late renewal committed, regardless of what other nodes have seen."""
    return patch_all(
        patch_member(Context, "may_be_superseded", property(lambda _: False)),
        patch_member(Context, "is_coordinator_restored", property(lambda ctx: ctx.view.coordination.went_back)),
    )


@mutant("others-say-only-the-epoch", violates="no-acknowledged-loss", schedule="snapshot-restored-to-an-earlier-set")
def reported_sequence_is_ignored() -> Patch:
    """A returning node trusts an earlier lease of the same epoch, which has a different sync set."""
    original = GroupRuntimeState.__dict__["_note_reported_epochs"]

    def note_reported_epochs(runtime_state: GroupRuntimeState, reading: object, received_at: Instant) -> None:
        original(runtime_state, reading, received_at)
        runtime_state.highest_reported = HighWaterMark(runtime_state.highest_reported.epoch, 0)

    return patch_member(GroupRuntimeState, "_note_reported_epochs", note_reported_epochs)


@mutant(
    "another-set-is-not-durable",
    violates="no-acknowledged-loss",
    schedule="snapshot-restored-to-an-earlier-set-under-a-power-cut",
)
def sync_set_change_is_not_saved() -> Patch:
    """A member forgets after a power cut that the sync set has changed."""
    original = PersistentGroupState.__dict__["note_seen"]

    async def note_seen(persistent_state: PersistentGroupState, epoch: int, sequence: int, _: object = None, timeline: int = 0) -> None:
        await original(persistent_state, epoch, sequence, None, timeline)

    return patch_member(PersistentGroupState, "note_seen", note_seen)

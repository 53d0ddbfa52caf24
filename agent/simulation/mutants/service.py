"""Mutants of eligibility: the sync set, timelines, bootstrap and persistent state."""

from __future__ import annotations

from dataclasses import replace

from agent.decision import candidate, command_builders, durability, records, rules, succession
from agent.decision import decide as engine
from agent.decision.command import Command, PromoteService
from agent.decision.context import Context
from agent.decision.durability import SyncPlan
from agent.decision.group import Durability, GroupSpec
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord
from agent.decision.view import FormationConsent, ServiceState, ServiceView
from agent.group import failsafe_voter as failsafe
from agent.group.commands import lease as lease_writer
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.simulation.mutants.late import words_are_kept
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member, together
from agent.simulation.mutants.restores import without_acknowledged_position
from agent.toolkit.instant import Instant


def outside_the_sync_set() -> Patch:
    return everywhere(candidate._durable_enough, lambda _name, _record: True)


def recorded_before_it_flushed() -> Patch:
    def plan_grow(group: GroupSpec, holder: str, service: ServiceView, missing: Instant | None) -> SyncPlan:
        best = durability.best_replica(group, holder, service)
        if best is None:
            return durability._plan_alone(group, service, missing)
        return SyncPlan(record_set=(best.name,), record_changes=True, names=(best.name,))

    return everywhere(durability._plan_grow, plan_grow)


def row(name: str, commands: object) -> Patch:
    """Return a patch that replaces the commands of one rule in the decision table."""
    row = next(rule for rule in rules.TABLE if rule.name == name)
    other = replace(row, commands=commands)  # type: ignore[arg-type]
    rows = {concern: tuple(other if rule is row else rule for rule in of) for concern, of in engine._ROWS.items()}
    return everywhere(engine._ROWS, rows)


def others_are_not_believed() -> Patch:
    return member(GroupRuntimeState, "_hear_epochs", lambda _knowledge, _reading, _arrived: None)


def height_forgotten() -> Patch:
    real = failsafe.recall

    def recall(knowledge: GroupRuntimeState, state: GroupState, now: Instant) -> None:
        real(knowledge, state, now)
        knowledge.high = HighWaterMark()

    return everywhere(real, recall)


@mutant("candidate-outside-the-sync-set", family="B3", violates="no-acknowledged-loss", schedule="promised-one-lost")
def candidate_outside_the_sync_set() -> Patch:
    """A member is chosen that may lack acknowledged writes."""
    return without_acknowledged_position(outside_the_sync_set())


@mutant("taker-starts-with-a-set", family="B3", violates="no-acknowledged-loss", schedule="led-for-a-moment")
def starts_with_a_set() -> Patch:
    """A new leader records its first synchronous standby before that standby has caught up."""
    real = records.taken_record

    def taken_record(ctx: Context, cause: str) -> LeaseRecord:
        others = (name for name, member in sorted(ctx.view.members.items()) if name != ctx.view.node and name in ctx.group.members)
        standbys = [name for name in others if ctx.view.members[name].state is ServiceState.STANDBY]
        return replace(real(ctx, cause), sync_set=tuple(standbys[:1]))

    return everywhere(real, taken_record)


@mutant("own-set-forgotten", family="lab", violates="progress-after-heal", schedule="dead-before-the-first-write")
def forgets_its_own_set() -> Patch:
    """A leader that reacquires its own lease empties the sync set."""
    return everywhere(records._inherited_set, lambda ctx: () if ctx.group.durability is Durability.SYNC else None)


@mutant("newcomer-not-flushed", family="B3", violates="no-acknowledged-loss", schedule="back-but-behind")
def newcomer_not_flushed() -> Patch:
    """A standby is added to the sync set before it has every write that was acknowledged without it."""
    return without_acknowledged_position(recorded_before_it_flushed())


@mutant("names-shrink-first", family="B3", violates="no-acknowledged-loss", schedule="hung-until-it-shrinks")
def names_shrink_first() -> Patch:
    """The server stops waiting for a standby before the lease removes it from the sync set."""

    def plan_kept(group: GroupSpec, _holder: str, wanted: tuple[str, ...], service: ServiceView, missing: Instant | None) -> SyncPlan:
        if durability.silence_s(missing, service) >= group.sync_timeout_s:
            return SyncPlan(names=(), record_set=() if not service.sync_names else wanted, record_changes=not service.sync_names)
        return SyncPlan(names=wanted if service.sync_names != wanted else None)

    def wanted_names(ctx: Context) -> tuple[str, ...] | None:
        return ctx.sync_plan.names

    return together(everywhere(durability._plan_kept, plan_kept), everywhere(records.wanted_names, wanted_names))


@mutant("timeline-taken-twice", family="B4", violates="epoch-monotonic")
def no_number_reserved() -> Patch:
    """A promotion uses the next timeline number even if it was used before."""
    real = command_builders.promote

    def promote(ctx: Context) -> tuple[Command, ...]:
        return tuple(replace(c, known_promotions=()) for c in real(ctx) if isinstance(c, PromoteService))

    return row("promote", promote)


@mutant("formed-beside-who-remembers", family="A4", violates="single-writer", schedule="key-deleted-and-folder-lost")
def asks_only_itself() -> Patch:
    """A node that has forgotten the lease bootstraps the group again, although other members remember it.

    It also counts the confirmation of a member that accepts writes, because that check alone would stop it.
    """

    def speaks(ctx: Context, word: FormationConsent) -> bool:
        said = ctx.view.members.get(word.node)
        return said is not None and said.incarnation == word.incarnation

    own = property(lambda ctx: not ctx.is_blind and not ctx.view.lease.exists and ctx.view.highest_epoch == 0)
    return together(member(Context, "never_formed", own), everywhere(succession._speaks, speaks), words_are_kept())


@mutant("words-of-an-earlier-life", family="A4", violates="no-acknowledged-loss", schedule="forgotten-by-all")
def words_of_any_life() -> Patch:
    """A bootstrap confirmation still counts after its member has restarted and lost its state."""
    return together(everywhere(succession._speaks, lambda _ctx, _word: True), words_are_kept())


@mutant("made-anew-from-the-disk", family="A4", violates="epoch-monotonic", schedule="key-deleted-under-a-restart")
def made_anew_from_the_disk() -> Patch:
    """A lost key is recreated with a lower sequence number than was read before."""
    return everywhere(lease_writer._above_all_seen, lambda _tools, record: record)


@mutant("the-past-is-believed", family="A20", violates="single-writer", schedule="snapshot-restored-behind-a-cut")
def past_is_believed() -> Patch:
    """A lease that is older than one already seen is trusted, so an old backup brings a former leader back.

    The next epoch is then counted from the restored lease.
    """
    real = GroupRuntimeState.__dict__["take_snapshot"]

    def take_snapshot(knowledge: GroupRuntimeState, snapshot: object, floor: int, arrived: Instant) -> bool:
        knowledge.high = HighWaterMark()
        knowledge.committed_index = 0
        knowledge.heard = HighWaterMark()
        since = knowledge.reads_since
        is_taken = bool(real(knowledge, snapshot, 0, arrived))
        knowledge.reads_since = since or knowledge.reads_since
        return is_taken

    return member(GroupRuntimeState, "take_snapshot", take_snapshot)


@mutant("height-forgotten-on-restart", family="A1", violates="no-acknowledged-loss", schedule="snapshot-restored-under-a-restart")
def height_forgotten_on_restart() -> Patch:
    """A restarted agent forgets the highest epoch and sequence that it has seen."""
    return without_acknowledged_position(height_forgotten())


@mutant("others-are-not-believed", family="A20", violates="epoch-monotonic", schedule="snapshot-restored-to-what-a-holder-saw-last")
def others_are_not_believed_mutant() -> Patch:
    """A returning node trusts a restored coordinator, although other nodes report a later epoch."""
    return without_acknowledged_position(others_are_not_believed())


@mutant("others-are-not-heard", family="A20", violates="single-writer", schedule="snapshot-restored-as-the-holder-comes-back")
def others_are_not_heard() -> Patch:
    """A returning leader reacquires its lease before other nodes can report a later epoch."""
    return member(Context, "has_heard_the_others", property(lambda _: True))


@mutant("promotes-after-a-gap", family="A20", violates="single-writer", schedule="snapshot-restored-under-a-renewal")
def promotes_after_a_gap() -> Patch:
    """A leader whose lease had expired promotes because a late renewal committed, regardless of what other nodes have seen."""
    return together(
        member(Context, "may_be_overtaken", property(lambda _: False)),
        member(Context, "is_restored", property(lambda ctx: ctx.view.coordination.went_back)),
    )


@mutant("others-say-only-the-epoch", family="A20", violates="no-acknowledged-loss", schedule="snapshot-restored-to-an-earlier-set")
def others_say_only_the_epoch() -> Patch:
    """A returning node trusts an earlier lease of the same epoch, which has a different sync set."""
    real = GroupRuntimeState.__dict__["_hear_epochs"]

    def hear(knowledge: GroupRuntimeState, reading: object, arrived: Instant) -> None:
        real(knowledge, reading, arrived)
        knowledge.heard = HighWaterMark(knowledge.heard.epoch, 0)

    return member(GroupRuntimeState, "_hear_epochs", hear)


@mutant(
    "another-set-is-not-durable",
    family="A20",
    violates="no-acknowledged-loss",
    schedule="snapshot-restored-to-an-earlier-set-under-a-power-cut",
)
def another_set_is_not_durable() -> Patch:
    """A member forgets after a power cut that the sync set has changed."""
    real = PersistentGroupState.__dict__["note_seen"]

    async def note_seen(remembered: PersistentGroupState, epoch: int, sequence: int, _: object = None) -> None:
        await real(remembered, epoch, sequence)

    return member(PersistentGroupState, "note_seen", note_seen)

"""Mutants of eligibility: the sync set, timelines, bootstrap and persistent state."""

from __future__ import annotations

from contextlib import AbstractContextManager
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
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member, together
from agent.simulation.mutants.restores import without_acknowledged_position
from agent.toolkit.instant import Instant


def outside_the_sync_set() -> AbstractContextManager[None]:
    return everywhere(candidate._durable_enough, lambda _name, _record: True)


def starts_with_a_set() -> AbstractContextManager[None]:
    real = records.taken_record

    def taken_record(ctx: Context, cause: str) -> LeaseRecord:
        others = (name for name, member in sorted(ctx.view.members.items()) if name != ctx.view.node and name in ctx.group.members)
        standbys = [name for name in others if ctx.view.members[name].state is ServiceState.STANDBY]
        return replace(real(ctx, cause), sync_set=tuple(standbys[:1]))

    return everywhere(real, taken_record)


def forgets_its_own_set() -> AbstractContextManager[None]:
    return everywhere(records._inherited_set, lambda ctx: () if ctx.group.durability is Durability.SYNC else None)


def recorded_before_it_flushed() -> AbstractContextManager[None]:
    def plan_grow(group: GroupSpec, holder: str, service: ServiceView, missing: Instant | None) -> SyncPlan:
        best = durability.best_replica(group, holder, service)
        if best is None:
            return durability._plan_alone(group, service, missing)
        return SyncPlan(record_set=(best.name,), record_changes=True, names=(best.name,))

    return everywhere(durability._plan_grow, plan_grow)


def names_shrink_first() -> AbstractContextManager[None]:
    def plan_kept(group: GroupSpec, _holder: str, wanted: tuple[str, ...], service: ServiceView, missing: Instant | None) -> SyncPlan:
        if durability.silence_s(missing, service) >= group.sync_timeout_s:
            return SyncPlan(names=(), record_set=() if not service.sync_names else wanted, record_changes=not service.sync_names)
        return SyncPlan(names=wanted if service.sync_names != wanted else None)

    def wanted_names(ctx: Context) -> tuple[str, ...] | None:
        return ctx.sync_plan.names

    return together(everywhere(durability._plan_kept, plan_kept), everywhere(records.wanted_names, wanted_names))


def no_number_reserved() -> AbstractContextManager[None]:
    real = command_builders.promote

    def promote(ctx: Context) -> tuple[Command, ...]:
        return tuple(replace(c, known_promotions=()) for c in real(ctx) if isinstance(c, PromoteService))

    return row("promote", promote)


def row(name: str, commands: object) -> AbstractContextManager[None]:
    """Other commands for one row of the table."""
    row = next(rule for rule in rules.TABLE if rule.name == name)
    other = replace(row, commands=commands)  # type: ignore[arg-type]
    rows = {concern: tuple(other if rule is row else rule for rule in of) for concern, of in engine._ROWS.items()}
    return everywhere(engine._ROWS, rows)


def asks_only_itself() -> AbstractContextManager[None]:
    """And counts the word of one that takes writes: that alone would stop it."""

    def speaks(ctx: Context, word: FormationConsent) -> bool:
        said = ctx.view.members.get(word.node)
        return said is not None and said.incarnation == word.incarnation

    own = property(lambda ctx: not ctx.is_blind and not ctx.view.lease.exists and ctx.view.highest_epoch == 0)
    return together(member(Context, "never_formed", own), everywhere(succession._speaks, speaks), words_are_kept())


def words_of_any_life() -> AbstractContextManager[None]:
    return together(everywhere(succession._speaks, lambda _ctx, _word: True), words_are_kept())


def made_anew_from_the_disk() -> AbstractContextManager[None]:
    return everywhere(lease_writer._above_all_seen, lambda _tools, record: record)


def past_is_believed() -> AbstractContextManager[None]:
    """A record below what was seen before is believed, as if nothing had happened, and the next epoch is counted from it."""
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


def others_are_not_believed() -> AbstractContextManager[None]:
    return member(GroupRuntimeState, "_hear_epochs", lambda _knowledge, _reading, _arrived: None)


def promotes_after_a_gap() -> AbstractContextManager[None]:
    return together(
        member(Context, "may_be_overtaken", property(lambda _: False)),
        member(Context, "is_restored", property(lambda ctx: ctx.view.coordination.went_back)),
    )


def others_say_only_the_epoch() -> AbstractContextManager[None]:
    real = GroupRuntimeState.__dict__["_hear_epochs"]

    def hear(knowledge: GroupRuntimeState, reading: object, arrived: Instant) -> None:
        real(knowledge, reading, arrived)
        knowledge.heard = HighWaterMark(knowledge.heard.epoch, 0)

    return member(GroupRuntimeState, "_hear_epochs", hear)


def another_set_is_not_durable() -> AbstractContextManager[None]:
    real = PersistentGroupState.__dict__["note_seen"]

    async def note_seen(remembered: PersistentGroupState, epoch: int, sequence: int, _: object = None) -> None:
        await real(remembered, epoch, sequence)

    return member(PersistentGroupState, "note_seen", note_seen)


def others_are_not_heard() -> AbstractContextManager[None]:
    return member(Context, "has_heard_the_others", property(lambda _: True))


def height_forgotten() -> AbstractContextManager[None]:
    real = failsafe.recall

    def recall(knowledge: GroupRuntimeState, state: GroupState, now: Instant) -> None:
        real(knowledge, state, now)
        knowledge.high = HighWaterMark()

    return everywhere(real, recall)


MUTANTS = (
    Mutant(
        "candidate-outside-the-sync-set",
        "A member is chosen that may lack acknowledged writes.",
        "B3",
        "no-acknowledged-loss",
        without_acknowledged_position(outside_the_sync_set),
        "promised-one-lost",
    ),
    Mutant(
        "taker-starts-with-a-set",
        "Who takes over records at once whom its first commits wait for.",
        "B3",
        "no-acknowledged-loss",
        starts_with_a_set,
        "led-for-a-moment",
    ),
    Mutant(
        "own-set-forgotten",
        "A leader that reacquires its own lease empties the sync set.",
        "lab",
        "progress-after-heal",
        forgets_its_own_set,
        "dead-before-the-first-write",
    ),
    Mutant(
        "newcomer-not-flushed",
        "A standby is recorded as safe before it has everything that was acknowledged without it.",
        "B3",
        "no-acknowledged-loss",
        without_acknowledged_position(recorded_before_it_flushed),
        "back-but-behind",
    ),
    Mutant(
        "names-shrink-first",
        "The service stops waiting for a standby before the record stops promising it.",
        "B3",
        "no-acknowledged-loss",
        names_shrink_first,
        "hung-until-it-shrinks",
    ),
    Mutant(
        "timeline-taken-twice",
        "A promotion uses the next timeline number even if it was used before.",
        "B4",
        "epoch-monotonic",
        no_number_reserved,
    ),
    Mutant(
        "formed-beside-who-remembers",
        "Who has forgotten the lease forms the group once more, beside members that have not.",
        "A4",
        "single-writer",
        asks_only_itself,
        "key-deleted-and-folder-lost",
    ),
    Mutant(
        "words-of-an-earlier-life",
        "What a member said before the first lease counts after it has forgotten that, too.",
        "A4",
        "no-acknowledged-loss",
        words_of_any_life,
        "forgotten-by-all",
    ),
    Mutant(
        "made-anew-from-the-disk",
        "A lost key is recreated with a lower sequence number than was read before.",
        "A4",
        "epoch-monotonic",
        made_anew_from_the_disk,
        "key-deleted-under-a-restart",
    ),
    Mutant(
        "the-past-is-believed",
        "A record older than what was seen is believed: an old snapshot brings an old holder back.",
        "A20",
        "single-writer",
        past_is_believed,
        "snapshot-restored-behind-a-cut",
    ),
    Mutant(
        "height-forgotten-on-restart",
        "A restarted agent does not know how far the lease had come.",
        "A1",
        "no-acknowledged-loss",
        without_acknowledged_position(height_forgotten),
        "snapshot-restored-under-a-restart",
    ),
    Mutant(
        "others-are-not-believed",
        "A node that was away believes a restored store, although others say that a later epoch has begun.",
        "A20",
        "epoch-monotonic",
        without_acknowledged_position(others_are_not_believed),
        "snapshot-restored-to-what-a-holder-saw-last",
    ),
    Mutant(
        "others-are-not-heard",
        "A returning leader reacquires its lease before other nodes can report a later epoch.",
        "A20",
        "single-writer",
        others_are_not_heard,
        "snapshot-restored-as-the-holder-comes-back",
    ),
    Mutant(
        "promotes-after-a-gap",
        "A holder whose lease was over promotes because a late renewal committed, whatever others have seen meanwhile.",
        "A20",
        "single-writer",
        promotes_after_a_gap,
        "snapshot-restored-under-a-renewal",
    ),
    Mutant(
        "others-say-only-the-epoch",
        "A node that was away believes an earlier record of the same epoch, with another sync set.",
        "A20",
        "no-acknowledged-loss",
        others_say_only_the_epoch,
        "snapshot-restored-to-an-earlier-set",
    ),
    Mutant(
        "another-set-is-not-durable",
        "A member that lost its power forgets that the sync set changed.",
        "A20",
        "no-acknowledged-loss",
        another_set_is_not_durable,
        "snapshot-restored-to-an-earlier-set-under-a-power-cut",
    ),
)

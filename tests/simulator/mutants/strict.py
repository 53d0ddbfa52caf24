"""Mutants of the rules for strict mode, delayed standbys and `nosync`."""

from dataclasses import replace

from agent.decision.context import Context
from agent.decision.election import candidate, succession
from agent.decision.replication import acknowledged, durability
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere

NO_ACKNOWLEDGED_LOSS = "no-acknowledged-loss"
PROGRESS_AFTER_HEAL = "progress-after-heal"


@mutant("strict-promotes-alone", violates=NO_ACKNOWLEDGED_LOSS, schedule="strict-last-member")
def promotes_without_a_standby() -> Patch:
    """In strict mode, a new primary without a live standby accepts commits without waiting for any standby."""
    original = succession.initial_sync_names

    def initial_sync_names(ctx: Context) -> tuple[str, ...] | None:
        names = original(ctx)
        return () if names == (durability.NO_STANDBY,) else names

    return patch_everywhere(original, initial_sync_names)


@mutant("strict-continues-alone", violates=NO_ACKNOWLEDGED_LOSS, schedule="strict-standby-never-comes")
def continues_alone() -> Patch:
    """A new primary stops waiting for a standby that never connects."""
    original = durability._plan_without_standby
    return patch_everywhere(original, lambda group, *args: original(replace(group, is_strict=False), *args))


@mutant("strict-empties-the-set", violates=PROGRESS_AFTER_HEAL, schedule="strict-standby-returns")
def removes_last_standby() -> Patch:
    """The last standby is removed from the sync set."""
    original = durability._should_drop_standby
    return patch_everywhere(original, lambda group, *args: original(replace(group, is_strict=False), *args))


@mutant("strict-replaces-nobody", violates=PROGRESS_AFTER_HEAL, schedule="strict-standbys-lost")
def replaces_no_standby() -> Patch:
    """Commits keep waiting for a dead standby although another one is streaming."""
    original = durability._should_drop_standby
    return patch_everywhere(original, lambda group, *args: not group.is_strict and original(group, *args))


@mutant("delayed-is-elected", violates=PROGRESS_AFTER_HEAL, schedule="delayed-standby-is-left")
def elects_a_delayed_standby() -> Patch:
    """A delayed standby is a failover candidate."""
    original = candidate.exclusion_by_settings
    return patch_everywhere(original, lambda name, group, record, _member: original(name, group, record, None))


@mutant("delayed-is-synchronous", violates=PROGRESS_AFTER_HEAL, schedule="sync-standby-delayed")
def waits_for_a_delayed_standby() -> Patch:
    """A delayed standby may be the synchronous standby."""
    return patch_everywhere(durability._is_delayed, lambda _members, _name: False)


@mutant("starting-is-synchronous", violates=PROGRESS_AFTER_HEAL, schedule="sync-standby-delayed")
def waits_for_a_starting_standby() -> Patch:
    """A standby is chosen before it has reported its delay."""
    original = durability.with_delayed_as_nosync
    return patch_everywhere(original, lambda group, members, _excluded_names=(): original(group, members))


@mutant("nosync-stays-synchronous", violates=PROGRESS_AFTER_HEAL, schedule="sync-standby-nosync")
def keeps_a_nosync_standby() -> Patch:
    """A standby that gets nosync stays in the sync set."""
    return patch_everywhere(durability._has_nosync, lambda _group, _names: False)


@mutant("restart-shows-waiting-commits", violates=NO_ACKNOWLEDGED_LOSS, schedule="strict-primary-restarts")
def restart_is_not_recorded() -> Patch:
    """A restarted primary shows commits that its synchronous standby lacks, and that standby stays eligible."""
    return patch_everywhere(acknowledged.before_promotion, lambda record, _service: record.acknowledged)


@mutant("pause-shows-waiting-commits", violates=NO_ACKNOWLEDGED_LOSS, schedule="strict-restart-in-a-pause")
def restart_in_a_pause_is_not_recorded() -> Patch:
    """A standby stays eligible without the commits that a restart during a pause has made visible."""
    original = acknowledged.next_position
    return patch_everywhere(original, lambda record, *args: original(replace(record, paused=False), *args))

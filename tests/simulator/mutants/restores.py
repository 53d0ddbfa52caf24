"""Mutants of the rules that keep restored data from being promoted, or from being discarded."""

from dataclasses import replace

from agent.decision import resume, safeguards
from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.engine_contract import Engine, Loss
from agent.decision.lease import LeaseRecord
from agent.decision.replication import acknowledged
from agent.decision.view import View
from agent.toolkit.instant import Instant
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member


def without_acknowledged_position(patch: Patch) -> Patch:
    """Return `patch` combined with a patch that stops the leader from recording the acknowledged position.

    The acknowledged position would otherwise prevent the violation that the mutant's schedule expects. The rule that `patch` removes is
    still needed: it alone protects writes after that position.
    """
    return patch_all(
        patch,
        patch_everywhere(acknowledged.next_position, lambda *_: None),
        patch_everywhere(acknowledged.before_promotion, lambda *_: None),
    )


@mutant("restored-leader-promotes", violates="no-acknowledged-loss", schedule="leader-restored")
def acknowledged_position_is_ignored() -> Patch:
    """A leader that is behind the acknowledged position is promoted."""
    return patch_everywhere(acknowledged.missing_bytes, lambda _member, _record: 0)


@mutant("failsafe-writes-not-acknowledged", violates="no-acknowledged-loss", schedule="restored-after-failsafe-mode")
def failsafe_requests_do_not_raise_acknowledged_position() -> Patch:
    """A restored leader is compared only with its last renewal, although the voters know that it wrote more in failsafe mode."""
    return patch_everywhere(acknowledged.with_failsafe_writes, lambda record, _reported, _engine: record)


@mutant("restored-standby-elected", violates="quorate-action", schedule="standby-restored")
def restored_standby_is_elected() -> Patch:
    """A synchronous standby that is behind the acknowledged position takes the lease."""
    return patch_everywhere(candidate._data_loss_objection, lambda _member, _record: None)


@mutant("behind-a-standby", violates="no-acknowledged-loss", schedule="last-moment-restored")
def standbys_are_ignored() -> Patch:
    """The last primary is promoted although a live standby has more WAL."""
    return patch_everywhere(acknowledged._is_ahead, lambda *_: False)


@mutant("restored-holder-never-led", violates="no-acknowledged-loss", schedule="promotion-restored-away")
def restored_leader_seems_never_promoted() -> Patch:
    """Restored data without a promotion is accepted as proof that the leader never acknowledged a write."""
    return patch_everywhere(candidate.is_behind_acknowledged, lambda _service, _record: False)


@mutant("restored-leader-does-not-wait", violates="no-acknowledged-loss", schedule="restored-in-async")
def restored_leader_does_not_wait_for_standbys() -> Patch:
    """An asynchronous leader that lost data is promoted before its standbys are up."""
    original = acknowledged.data_loss

    def loss(view: View, record: LeaseRecord, candidates: tuple[str, ...], engine: Engine, now: Instant) -> Loss | None:
        return original(replace(view, group=replace(view.group, restart_timeout_s=0.0)), record, candidates, engine, now)

    return patch_everywhere(original, loss)


@mutant("resumed-over-a-restore", violates="pause-disarms", schedule="resumed-before-the-restore")
def resumes_despite_pending_restore() -> Patch:
    """A resume ends the pause although a point-in-time restore is pending."""
    return patch_everywhere(resume.resume_refusal, lambda _: "")


@mutant("restored-holder-stays", violates="progress-after-heal", schedule="restored-holder-releases")
def leader_that_cannot_serve_keeps_the_lease() -> Patch:
    """A leader that can never be promoted keeps the lease while no other member is eligible."""
    return patch_everywhere(safeguards.inability_cause, lambda _: "")


@mutant("restored-holder-returns", violates="progress-after-heal", schedule="restored-holder-releases")
def outdated_leader_is_elected_again() -> Patch:
    """A leader that has released the lease because of its outdated data is eligible again."""

    def outdated_data(ctx: Context) -> str:
        return "" if ctx.data_loss is None or ctx.data_loss.is_inconclusive else ctx.data_loss.sentence

    return patch_member(Context, "outdated_data", property(outdated_data))

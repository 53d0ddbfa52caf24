"""Mutants of the rules for acknowledged writes that a failover may lose: their limits in `sync`, and the member that keeps them."""

from dataclasses import replace

from agent.decision import records, stuck_shutdown
from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.lease import LeaseRecord
from agent.decision.operator import handover_loss, order_loss
from agent.decision.operator.order import DataLoss
from agent.decision.replication import divergence, required
from tests.simulator.losses import NO_SILENT_LOSS, TRUE_LOSS_BOUND
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.orders import always_returns
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere
from tests.simulator.writes import NO_ACKNOWLEDGED_LOSS


def _protected(record: LeaseRecord) -> LeaseRecord:
    return replace(record, has_unprotected_commits=False)


@mutant("lost-writes-are-rewound", violates=NO_SILENT_LOSS, schedule="lost-writes-return")
def lost_writes_are_rewound() -> Patch:
    """After an automatic failover, a member is rewound although it has acknowledged writes that the leader lacks."""
    return always_returns(divergence.predates_a_loss, value=False)


@mutant("only-the-last-takeover-counts", violates=NO_SILENT_LOSS, schedule="lost-writes-return-late")
def only_the_last_takeover_counts() -> Patch:
    """A lossless takeover makes the group forget that an earlier one has lost writes."""
    original = records.takeover_record

    def takeover_record(ctx: Context, cause: str) -> LeaseRecord:
        record = original(ctx, cause)
        return replace(record, lossless_since=0) if record.lost_bytes == 0 else record

    return patch_everywhere(original, takeover_record)


@mutant("old-timeline-is-omitted", violates="progress-after-heal", schedule="old-data-returns-after-many-timelines")
def old_timeline_is_omitted() -> Patch:
    """The leader omits the timeline of a member that is held unless it can be compared."""
    return patch_everywhere(divergence.timelines_to_compare, lambda *_: ())


@mutant("every-takeover-may-lose", violates="progress-after-heal", schedule="unacknowledged-writes-return-late")
def every_takeover_may_lose_writes() -> Patch:
    """After a failover in `sync`, the old primary waits for an operator."""
    return always_returns(handover_loss.at_takeover, None)


@mutant("local-commits-are-replicated", violates=NO_SILENT_LOSS, schedule="local-commits-return")
def local_commits_count_as_replicated() -> Patch:
    """A takeover by the synchronous standby counts as lossless, although commits did not wait for it."""
    return always_returns(handover_loss.at_takeover, 0)


@mutant("no-max-lag-in-sync", violates=NO_ACKNOWLEDGED_LOSS, schedule="local-commits-beyond-max-lag")
def max_lag_never_applies_in_sync() -> Patch:
    """A synchronous standby is promoted beyond max_lag, although commits did not wait for it."""
    original = candidate._lag_objection
    ignores_lag = patch_everywhere(original, lambda lsn, best_lsn, group, record: original(lsn, best_lsn, group, _protected(record)))
    return patch_all(ignores_lag, always_returns(candidate.pending_reload_objection, None))


@mutant("no-age-limit-in-sync", violates=NO_ACKNOWLEDGED_LOSS, schedule="local-commits-too-old")
def age_is_never_limited_in_sync() -> Patch:
    """A synchronous standby is promoted without old commits, which did not wait for it."""
    return always_returns(required.observe, None)


@mutant("sync-standby-loses-little", violates=TRUE_LOSS_BOUND, schedule="local-commits-too-old")
def loss_of_the_synchronous_standby_is_not_estimated() -> Patch:
    """The plan of a forced failover states no size for what the synchronous standby lacks."""
    return always_returns(order_loss.estimate_loss, DataLoss("it may lack only writes that were acknowledged without it"))


@mutant("local-commits-are-cut-short", violates=NO_ACKNOWLEDGED_LOSS, schedule="local-commits-in-a-shutdown")
def stuck_shutdown_is_killed_although_commits_do_not_wait() -> Patch:
    """A primary whose shutdown is held up is killed and replaced, although its old sessions commit without the sync set."""
    return patch_everywhere(stuck_shutdown._has_a_complete_standby, lambda record: bool(record.sync_set))

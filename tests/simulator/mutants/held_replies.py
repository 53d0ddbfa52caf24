"""Mutants of the rules that say which Redis has every write whose reply was held."""

from dataclasses import replace

from agent.decision import command_builders, conditions, suspension
from agent.decision.election import confirmed_writes
from agent.decision.lease import LeaseRecord
from agent.decision.lease_record import CompleteServer
from agent.decision.replication import durability, held_replies
from agent.decision.view import MemberView, View
from tests.simulator.directed.redis import PROGRESS_AFTER_HEAL
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere
from tests.simulator.mutants.suspensions import without_retraction
from tests.simulator.writes import NO_ACKNOWLEDGED_LOSS


@mutant("held-any-replica-is-promoted", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-standby-is-lost")
def sync_set_is_ignored() -> Patch:
    """A replica is promoted without having been compared with a complete server."""
    return patch_everywhere(held_replies.doubt_about, lambda *_: None)


@mutant("held-restarted-leader-does-not-wait", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-standby-is-lost")
def restarted_leader_trusts_its_file() -> Patch:
    """A leader whose Redis has restarted is promoted although its synchronous standby is unreachable."""
    return patch_everywhere(held_replies.data_loss, lambda *_: None)


@mutant("held-restart-is-unnoticed", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-standby-forgets")
def run_is_ignored() -> Patch:
    """A member of the sync set counts as complete after its Redis has restarted."""

    def is_complete(member: MemberView | None, record: LeaseRecord) -> bool:
        return member is not None and member.name in (record.holder, *(record.sync_set or ()))

    return patch_everywhere(held_replies.is_complete, is_complete)


@mutant("held-run-is-recorded-early", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-standby-returns-behind")
def restarted_standby_need_not_catch_up() -> Patch:
    """The new run of a restarted standby is recorded as soon as it has connected."""
    original = held_replies.of_primary

    def of_primary(view: View, record: LeaseRecord, sync_set: tuple[str, ...]) -> tuple[CompleteServer, ...]:
        service = replace(view.service, replicas=tuple(replace(replica, is_sync=True) for replica in view.service.replicas))
        return original(replace(view, service=service), record, sync_set)

    return patch_everywhere(original, of_primary)


@mutant("held-any-position-is-final", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-standby-reports-late")
def old_heartbeat_is_compared() -> Patch:
    """Another replica is compared with whatever position the standby has last published."""
    return patch_all(
        patch_everywhere(held_replies.is_final, lambda *_: True), patch_everywhere(confirmed_writes.awaited_replicas, lambda *_: [])
    )


@mutant("held-final-position-is-not-retracted", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-final-position-is-outdated")
def standby_follows_without_a_heartbeat() -> Patch:
    """The standby confirms writes again while its heartbeat still shows a final position."""
    return without_retraction()


@mutant("held-any-replica-takes-over-by-force", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-forced-takeover")
def other_replica_takes_the_lease_by_force() -> Patch:
    """A replica other than the synchronous standby takes the lease from a primary that is still running."""
    return patch_all(patch_everywhere(conditions.may_take_by_force, lambda _: True), without_retraction())


@mutant("held-earlier-epoch-counts", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-successor-is-cut-off")
def servers_of_the_earlier_epoch_stay_complete() -> Patch:
    """The complete servers from before a takeover still count, although the new leader may have been promoted."""
    return patch_everywhere(held_replies._names, lambda record: [server.node for server in record.complete_servers or ()])


@mutant("held-file-is-judged-by-its-record", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-both-crash")
def whole_file_is_not_preferred() -> Patch:
    """The file of a primary that has only crashed is taken to end at its recorded position."""
    return patch_everywhere(held_replies.has_whole_file, lambda *_: False)


@mutant("held-former-primary-is-forgotten", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-successor-loses-power")
def file_of_an_earlier_epoch_is_not_preferred() -> Patch:
    """The whole file of the last primary stops counting once another member has taken the lease, even without a promotion."""
    return patch_everywhere(held_replies.former_primary, lambda *_: None)


@mutant("held-stopped-successor-is-ignored", violates=NO_ACKNOWLEDGED_LOSS, schedule="held-successor-is-down")
def files_of_a_later_holder_count_as_copies() -> Patch:
    """The last recorded primary is promoted from its file while its successor is down, although that may have led."""
    return patch_everywhere(held_replies._has_copied_from, lambda _, candidate, record: held_replies._has_last_file(candidate, record))


@mutant("held-abandoned-suspension-lasts", violates=PROGRESS_AFTER_HEAL, schedule="held-suspended-without-a-lease")
def abandoned_server_is_spared() -> Patch:
    """A suspended server that no agent can continue is spared as if it were saving, and no other member may replace it."""
    return patch_everywhere(suspension.is_abandoned, lambda _: False)


@mutant("held-fenced-position-is-forgotten", violates=PROGRESS_AFTER_HEAL, schedule="held-promotion-keeps-failing")
def fenced_leader_cannot_be_compared() -> Patch:
    """A leader that fences its Redis to release the lease forgets its position, so no member is eligible, and it starts it again."""
    return patch_everywhere(command_builders.position_before_fence, lambda _: None)


@mutant("held-complete-server-doubts-itself", violates=PROGRESS_AFTER_HEAL, schedule="held-promotion-is-interrupted")
def complete_server_waits_for_the_others() -> Patch:
    """A complete server whose agent has restarted is treated as if it had restarted itself."""
    return patch_everywhere(held_replies.has_best_data, lambda *_: False)


@mutant("held-writes-count-as-lag", violates=PROGRESS_AFTER_HEAL, schedule="held-beyond-max-lag")
def complete_standby_is_subject_to_max_lag() -> Patch:
    """Writes that were never acknowledged make the synchronous standby ineligible."""
    return patch_everywhere(held_replies.exempt_from_lag_limits, lambda *_: set())


@mutant("held-primary-looks-hung", violates=PROGRESS_AFTER_HEAL, schedule="held-strict-wait")
def waiting_primary_is_probed_with_a_write() -> Patch:
    """The voters probe a primary with a write while it waits for its standby."""
    return patch_everywhere(durability.waits_for_standby, lambda _: False)


@mutant("held-in-a-pause", violates=PROGRESS_AFTER_HEAL, schedule="held-pause")
def pause_keeps_the_hold() -> Patch:
    """Replies are still held while the group is paused."""
    return patch_everywhere(held_replies.reason_for_async, lambda *_: "")

"""Mutants of the protections against delayed requests and lost state."""

from dataclasses import replace

from agent.coordination.reading import SeenHeartbeat
from agent.decision import failsafe, lease, records, safeguards
from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.group import Durability
from agent.decision.lease import CountedVote, HeldLease, LeaseRecord
from agent.decision.transaction import Transaction, Verb
from agent.decision.view import IntentKind
from agent.engines.redis.rules import RedisEngine
from agent.group.commands import failsafe as promise_asker
from agent.group.commands import lease as lease_writer
from agent.group.commands import votes as vote_writer
from agent.group.context import ExecutorContext
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member
from tests.simulator.mutants.restores import without_acknowledged_position


def keep_bootstrap_confirmations() -> Patch:
    original = lease.bootstrap_transaction

    def bootstrap_transaction(record: LeaseRecord, session: str, confirmations: tuple[CountedVote, ...]) -> Transaction:
        return tuple([operation for operation in original(record, session, confirmations) if operation.verb is not Verb.DELETE_CAS])

    return patch_everywhere(original, bootstrap_transaction)


def ignore_recorded_leader_position() -> Patch:
    original = candidate.last_leader_position
    return patch_everywhere(original, lambda group, record, *args: original(group, replace(record, wrote_to=None), *args))


def accept_duplicate_heartbeats() -> Patch:
    return patch_member(SeenHeartbeat, "is_newer_than", lambda _history, _value: False)


@mutant("any-other-life-is-new", violates="single-writer", schedule="copy-of-an-earlier-life")
def heartbeat_of_previous_run_counts() -> Patch:
    """A heartbeat from another run of the agent counts as new, even if that run has ended."""
    return patch_member(
        SeenHeartbeat,
        "is_newer_than",
        lambda history, value: history.beats[-1][0] == value.member.incarnation and value.beat <= history.beats[-1][1],
    )


@mutant("copies-tell-what-they-saw", violates="single-writer", schedule="veto-lifted")
def old_heartbeat_replaces_current_report() -> Patch:
    """A duplicate of an old heartbeat replaces its sender's current observations."""
    return accept_duplicate_heartbeats()


@mutant("pause-before-it-leads", violates="progress-after-heal", schedule="pause-then-lost")
def pauses_before_promotion() -> Patch:
    """A new leader acts on its predecessor's pause request before it has promoted its server."""
    return patch_everywhere(safeguards.should_pause, lambda ctx: ctx.pause_intent is not None and ctx.pause_intent.kind is IntentKind.PAUSE)


@mutant("no-renewal-on-a-full-disk", violates="progress-after-heal", schedule="pause-on-a-full-disk")
def full_disk_stops_renewals() -> Patch:
    """A change that cannot be saved to disk blocks the renewal."""

    def with_charter_of(record: LeaseRecord, confirmed_record: LeaseRecord) -> LeaseRecord:
        raise StorageError(f"no space for {record.sequence}, after {confirmed_record.sequence}")

    return patch_everywhere(failsafe.with_failsafe_fields_of, with_charter_of)


@mutant("promise-to-who-waits", violates="progress-after-heal", schedule="standby-out-of-reach")
def acknowledges_leader_with_blocked_commits() -> Patch:
    """A voter keeps a leader in failsafe mode although its commits wait for a healthy standby."""
    original = failsafe.refusal_reason
    return patch_everywhere(original, lambda request, *args: original(replace(request, awaits=()), *args))


@mutant("silent-questions", violates="no-acknowledged-loss", schedule="written-by-promises")
def failsafe_requests_omit_position() -> Patch:
    """The leader's WAL position is not shared in failsafe mode."""
    return patch_member(GroupRuntimeState, "note_failsafe_request", lambda *_: None)


@mutant("new-ttl-from-the-old-renewal", violates="progress-after-heal", schedule="shorter-ttl")
def new_ttl_counts_from_old_renewal() -> Patch:
    """A shorter ttl counts from the last renewal, before any observer can have seen it."""

    def deadline_from(held_lease: HeldLease, since: Instant) -> Instant:
        return since.after(
            min(sent_record.terms.ttl_s for sent_record in (held_lease.record, *(attempt.record for attempt in held_lease.attempts)))
        )

    return patch_member(HeldLease, "_deadline_from", deadline_from)


@mutant("async-ends-a-set", violates="no-acknowledged-loss", schedule="async-on-the-way")
def async_leader_drops_sync_set() -> Patch:
    """A new leader that is configured as async discards its predecessor's sync set."""
    original = records._inherited_sync_set
    return patch_everywhere(original, lambda ctx: None if ctx.group.durability is Durability.ASYNC else original(ctx))


@mutant("taker-records-its-own-terms", violates="progress-after-heal", schedule="witness-on-the-way")
def new_leader_records_own_settings() -> Patch:
    """A new leader records its own settings, which makes every member with a different configuration ineligible."""
    return patch_everywhere(records._shared_settings, lambda ctx, _record: ctx.group.shared_settings)


@mutant("redis-awaits-its-memory", violates="progress-after-heal", schedule="master-ahead-of-all")
def redis_lag_includes_lost_memory() -> Patch:
    """A replica's lag is measured against writes that existed only in the crashed primary's memory."""
    return patch_member(RedisEngine, "survives_a_crash", new=True)


@mutant("lag-by-heartbeats-alone", violates="no-acknowledged-loss", schedule="rebooted-without-a-standby")
def lag_uses_only_heartbeats() -> Patch:
    """The last leader's position is taken only from its heartbeat, even after a reboot."""
    return without_acknowledged_position(ignore_recorded_leader_position())


@mutant("disarms-under-a-resume", violates="single-writer", schedule="resume-comes-late")
def disarms_while_resume_is_in_flight() -> Patch:
    """A pause disarms the fences while a renewal that ends it is in flight."""
    original = lease_writer.can_disarm

    def can_disarm(tools: ExecutorContext) -> bool:
        runtime_state = tools.runtime_state
        held_lease = tools.runtime_state.held_lease
        runtime_state.held_lease = None if held_lease is None else replace(held_lease, attempts=())
        try:
            return original(tools)
        finally:
            runtime_state.held_lease = held_lease

    return patch_everywhere(original, can_disarm)


@mutant("names-after-a-restart", violates="no-acknowledged-loss", schedule="forgotten-growth")
def restart_changes_sync_standby() -> Patch:
    """A restarted agent makes commits wait for other standbys than those that it may have recorded before the restart."""
    return patch_everywhere(records._may_have_unknown_sync_set, lambda _: False)


@mutant("words-not-used-up", violates="epoch-monotonic", schedule="formed-late")
def bootstrap_confirmations_are_reusable() -> Patch:
    """A bootstrap does not delete the confirmations that it uses."""
    return keep_bootstrap_confirmations()


@mutant("asks-the-listed-only", violates="single-writer", schedule="holder-off-the-list")
def bootstrap_checks_only_configured_members() -> Patch:
    """A node that has forgotten the lease checks only the members in its own configuration."""

    def needs_bootstrap(ctx: Context) -> bool:
        listed = (ctx.view.members.get(name) for name in ctx.group.members)
        known_epoch = ctx.view.highest_epoch or any(node.highest_epoch for node in listed if node is not None)
        return not ctx.is_coordinator_unreachable and not ctx.view.lease.exists and not known_epoch

    return patch_member(Context, "needs_bootstrap", property(needs_bootstrap))


@mutant("votes-against-any-lease", violates="single-writer", schedule="copy-of-a-vote")
def votes_against_any_lease() -> Patch:
    """A vote is written without checking that the lease is unchanged."""
    original = vote_writer.commit

    async def commit(tools: ExecutorContext, transaction: Transaction) -> None:
        vote = lease.vote_key(tools.runtime_state.group.name, tools.runtime_state.node)
        await original(tools, transaction[-1:] if transaction[-1].key == vote else transaction)

    return patch_everywhere(original, commit)


@mutant("copies-are-signs-of-life", violates="single-writer", schedule="copy-of-a-heartbeat")
def duplicate_heartbeat_counts_as_new() -> Patch:
    """A duplicate of an old heartbeat counts as a new one."""
    return accept_duplicate_heartbeats()


@mutant("promises-after-a-loss", violates="single-writer", schedule="forgotten-voters")
def uses_failsafe_after_losing_state() -> Patch:
    """A leader uses failsafe mode although it has lost the saved copies of the lease records that it sent."""
    return patch_everywhere(promise_asker._refuse_if_state_lost, lambda _tools, _held_lease: None)


@mutant("silence-is-death", violates="single-writer", schedule="hidden-leader")
def unreachable_node_is_assumed_not_leader() -> Patch:
    """A node that has been unreachable for long is assumed not to be the leader."""
    return patch_member(Context, "was_only_eligible_member", property(lambda _: True))


@mutant("only-the-set-is-durable", violates="single-writer", schedule="pause-restored-away")
def only_sync_set_is_saved() -> Patch:
    """An observed pause or change of timeouts is not saved to disk."""
    return patch_everywhere(failsafe.guaranteed_fields, lambda record: (record.sync_set,))

"""Mutants of the protections against delayed requests and lost state."""

from __future__ import annotations

from dataclasses import replace

from agent.coordination.reading import Heard
from agent.decision import candidate, failsafe, lease, records, safeguards
from agent.decision.context import Context
from agent.decision.group import Durability
from agent.decision.lease import CountedVote, LeaseRecord, Tenure
from agent.decision.transaction import Transaction, Verb
from agent.decision.view import IntentKind
from agent.engines.redis.rules import RedisEngine
from agent.group.commands import failsafe as promise_asker
from agent.group.commands import lease as lease_writer
from agent.group.commands import votes as vote_writer
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member
from agent.simulation.mutants.restores import without_acknowledged_position
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant


def words_are_kept() -> Patch:
    real = lease.formation

    def formation(record: LeaseRecord, session: str, words: tuple[CountedVote, ...]) -> Transaction:
        return tuple([operation for operation in real(record, session, words) if operation.verb is not Verb.DELETE_CAS])

    return everywhere(real, formation)


def heartbeats_know_all() -> Patch:
    real = candidate.last_known
    return everywhere(real, lambda group, record, *facts: real(group, replace(record, wrote_to=None), *facts))


def copies_are_signs_of_life() -> Patch:
    return member(Heard, "is_beyond", lambda _heard, _value: False)


@mutant("any-other-life-is-new", family="late", violates="single-writer", schedule="copy-of-an-earlier-life")
def any_other_life_is_new() -> Patch:
    """A heartbeat from another run of the agent counts as new, even if that run has ended."""
    return member(Heard, "is_beyond", lambda heard, value: heard.beats[-1][0] == value.incarnation and value.beat <= heard.beats[-1][1])


@mutant("copies-tell-what-they-saw", family="late", violates="single-writer", schedule="veto-lifted")
def copies_tell_what_they_saw() -> Patch:
    """A duplicate of an old heartbeat replaces its sender's current observations."""
    return copies_are_signs_of_life()


@mutant("pause-before-it-leads", family="late", violates="progress-after-heal", schedule="pause-then-lost")
def any_pause_comes_first() -> Patch:
    """A new leader acts on its predecessor's pause request before it has promoted its server."""
    return everywhere(safeguards.wants_pause, lambda ctx: ctx.pause_intent is not None and ctx.pause_intent.kind is IntentKind.PAUSE)


@mutant("no-renewal-on-a-full-disk", family="late", violates="progress-after-heal", schedule="pause-on-a-full-disk")
def a_full_disk_stops_renewals() -> Patch:
    """A change that cannot be saved to disk blocks the renewal."""

    def with_charter_of(record: LeaseRecord, known: LeaseRecord) -> LeaseRecord:
        raise StorageError(f"no space for {record.sequence}, after {known.sequence}")

    return everywhere(failsafe.with_charter_of, with_charter_of)


@mutant("promise-to-who-waits", family="late", violates="progress-after-heal", schedule="standby-out-of-reach")
def promises_whatever_it_awaits() -> Patch:
    """A voter keeps a leader in failsafe mode although its commits wait for a healthy standby."""
    real = failsafe.why_not_promise
    return everywhere(real, lambda question, *facts: real(replace(question, awaits=()), *facts))


@mutant("silent-questions", family="late", violates="no-acknowledged-loss", schedule="written-by-promises")
def questions_say_nothing() -> Patch:
    """The leader's WAL position is not shared in failsafe mode."""
    return member(GroupRuntimeState, "hear_leader", lambda *_: None)


@mutant("new-ttl-from-the-old-renewal", family="late", violates="progress-after-heal", schedule="shorter-ttl")
def a_new_ttl_counts_from_the_old_renewal() -> Patch:
    """A shorter ttl counts from the last renewal, before any observer can have seen it."""

    def end_of(tenure: Tenure, since: Instant) -> Instant:
        return since.after(min(each.terms.ttl_s for each in (tenure.record, *(a.record for a in tenure.attempts))))

    return member(Tenure, "_end_of", end_of)


@mutant("async-ends-a-set", family="late", violates="no-acknowledged-loss", schedule="async-on-the-way")
def sets_end_with_their_holder() -> Patch:
    """A new leader that is configured as async discards its predecessor's sync set."""
    real = records._inherited_set
    return everywhere(real, lambda ctx: None if ctx.group.durability is Durability.ASYNC else real(ctx))


@mutant("taker-records-its-own-terms", family="C5", violates="progress-after-heal", schedule="witness-on-the-way")
def takers_record_their_own_terms() -> Patch:
    """A new leader records its own settings, which makes every member with a different configuration ineligible."""
    return everywhere(records._shared, lambda ctx, _record: ctx.group.shared)


@mutant("redis-awaits-its-memory", family="late", violates="progress-after-heal", schedule="master-ahead-of-all")
def awaits_what_memory_had() -> Patch:
    """A replica's lag is measured against writes that existed only in the crashed primary's memory."""
    return member(RedisEngine, "survives_a_crash", new=True)


@mutant("lag-by-heartbeats-alone", family="late", violates="no-acknowledged-loss", schedule="rebooted-without-a-standby")
def lag_by_heartbeats_alone() -> Patch:
    """The last leader's position is taken only from its heartbeat, even after a reboot."""
    return without_acknowledged_position(heartbeats_know_all())


@mutant("disarms-under-a-resume", family="late", violates="single-writer", schedule="resume-comes-late")
def disarms_under_a_resume() -> Patch:
    """A pause disarms the fences while a renewal that ends it is in flight."""
    real = lease_writer.may_disarm

    def may_disarm(tools: ExecutorContext) -> bool:
        knowledge = tools.knowledge
        tenure = tools.knowledge.tenure
        knowledge.tenure = None if tenure is None else replace(tenure, attempts=())
        try:
            return real(tools)
        finally:
            knowledge.tenure = tenure

    return everywhere(real, may_disarm)


@mutant("names-after-a-restart", family="late", violates="no-acknowledged-loss", schedule="forgotten-growth")
def names_after_a_restart() -> Patch:
    """A restarted agent makes commits wait for other standbys than those that it may have recorded before the restart."""
    return everywhere(records._forgot_promises, lambda _: False)


@mutant("words-not-used-up", family="late", violates="epoch-monotonic", schedule="formed-late")
def words_not_used_up() -> Patch:
    """A bootstrap does not delete the confirmations that it uses."""
    return words_are_kept()


@mutant("asks-the-listed-only", family="late", violates="single-writer", schedule="holder-off-the-list")
def asks_the_listed_only() -> Patch:
    """A node that has forgotten the lease checks only the members in its own configuration."""

    def never_formed(ctx: Context) -> bool:
        listed = (ctx.view.members.get(name) for name in ctx.group.members)
        known = ctx.view.highest_epoch or any(node.highest_epoch for node in listed if node is not None)
        return not ctx.is_blind and not ctx.view.lease.exists and not known

    return member(Context, "never_formed", property(never_formed))


@mutant("votes-against-any-lease", family="late", violates="single-writer", schedule="copy-of-a-vote")
def votes_against_any_lease() -> Patch:
    """A vote is written without checking that the lease is unchanged."""
    real = vote_writer.commit

    async def commit(tools: ExecutorContext, transaction: Transaction) -> None:
        vote = lease.vote_key(tools.knowledge.group.name, tools.knowledge.node)
        await real(tools, transaction[-1:] if transaction[-1].key == vote else transaction)

    return everywhere(real, commit)


@mutant("copies-are-signs-of-life", family="late", violates="single-writer", schedule="copy-of-a-heartbeat")
def copies_are_signs_of_life_mutant() -> Patch:
    """A duplicate of an old heartbeat counts as a new one."""
    return copies_are_signs_of_life()


@mutant("promises-after-a-loss", family="late", violates="single-writer", schedule="forgotten-voters")
def promises_after_a_loss() -> Patch:
    """A leader that has lost the record of what it sent uses failsafe mode."""
    return everywhere(promise_asker._refuse_when_forgotten, lambda _tools, _tenure: None)


@mutant("silence-is-death", family="late", violates="single-writer", schedule="hidden-leader")
def silence_is_death() -> Patch:
    """A node that has been unreachable for long is assumed not to be the leader."""
    return member(Context, "was_alone", property(lambda _: True))


@mutant("only-the-set-is-durable", family="late", violates="single-writer", schedule="pause-restored-away")
def only_the_set_is_durable() -> Patch:
    """An observed pause or change of timeouts is not saved to disk."""
    return everywhere(failsafe.promises_of, lambda record: (record.sync_set,))

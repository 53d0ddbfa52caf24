"""Mutants of the protections against delayed requests and lost state."""

from __future__ import annotations

from contextlib import AbstractContextManager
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
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member
from agent.simulation.mutants.restores import without_acknowledged_position
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant


def words_are_kept() -> AbstractContextManager[None]:
    real = lease.formation

    def formation(record: LeaseRecord, session: str, words: tuple[CountedVote, ...]) -> Transaction:
        return tuple([operation for operation in real(record, session, words) if operation.verb is not Verb.DELETE_CAS])

    return everywhere(real, formation)


def heartbeats_know_all() -> AbstractContextManager[None]:
    real = candidate.last_known
    return everywhere(real, lambda group, record, *facts: real(group, replace(record, wrote_to=None), *facts))


def sets_end_with_their_holder() -> AbstractContextManager[None]:
    real = records._inherited_set
    return everywhere(real, lambda ctx: None if ctx.group.durability is Durability.ASYNC else real(ctx))


def takers_record_their_own_terms() -> AbstractContextManager[None]:
    return everywhere(records._shared, lambda ctx, _record: ctx.group.shared)


def awaits_what_memory_had() -> AbstractContextManager[None]:
    return member(RedisEngine, "survives_a_crash", new=True)


def promises_whatever_it_awaits() -> AbstractContextManager[None]:
    real = failsafe.why_not_promise
    return everywhere(real, lambda question, *facts: real(replace(question, awaits=()), *facts))


def questions_say_nothing() -> AbstractContextManager[None]:
    return member(GroupRuntimeState, "hear_leader", lambda *_: None)


def a_new_ttl_counts_from_the_old_renewal() -> AbstractContextManager[None]:
    def end_of(tenure: Tenure, since: Instant) -> Instant:
        return since.after(min(each.terms.ttl_s for each in (tenure.record, *(a.record for a in tenure.attempts))))

    return member(Tenure, "_end_of", end_of)


def any_pause_comes_first() -> AbstractContextManager[None]:
    return everywhere(safeguards.wants_pause, lambda ctx: ctx.pause_intent is not None and ctx.pause_intent.kind is IntentKind.PAUSE)


def a_full_disk_stops_renewals() -> AbstractContextManager[None]:
    def with_charter_of(record: LeaseRecord, known: LeaseRecord) -> LeaseRecord:
        raise StorageError(f"no space for {record.sequence}, after {known.sequence}")

    return everywhere(failsafe.with_charter_of, with_charter_of)


def asks_the_listed_only() -> AbstractContextManager[None]:
    def never_formed(ctx: Context) -> bool:
        listed = (ctx.view.members.get(name) for name in ctx.group.members)
        known = ctx.view.highest_epoch or any(node.highest_epoch for node in listed if node is not None)
        return not ctx.is_blind and not ctx.view.lease.exists and not known

    return member(Context, "never_formed", property(never_formed))


def votes_against_any_lease() -> AbstractContextManager[None]:
    real = vote_writer.commit

    async def commit(tools: ExecutorContext, transaction: Transaction) -> None:
        vote = lease.vote_key(tools.knowledge.group.name, tools.knowledge.node)
        await real(tools, transaction[-1:] if transaction[-1].key == vote else transaction)

    return everywhere(real, commit)


def copies_are_signs_of_life() -> AbstractContextManager[None]:
    return member(Heard, "is_beyond", lambda _heard, _value: False)


def silence_is_death() -> AbstractContextManager[None]:
    return member(Context, "was_alone", property(lambda _: True))


def promises_after_a_loss() -> AbstractContextManager[None]:
    return everywhere(promise_asker._refuse_when_forgotten, lambda _tools, _tenure: None)


def only_the_set_is_durable() -> AbstractContextManager[None]:
    return everywhere(failsafe.promises_of, lambda record: (record.sync_set,))


def any_other_life_is_new() -> AbstractContextManager[None]:
    return member(Heard, "is_beyond", lambda heard, value: heard.beats[-1][0] == value.incarnation and value.beat <= heard.beats[-1][1])


def disarms_under_a_resume() -> AbstractContextManager[None]:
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


def names_after_a_restart() -> AbstractContextManager[None]:
    return everywhere(records._forgot_promises, lambda _: False)


MUTANTS = (
    Mutant(
        "any-other-life-is-new",
        "A heartbeat of another life is a new one, also when that life has ended.",
        "late",
        "single-writer",
        any_other_life_is_new,
        "copy-of-an-earlier-life",
    ),
    Mutant(
        "copies-tell-what-they-saw",
        "A copy of an old heartbeat takes the place of what its sender sees by now.",
        "late",
        "single-writer",
        copies_are_signs_of_life,
        "veto-lifted",
    ),
    Mutant(
        "pause-before-it-leads",
        "A pause that was asked of the last leader comes before the next one has promoted.",
        "late",
        "progress-after-heal",
        any_pause_comes_first,
        "pause-then-lost",
    ),
    Mutant(
        "no-renewal-on-a-full-disk",
        "A change that cannot be noted on disk keeps the renewal back.",
        "late",
        "progress-after-heal",
        a_full_disk_stops_renewals,
        "pause-on-a-full-disk",
    ),
    Mutant(
        "promise-to-who-waits",
        "A voter lets a leader live on whose commits wait for a standby that is well.",
        "late",
        "progress-after-heal",
        promises_whatever_it_awaits,
        "standby-out-of-reach",
    ),
    Mutant(
        "silent-questions",
        "The leader's WAL position is not shared in failsafe mode.",
        "late",
        "no-acknowledged-loss",
        questions_say_nothing,
        "written-by-promises",
    ),
    Mutant(
        "new-ttl-from-the-old-renewal",
        "A shorter ttl counts from the last renewal, before any observer can have seen it.",
        "late",
        "progress-after-heal",
        a_new_ttl_counts_from_the_old_renewal,
        "shorter-ttl",
    ),
    Mutant(
        "async-ends-a-set",
        "Who takes over with a file that says async forgets whom its predecessor had promised every write.",
        "late",
        "no-acknowledged-loss",
        sets_end_with_their_holder,
        "async-on-the-way",
    ),
    Mutant(
        "taker-records-its-own-terms",
        "Who takes over makes everybody ineligible whose file is not its own.",
        "C5",
        "progress-after-heal",
        takers_record_their_own_terms,
        "witness-on-the-way",
    ),
    Mutant(
        "redis-awaits-its-memory",
        "A replica is measured by what a master had in the memory that is gone.",
        "late",
        "progress-after-heal",
        awaits_what_memory_had,
        "master-ahead-of-all",
    ),
    Mutant(
        "lag-by-heartbeats-alone",
        "Only its host says how far the last leader wrote, also after a reboot.",
        "late",
        "no-acknowledged-loss",
        without_acknowledged_position(heartbeats_know_all),
        "rebooted-without-a-standby",
    ),
    Mutant(
        "disarms-under-a-resume",
        "A pause disarms while a renewal that lifts it is on its way.",
        "late",
        "single-writer",
        disarms_under_a_resume,
        "resume-comes-late",
    ),
    Mutant(
        "names-after-a-restart",
        "A restarted agent has commits wait for others than its last life promised.",
        "late",
        "no-acknowledged-loss",
        names_after_a_restart,
        "forgotten-growth",
    ),
    Mutant("words-not-used-up", "A formation leaves the words where they are.", "late", "epoch-monotonic", words_are_kept, "formed-late"),
    Mutant(
        "asks-the-listed-only",
        "Who has forgotten the lease asks only the members that its file lists.",
        "late",
        "single-writer",
        asks_the_listed_only,
        "holder-off-the-list",
    ),
    Mutant(
        "votes-against-any-lease",
        "A vote is written whatever the lease is by then.",
        "late",
        "single-writer",
        votes_against_any_lease,
        "copy-of-a-vote",
    ),
    Mutant(
        "copies-are-signs-of-life",
        "A copy of an old heartbeat counts as a new one.",
        "late",
        "single-writer",
        copies_are_signs_of_life,
        "copy-of-a-heartbeat",
    ),
    Mutant(
        "promises-after-a-loss",
        "A holder that has forgotten what it sent lives by promises.",
        "late",
        "single-writer",
        promises_after_a_loss,
        "forgotten-voters",
    ),
    Mutant(
        "silence-is-death",
        "A node that has been silent for long is assumed not to be the leader.",
        "late",
        "single-writer",
        silence_is_death,
        "hidden-leader",
    ),
    Mutant(
        "only-the-set-is-durable",
        "A pause or other terms that were seen are not on the disk.",
        "late",
        "single-writer",
        only_the_set_is_durable,
        "pause-restored-away",
    ),
)

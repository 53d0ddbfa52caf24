"""Whether every database can be used on this member. What all members lack is a warning, because no choice of leader would help."""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

import psycopg

from actions.base import ActionError
from actions.postgres.session import error_summary
from agent.decision.election.candidate import exclusion_by_settings
from agent.decision.election.fitness import planned_change
from agent.decision.election.quorum import is_fresh
from agent.decision.findings import LOGGED_TABLES, MAX_PUBLISHED, Finding
from agent.decision.preconditions import COLLATIONS
from agent.decision.severity import Severity
from agent.decision.view import View
from agent.engines.postgres.databases import TIME_ZONE, Databases
from agent.preconditions.definition import Context, Observation, ResultName, Scope, failed, precondition, unknown, untestable
from agent.preconditions.local_postgres import local_postgres
from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.network import join_some

USABLE = "postgres_databases"
UNLIKE_THE_PRIMARY = "primary"
INTERVAL_S = 60.0
FAILING_INTERVAL_S = 10.0
DATABASES_PER_INTERVAL = 4
BUDGET_S = 1.0
PLANNED_CHANGE_BUDGET_S = 5.0
MAX_SUBJECTS = 3
MORE_DATA = "more data"
_OTHER_ORDER = "queries there can miss rows, and unique indexes can accept duplicates"
_REINDEX = "Rebuild the indexes that use it, and then refresh the version (docs/postgres.md#collation-versions)"
_SAME_SYSTEM = "Give it the primary's versions of the C library and ICU, or see docs/postgres.md#collation-versions"

Faults = frozenset[tuple[str, str]]
"""The name and the subject of each of a member's findings."""


@dataclass(slots=True)
class _Survey:
    """The databases, and the circumstances in which they were last examined."""

    databases: Databases
    examined_at: Instant | None = None
    change: str = ""
    faults_elsewhere: frozenset[tuple[str, Faults]] = frozenset()
    error: str = ""


def _listed(names: Iterable[str]) -> str:
    return join_some(sorted(names))


def _may_hand_over(context: Context) -> bool:
    return context.is_leader and len(context.group.members) > 1


def _new_survey(context: Context) -> _Survey:
    return _Survey(Databases(local_postgres(context)))


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="applications get errors while it is the primary",
    remedy="Install the locale or the package there",
    names=(
        ResultName(USABLE, "Every database opens on every member, and [what it needs](postgres.md#locales-and-extensions) is installed."),
        ResultName(
            COLLATIONS, "Every member has the [collation versions](postgres.md#collation-versions) that the indexes were built with."
        ),
        ResultName(
            LOGGED_TABLES,
            "The primary has no rows in [unlogged tables](postgres.md#unlogged-tables). Otherwise a switchover is refused.",
            _may_hand_over,
            Severity.WARNING,
        ),
    ),
    rules_out_successor=True,
    compares_members=True,
    needs_agent=True,
    every_s=5.0,
    confirm_s=15.0,  # the other members first look for the same fault
)
async def postgres_databases(context: Context) -> AsyncIterator[Observation]:
    """Every database can be used on every member."""
    survey = await context.once_in_thread(_new_survey)
    if context.is_server_running and context.view is not None:
        await _refresh(context, context.view, survey)
    else:
        survey.error = "Postgres is not running"
    databases = survey.databases
    is_current = not survey.error and not databases.outdated
    if (view := context.view) is not None:
        faults = [
            *_within_limit(_unusable(databases, context.node), "more"),
            *_within_limit(_missing_data(databases, context.node), MORE_DATA),  # apart, so that neither kind hides the other
            *_mismatches(databases, context.node),
        ]
        for observation in assess(faults, view, context.clock.now(), is_current=is_current):
            yield observation
    for observation in _unlogged_tables(databases) if _may_hand_over(context) else ():
        yield observation
    if not is_current:
        yield unknown("", f"{context.node} has not examined all databases ({survey.error or 'it is still at work'})")
    if untested := {name: entry.untested_reason for name, entry in databases.known.items() if entry.untested_reason}:
        yield untestable("access", f"{context.node} cannot examine the databases {_listed(untested)} ({untested[min(untested)]})")


async def _refresh(context: Context, view: View, survey: _Survey) -> None:
    """Examine what is due. When another member finds or loses a fault, everything is, because this one may share that."""
    now = context.clock.now()
    databases = survey.databases
    elsewhere = frozenset((name, faults) for name in view.group.members if name != view.node and (faults := _faults_of(view, name)))
    if elsewhere != survey.faults_elsewhere:
        survey.faults_elsewhere = elsewhere
        databases.outdated.update(databases.known)
    change = planned_change(view)
    is_new_change = change not in ("", survey.change)
    interval_s = FAILING_INTERVAL_S if any(entry.degrades or entry.is_pending for entry in _findings(view, view.node)) else INTERVAL_S
    is_recent = survey.examined_at is not None and observer_elapsed_s(survey.examined_at, now) < interval_s
    if is_recent and not (is_new_change or databases.outdated or survey.error):
        return
    try:
        await (databases.refresh(PLANNED_CHANGE_BUDGET_S, None) if is_new_change else databases.refresh(BUDGET_S, DATABASES_PER_INTERVAL))
        survey.error = ""
    except (ActionError, psycopg.Error) as error:
        survey.error = error_summary(error)
    survey.examined_at = now
    survey.change = change


# ------------------------------------------------------------------ this member's faults


def _unusable(databases: Databases, node: str) -> Iterator[Observation]:
    users: dict[tuple[str, str], list[str]] = defaultdict(list)
    for name, database in databases.known.items():
        if database.error:
            yield failed(f"database {name}", f"the database {name} cannot be used on {node} ({database.error})")
        for library in databases.missing_libraries.intersection(database.libraries):
            users[f"library {library}", f"{node} lacks the library {library}"].append(name)
        for extension, version, packaged in databases.older_extensions(database):
            users[f"extension {extension} {version}", f"{node} has {extension} {packaged} instead of {version}"].append(name)
    for (subject, sentence), names in users.items():
        yield failed(subject, f"{sentence}, which is used in {_listed(names)}")


def _missing_data(databases: Databases, node: str) -> Iterator[Observation]:
    for subject in {subject for database in databases.known.values() for subject in database.missing_data}:
        names = _listed(name for name, database in databases.known.items() if subject in database.missing_data)
        consequence = "applications get wrong dates and times while it is the primary" if subject.startswith(TIME_ZONE) else None
        sentence = f"{node} lacks the {subject}, which is used in {names}"
        yield failed(subject, sentence, consequence=consequence, remedy="Install the package or the file there")


def _unlogged_tables(databases: Databases) -> Iterator[Observation]:
    """Yield one result for all databases, so that many of them cannot crowd other findings out of the heartbeat."""
    if tables := [f"{name}.{table}" for name, database in databases.known.items() for table in database.unlogged_tables]:
        sentence = f"there are rows in unlogged tables ({_listed(tables)})"
        remedy = "Use ALTER TABLE ... SET LOGGED"
        yield failed("unlogged", sentence, consequence="a change of the primary empties them", remedy=remedy).named(LOGGED_TABLES)


def _within_limit(faults: Iterable[Observation], rest_subject: str) -> Iterator[Observation]:
    """Sum up the faults that a heartbeat has no room for. Members that have the same ones give them the same subject."""
    ordered = sorted((fault.named(USABLE) for fault in faults), key=lambda fault: fault.subject, reverse=True)
    yield from ordered[:MAX_SUBJECTS]
    if rest := [fault.subject for fault in ordered[MAX_SUBJECTS:]]:
        first = ordered[MAX_SUBJECTS]
        more = f"; see also {_listed(rest[1:])}" if rest[1:] else ""
        yield replace(first, subject=f"{rest_subject} {zlib.crc32(repr(rest).encode()):08x}", sentence=first.sentence + more)


def _mismatches(databases: Databases, node: str) -> Iterator[Observation]:
    found = [(name, mismatch) for name, database in databases.known.items() for mismatch in database.mismatches]
    for actual in sorted({mismatch.actual for _, mismatch in found})[:MAX_SUBJECTS]:
        same = [(name, mismatch) for name, mismatch in found if mismatch.actual == actual]
        recorded = _listed({mismatch.recorded for _, mismatch in same})
        names = _listed({name for name, _ in same})
        indexes = _listed([f"{name}.{index}" for name, mismatch in same for index in mismatch.indexes]) or "none"
        sentence = f"{node} has collation version {actual}, but {recorded} is recorded in {names} (affected indexes: {indexes})"
        yield failed(actual, sentence, consequence=_OTHER_ORDER, remedy=_REINDEX).named(COLLATIONS)


# ------------------------------------------------------------------ compared with the other members


def _findings(view: View, member: str) -> list[Finding]:
    report = view.members[member].preconditions if member in view.members else None
    return [] if report is None else [finding for finding in report.findings if finding.name in (USABLE, COLLATIONS)]


def _faults_of(view: View, member: str) -> Faults:
    return frozenset((entry.name, entry.subject) for entry in _findings(view, member) if entry.subject not in ("", UNLIKE_THE_PRIMARY))


def _examined_candidates(view: View, now: Instant) -> Mapping[str, Faults]:
    """Return the faults of each other member that may lead, if its list is complete, and current or the last leader's."""
    return {
        name: _faults_of(view, name)
        for name, member in view.members.items()
        if name != view.node and name in view.group.members and _may_lead(view, name)
        if is_fresh(member, view.group.renew_s, now) or (view.lease.record is not None and name == view.lease.record.holder)
        if (report := member.preconditions) is not None and report.tested_wall_s is not None and len(report.findings) < MAX_PUBLISHED
        if not any(entry.name == USABLE and not entry.subject for entry in report.findings)
    }


def _may_lead(view: View, member: str) -> bool:
    record = view.lease.record
    is_leader = record is not None and record.holder == member
    return is_leader or not exclusion_by_settings(member, view.group, record, view.members.get(member))


def assess(faults: Iterable[Observation], view: View, now: Instant, *, is_current: bool) -> Iterator[Observation]:
    """Give each fault its severity. It is critical once another member has been seen without it, and until all have been seen with it."""
    leader = "" if view.lease.record is None else view.lease.record.holder
    others = _examined_candidates(view, now)
    are_all_examined = all(name in others or name == view.node or not _may_lead(view, name) for name in view.group.members)
    critical = {(finding.name, finding.subject) for finding in _findings(view, view.node) if finding.degrades}
    own = {(fault.name, fault.subject): fault for fault in faults}
    for key, fault in own.items():
        is_absent_elsewhere = any(key not in theirs for theirs in others.values())
        is_critical = (is_absent_elsewhere or not are_all_examined) if key in critical else (is_absent_elsewhere and is_current)
        if not is_critical or not _may_lead(view, view.node):
            yield replace(fault, severity=Severity.WARNING, member="")
        elif leader == view.node or key in _faults_of(view, leader):
            yield replace(fault, member="")
        else:
            yield replace(fault, remedy=_SAME_SYSTEM) if fault.name == COLLATIONS else fault
    versions = [subject for name, subject in _faults_of(view, leader) if name == COLLATIONS]
    is_known = (is_current and leader in others) or (COLLATIONS, UNLIKE_THE_PRIMARY) in critical
    if versions and is_known and leader != view.node and _may_lead(view, view.node) and all(name != COLLATIONS for name, _ in own):
        sentence = f"{view.node} lacks collation version {_listed(versions)}, with which {leader} writes the indexes"
        yield failed(UNLIKE_THE_PRIMARY, sentence, consequence=_OTHER_ORDER, remedy=_SAME_SYSTEM).named(COLLATIONS)

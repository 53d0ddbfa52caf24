"""Turns the observations of repeated tests into results, and results into a node's report. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from agent.decision.findings import MAX_PUBLISHED, Finding, FindingState
from agent.decision.preconditions import VIP_LINK, PreconditionReport
from agent.preconditions.definition import Context, Observation, Precondition, passed
from agent.toolkit.instant import Instant, observer_elapsed_s


def _ends_failure(observation: Observation) -> bool:
    return observation.state is FindingState.PASSED or not observation.is_testable


class ResultTracker:
    """The results of one precondition in one context."""

    def __init__(self, precondition: Precondition, context: Context) -> None:
        self.precondition = precondition
        self.context = context
        self.results: tuple[Finding, ...] = ()
        self.is_confirming = False
        """Whether a failure is younger than `confirm_s`."""
        self._failing_since: dict[str, dict[str, tuple[Instant, float]]] = {}
        """By name and subject."""

    def clear(self) -> None:
        self.results = ()
        self.is_confirming = False
        self._failing_since = {}

    def record(self, observations: Sequence[Observation], now: Instant, wall_s: float, *, counts_at_once: bool = False) -> None:
        """Replace the results with those of a new run. A run that could not test a subject does not interrupt its failure.

        An untestable subject does interrupt it, because that is the normal state of a working setup.
        """
        names = [entry.name for entry in self.precondition.result_names if entry.applies(self.context)]
        by_name: dict[str, list[Observation]] = {name: [] for name in names}
        for observation in observations:
            concerns_all = observation.state is FindingState.UNKNOWN and not observation.subject
            default_names = names if concerns_all else names[:1]
            for name in [observation.name] if observation.name else default_names:
                by_name.setdefault(name, []).append(observation)
        self._failing_since = {name: self._failing_since.get(name, {}) for name in by_name}
        self.is_confirming = False
        self.results = tuple(
            result for name, found in by_name.items() for result in self._results(name, found, now, wall_s, counts_at_once=counts_at_once)
        )

    def _results(
        self, name: str, observations: Sequence[Observation], now: Instant, wall_s: float, *, counts_at_once: bool
    ) -> Iterator[Finding]:
        latest = {observation.subject: observation for observation in observations or (passed(),)}
        has_not_run = "" in latest and latest[""].state is FindingState.UNKNOWN
        self._failing_since[name] = {
            subject: since
            for subject, since in self._failing_since[name].items()
            if (not _ends_failure(latest[subject]) if subject in latest else has_not_run)
        }
        previous = {result.subject: result for result in self.results if result.name == name}
        unresolved = {result.subject for result in previous.values() if result.degrades or result.is_pending}
        severity = self.precondition.for_name(name).severity
        for subject, observation in latest.items():
            result = Finding(
                name,
                observation.node or self.context.node,
                observation.state.value,
                (observation.severity or severity).value,
                observation.group or self.context.group_name,
                subject,
                observation.sentence,
                since_wall_s=wall_s,
            )
            last = previous.get(subject)
            if observation.state is FindingState.FAILED:
                if last is not None and last.is_warning and result.degrades:  # a new problem, which needs its own confirmation
                    last = None
                    self._failing_since[name].pop(subject, None)
                since, since_wall_s = self._failing_since[name].setdefault(subject, (now, wall_s))
                is_young = observer_elapsed_s(since, now) < self.precondition.confirm_s
                self.is_confirming = self.is_confirming or is_young
                has_counted = last is not None and last.state in (FindingState.FAILED, FindingState.ACCEPTED)
                failure = self._as_failure(replace(result, since_wall_s=since_wall_s), observation)
                if is_young and not counts_at_once and not has_counted:
                    result = replace(result, sentence=f"not confirmed yet: {result.sentence}").as_unknown(is_pending=failure.degrades)
                else:
                    result = failure
            elif observation.state is FindingState.UNKNOWN and observation.is_testable:
                result = replace(result, is_pending=bool(unresolved & {subject, ""} if subject else unresolved))
            if last is not None and (last.state, last.is_pending) == (result.state, result.is_pending):
                result = replace(result, since_wall_s=last.since_wall_s)
            yield result

    def _as_failure(self, result: Finding, observation: Observation) -> Finding:
        definition = self.precondition
        default_member = self.context.node if definition.rules_out_successor else ""
        result = replace(
            result,
            consequence=definition.consequence if observation.consequence is None else observation.consequence,
            remedy=definition.remedy if observation.remedy is None else observation.remedy,
            member=default_member if observation.member is None else observation.member,
        )
        is_accepted = any(entry.covers(result) for entry in self.context.configuration.preconditions.accept)
        return replace(result, state=FindingState.ACCEPTED.value) if is_accepted else result


def report_of(results: Iterable[Finding], tested_for: str) -> PreconditionReport:
    """Return what a node with these results tells the other nodes of a group."""
    ordered = sorted(
        results, key=lambda result: (not result.defeats_failover, not result.is_pending, not result.is_warning, not result.member)
    )
    findings = [result for result in ordered if result.is_listed]
    links = {result.state for result in ordered if result.name == VIP_LINK}
    has_vip_link = False if FindingState.FAILED in links else (links == {FindingState.PASSED} or None)
    return PreconditionReport(tuple(findings[:MAX_PUBLISHED]), has_vip_link, tested_for)

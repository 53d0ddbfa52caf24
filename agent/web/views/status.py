"""The view of the status document: the banner, the node's own problems, the groups, the traffic splits and the gates."""

from __future__ import annotations

from collections.abc import Sequence

from agent.reporting.check_verdicts import healthy_checks
from agent.reporting.status import GateStatus, Level, StatusDocument, Verdict, urgency
from agent.reporting.status_text import cloudspace_lines, node_problems
from agent.toolkit.text import pluralise
from agent.web.views.checks import checks_version
from agent.web.views.group import group_view, verdict_of
from agent.web.views.jobs import split_view
from agent.web.views.parts import View, line
from agent.web.views.remediations import pause_step

MAX_FURTHER_PROBLEMS = 3
GATE_LEVELS = {"open": Level.GOOD, "closed": Level.FAIR}


def status_view(document: StatusDocument) -> View:
    groups = sorted(document.groups, key=lambda group: urgency(verdict_of(group).level))
    verdicts = sorted((*map(verdict_of, groups), *document.check_verdicts), key=lambda verdict: urgency(verdict.level))
    verdicts = verdicts or [Verdict(Level.GOOD, f"{document.node} has no groups and no checks")]
    in_banner = next((group.name for group in groups if verdict_of(group) == verdicts[0]), None)
    others = (f"{node.version} on {node.name}" for node in document.others if node.version not in ("", document.version))
    return {
        "node": document.node,
        "versions": ", ".join((f"quorate {document.version}", *others)),
        "pages": [(node.name, node.page) for node in document.others if node.page],
        "problems": [*node_problems(document)],
        "banner": {**_banner(document, verdicts), "group": in_banner},
        "groups": [group_view(group, document, is_in_banner=group.name == in_banner) for group in groups],
        "traffic": [split_view(split, document) for split in document.traffic],
        "gates": [_gate(gate) for gate in document.gates],
        "clusters": [] if document.ha is None else [line(text, style=style) for text, style in cloudspace_lines(document.ha)],
        "has_checks": bool(document.checks) or any(node.configured_checks for node in document.others),
        "checks_version": checks_version(document),
        "remediations_pause": pause_step(document.remediations),
        "runs_version": hash(document.remediations),
    }


def _is_problem(verdict: Verdict) -> bool:
    """A failing check of `severity: info` has the level good, and an action."""
    return verdict.level is not Level.GOOD or bool(verdict.step.words)


def _symbol(verdict: Verdict) -> str:
    return "info" if verdict.level is Level.GOOD and _is_problem(verdict) else verdict.level


def _banner(document: StatusDocument, verdicts: Sequence[Verdict]) -> View:
    """The most urgent problem is the headline. Without one, the headline counts what is healthy."""
    first, *rest = verdicts
    further = list(filter(_is_problem, rest))
    if _is_problem(first) or not rest:
        headline = first.sentence + (f" (and {pluralise(len(further), 'more problem')})" if further else "")
        title = first.sentence + (f" (+{len(further)})" if further else "")
        why = first.why
    else:
        headline = title = _all_healthy(document, len(further))
        groups = (verdict_of(group).sentence for group in document.groups)
        why = " · ".join((*groups, *(verdict.why for verdict in verdicts if verdict.why and not _is_problem(verdict))))
    omitted = len(further) - MAX_FURTHER_PROBLEMS
    announced = verdicts[: MAX_FURTHER_PROBLEMS + 1]
    return {
        "level": first.level,
        "symbol": _symbol(first),
        "headline": headline,
        "title": title,
        "why": why,
        "steps": [step for step in (first.step, first.alternative) if step.words],
        "further": [
            {"symbol": _symbol(verdict), "sentence": verdict.sentence, "why": verdict.why} for verdict in further[:MAX_FURTHER_PROBLEMS]
        ],
        "omitted": f"and {pluralise(omitted, 'more problem')}" if omitted > 0 else "",
        "announcement": ". ".join(text for verdict in announced for text in (verdict.sentence, verdict.why, verdict.step.words) if text),
        "announcement_key": [
            [(verdict.level, verdict.step) for verdict in announced],
            [group.writes and group.writes.node for group in document.groups],
        ],
    }


def _all_healthy(document: StatusDocument, notices: int) -> str:
    counts = {"group": len(document.groups), "check": healthy_checks(document)}
    subjects = " and ".join(pluralise(count, noun) for noun, count in counts.items() if count)
    remark = f", with {pluralise(notices, 'notice')}" if notices else ""
    return f"{subjects} {'is' if sum(counts.values()) == 1 else 'are'} healthy{remark}"


def _gate(gate: GateStatus) -> View:
    needs = [f"{need.name}: {need.sentence}. {need.todo}" for need in gate.needs if need.blocks]
    return {
        "name": gate.name,
        "level": GATE_LEVELS.get(gate.state, Level.UNKNOWN),
        "state": f"{gate.state}: {gate.sentence}",
        "needs": needs,
    }

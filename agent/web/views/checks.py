"""The view of the list of checks, which has a row for each check on each node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from agent.monitoring.overview import CheckOverview, NodeOverview, Overview
from agent.reporting.status import CheckStatus, OtherCheck, OtherNode, SilenceStatus, StatusDocument
from agent.toolkit.text import pluralise
from agent.web.views.measurements import brief_values
from agent.web.views.parts import STATUS_LEVELS, Phrase, View, ago, measured, since

STATUSES = ("unhealthy", "degraded", "unknown", "stale", "silenced", "healthy")
"""The order of the rows."""


def checks_version(document: StatusDocument) -> int:
    """Return a number that changes when a row must change at once."""
    others = ((node.name, node.silent_s is None, node.healthy_checks, _failing(node.checks)) for node in document.others)
    return hash((len(document.checks), _failing(document.checks), *others, document.silences))


def _failing(checks: Iterable[CheckStatus | OtherCheck]) -> frozenset[tuple[str, str]]:
    return frozenset((check.name, check.status) for check in checks if check.status != "healthy")


def checks_view(overview: Overview, document: StatusDocument) -> View:
    """`is_complete` is false while another node has yet to publish what the status document already says."""
    others = {node.name: node for node in document.others}
    silences = {silence.check: silence for silence in document.silences}
    rows: list[View] = []
    notes: list[Phrase] = [[f"The list may be incomplete: {overview.problem}"]] if overview.problem else []
    is_complete = True
    for published in (node for node in overview.nodes if node.node == document.node or node.node in others):
        other = others.get(published.node)
        is_silent = other is not None and other.silent_s is not None
        node = replace(published, is_current=published.is_current and not is_silent)
        rows += _rows(node, other, silences, document.wall_s)
        notes += _notes(node, document.wall_s, is_silent=is_silent)
        reported = _failing(document.checks if other is None else other.checks)
        is_complete &= is_silent or (node.is_current and _failing(entry.check for entry in node.checks) == reported)
    statuses = [(status, STATUS_LEVELS.get(status, status)) for status in STATUSES]
    return {"rows": rows, "statuses": statuses, "notes": notes, "version": checks_version(document), "is_complete": is_complete}


def _notes(node: NodeOverview, wall_s: float, *, is_silent: bool) -> Iterator[Phrase]:
    if not node.is_current:
        reason = f"{node.node} does not report its checks" if is_silent else f"Waiting for the checks of {node.node}"
        yield [reason] if node.wall_s is None else [f"{reason}. Its rows are stale (updated ", ago(node.wall_s, wall_s), ")"]
    if node.omitted:
        yield [f"{pluralise(node.omitted, 'check')} of {node.node} did not fit into its report. Its own page lists them all"]


def _rows(node: NodeOverview, other: OtherNode | None, silences: Mapping[str, SilenceStatus], wall_s: float) -> Iterator[View]:
    """The status document names another node's failing checks sooner than its overview does, and also if it publishes none."""
    is_silent = other is not None and other.silent_s is not None
    failing = {} if other is None or is_silent else {check.name: check for check in other.checks}
    entries = {name: CheckOverview(CheckStatus(name, "", "", "", "", None, None, None), (), None, "") for name in failing}
    for name, entry in (entries | {entry.check.name: entry for entry in node.checks}).items():
        check = entry.check
        report = failing.get(name)
        if report is not None and (not node.is_current or report.status != check.status):
            check = replace(check, status=report.status, sentence=report.sentence, causes=report.causes, measurements=())
        if report is not None:
            check = replace(check, since_wall_s=wall_s - report.for_s)
        silence = silences.get(name)
        status = "silenced" if silence is not None and check.status != "healthy" else check.status
        status = status if node.is_current or report is not None else "stale"
        latencies_s = entry.latencies_s
        yield {
            "key": f"{node.node}/{name}",
            "name": name,
            "kind": check.kind,
            "node": node.node,
            "page": None if other is None else other.page,
            "labels": check.labels,
            "status": status,
            "filters": [status, "silenced"] if silence is not None and status != "silenced" else [status],
            "level": STATUS_LEVELS.get(status, status),
            "rank": len(STATUSES) if status == "stale" and not is_silent else STATUSES.index(status),  # it will be published soon
            **_result(check, node, wall_s, is_stale=status == "stale"),
            "latencies_s": latencies_s,
            "latency": measured(check.latency_s or latencies_s[-1]) if latencies_s else "",
            "latency_label": f"latency of the last {len(latencies_s)} runs, at most {measured(max(latencies_s, default=0))}",
            "last_run_wall_s": check.last_run_wall_s,
            "silence": "" if silence is None else silence.describe(wall_s),
            "can_end_silence": silence is not None and not silence.window,
            "seen": {name: None if silence is None else silence.until_wall_s},
        }


def _result(check: CheckStatus, node: NodeOverview, wall_s: float, *, is_stale: bool) -> View:
    """A stale row has no measurements, because they would look current."""
    if is_stale:
        state: Phrase = ["stale"] if node.wall_s is None else ["stale, updated ", ago(node.wall_s, wall_s)]
        return {"state": state, "since_wall_s": None, "message": f"last result: {check.status}", "causes": (), "values": ()}
    state = [check.status]
    if check.status != "healthy" and check.since_wall_s is not None:
        state += [" ", since(check.since_wall_s, wall_s)]
    values = brief_values(check.measurements, node.measurements, wall_s)
    since_wall_s = None if check.since_wall_s is None else round(check.since_wall_s)
    return {"state": state, "since_wall_s": since_wall_s, "message": check.sentence, "causes": check.causes, "values": values}

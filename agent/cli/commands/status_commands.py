"""`quorate status`, `explain` and `history`: read-only queries to the first agent that answers, starting with the local one."""

from __future__ import annotations

import time
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.options import ClientOptions, GroupArgument, Output, client_command, console, echo, echo_json, echo_stderr
from agent.coordination.history import HistoryEntry
from agent.decision.blocker import Blocker
from agent.decision.findings import Source
from agent.decision.forecast import NO_CANDIDATE
from agent.decision.situation import Situation
from agent.reporting.check_verdicts import backup_verdict
from agent.reporting.explanation import Explanation
from agent.reporting.findings import merged
from agent.reporting.history_check import contradictions
from agent.reporting.status import EXIT_CODES, StatusDocument, from_json, worst_of
lazy from agent.cli.views.status_view import history as view
lazy from agent.cli.views.status_view import render

WATCH_INTERVAL_S = 1.0

app = typer.Typer()

OptionalGroup = Annotated[str | None, typer.Argument(metavar="[GROUP]", help="Show only this group.", show_default=False)]


@client_command(app)
def status(
    group: OptionalGroup = None,
    *,
    options: ClientOptions,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh every second until Ctrl-C.")] = False,
    details: Annotated[bool, typer.Option("--details", "-d", help="Also show the epoch, lease, votes, fencing and all checks.")] = False,
    check: Annotated[bool, typer.Option("--check", help="Print one line per group or problem, and exit like a Nagios plugin.")] = False,
) -> None:
    """Show the health of each group and what to do.

    Also lists members, gates, and checks that are not healthy. With --check the exit code is 0 if everything is healthy, 1 for a
    warning such as a degraded group or a closed gate, 2 for a write outage or an unhealthy critical check, and 3 if a state is unknown.
    With GROUP, only that group counts.

    Example: quorate status pg-main --watch
    """
    client, _ = options.quick_client(group)
    if check:
        raise typer.Exit(_print_check(_read_status(client, group), group, options.output))
    while True:
        try:
            _show_status(client, group, options.output, watch=watch, details=details)
        except NoAgentReachable as error:
            if not watch:
                raise
            echo_stderr(str(error))
        if not watch:
            return
        time.sleep(WATCH_INTERVAL_S)


def _print_check(document: StatusDocument, group: str | None, output: Output) -> int:
    """Print the verdicts for a script or monitoring system, and return the Nagios plugin exit code."""
    group_verdicts = tuple(entry.verdict for entry in document.groups if entry.name == group and entry.verdict is not None)
    backup_verdicts = tuple(filter(None, (backup_verdict(entry) for entry in document.backups if entry.group == group)))
    verdicts = document.verdicts if group is None else (*group_verdicts, *backup_verdicts)
    if output is Output.JSON:
        echo_json(verdicts)
    else:
        for verdict in verdicts:
            echo(verdict.line)
    return EXIT_CODES[worst_of(verdict.level for verdict in verdicts)]


def _show_status(client: ApiClient, group: str | None, output: Output, *, watch: bool, details: bool) -> None:
    document = _read_status(client, group)
    if output is Output.JSON:
        echo_json(document if group is None else document.group(group), indent=None if watch else 2)
        return
    screen = console()
    histories = _histories_of_paused(client.only(document.node), document, group)
    if watch:
        screen.clear()
    screen.print(render(document, group, columns=screen.width, details=details, histories=histories))


def _histories_of_paused(client: ApiClient, document: StatusDocument, selected_group: str | None) -> dict[str, tuple[HistoryEntry, ...]]:
    """Return the history of each paused group, which is the only record of who paused it and why.

    The history is stored in the coordinator, so the status is shown without it while the coordinator is down.
    """
    paused = [group.name for group in document.groups if group.paused and selected_group in (None, group.name)]
    if not paused or not document.coordination.up:
        return {}
    try:
        return {name: client.read(tuple[HistoryEntry, ...], f"/api/v1/history/{name}") for name in paused}
    except NoAgentReachable, Refused:
        return {}


def _read_status(client: ApiClient, group: str | None) -> StatusDocument:
    """Return the status from the first node that responds or, with a group, from the first node that knows the group."""
    if group is not None:
        client = client.only(client.get(f"/api/v1/groups/{group}").node)
    return from_json(client.get("/api/v1/status").body)


@client_command(app)
def explain(group: GroupArgument, *, options: ClientOptions) -> None:
    """Show the failover candidate and what blocks a failover.

    Also lists why other members are not eligible, their last errors, and the active rules.

    Example: quorate explain pg-main
    """
    client, _ = options.quick_client(group)
    explanation = client.read(Explanation, f"/api/v1/explain/{group}")
    if options.output is Output.JSON:
        echo_json(explanation)
        return
    for line in explain_lines(explanation):
        echo(line)


def explain_lines(explanation: Explanation) -> list[str]:
    """Return the explanation as lines of text."""
    meaning = next((f" ({situation.sentence})" for situation in Situation if situation.value == explanation.situation), "")
    lines = [f"{explanation.group} as seen by {explanation.node}", f"State: {explanation.situation}{meaning}"]
    if explanation.waiting:
        lines.append(f"Writes are stalled: {explanation.waiting}")
    elif explanation.writes_refused:
        lines.append(f"Writes fail on {explanation.writes_refused}")
    summaries = {reason.sentence for reason in explanation.reasons if reason.blocker == Blocker.NO_HEIR}
    listed_below = {reason.sentence for reason in explanation.reasons if reason.members} - summaries
    if explanation.failover_possible:
        first, *rest = explanation.heirs
        lines.append(f"Failover candidate: {first}" + (f" (then {', '.join(rest)})" if rest else ""))
    else:
        blocking = (NO_CANDIDATE if reason in summaries else reason for reason in explanation.blocking)
        lines += ["Failover is NOT possible:", *(f"  {reason}" for reason in blocking if reason not in listed_below)]
    findings = merged(explanation.findings)
    sections = {
        "Not eligible": [f"{member} ({reason})" for member, reason in explanation.rejected],
        "May delay or restrict a failover": [reason for reason in explanation.delaying if reason not in listed_below],
        "Failed preconditions": [finding.line for finding in findings if finding.defeats_failover],
        "Other problems": [finding.line for finding in findings if finding.degrades and finding.source in (Source.ROUTE, Source.SERVER)],
        "Warnings": list(explanation.warnings),
        "Other preconditions": [finding.note for finding in findings if finding.note],
        "Last errors": [f"{member}: {error}" for member, error in explanation.last_errors],
        "Expired leases": [f"{member}: {cause}" for member, cause in explanation.lease_expiries],
        "Active rules": [f"{rule.name} ({rule.concern}): {rule.sentence}" for rule in explanation.rules],
    }
    for title, entries in sections.items():
        lines += [f"{title}:", *(f"  {entry}" for entry in entries)] if entries else []
    return lines


@client_command(app)
def history(
    group: OptionalGroup = None,
    *,
    options: ClientOptions,
    verify: Annotated[bool, typer.Option("--verify", help="Check the history for inconsistencies; exit 1 if there are any.")] = False,
) -> None:
    """List failovers, switchovers, write stalls and pauses.

    Shows the time, cause, downtime, timeline and data loss of each leader change, and who paused the group and why.

    Example: quorate history pg-main --verify
    """
    client, groups = options.quick_client(group)
    names = groups if group is None else (group,)
    entries = {name: client.read(tuple[HistoryEntry, ...], f"/api/v1/history/{name}") for name in names}
    inconsistencies = _contradictions(entries) if verify else []
    if options.output is Output.JSON:
        echo_json({"history": entries, "contradictions": inconsistencies} if verify else {"history": entries})
    else:
        screen = console()
        screen.print(view(entries, screen.width))
        if verify and not inconsistencies:
            echo("the history is consistent")
    if inconsistencies:
        raise Refused("\n".join(inconsistencies))


def _contradictions(entries: dict[str, tuple[HistoryEntry, ...]]) -> list[str]:
    return [f"{name}: {sentence}" for name, group_entries in entries.items() for sentence in contradictions(group_entries)]


# ------------------------------------------------------------------ the API client

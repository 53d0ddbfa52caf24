"""`quorate status`, `explain` and `history`: read-only questions to any agent that answers, the own one first."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated

import typer

from agent.cli.options import Asked, GroupArgument, NobodyAnswered, Output, Refused, asking, console, note, refuse_unknown, say, say_json

if TYPE_CHECKING:
    from agent.cli.api_client import ApiClient
    from agent.coordination.history import HistoryEntry
    from agent.reporting.explanation import Explanation
    from agent.reporting.status import StatusDocument

WATCH_S = 1.0

app = typer.Typer()

OptionalGroup = Annotated[str | None, typer.Argument(metavar="[GROUP]", help="Only this group.", show_default=False)]


@asking(app)
def status(
    group: OptionalGroup = None,
    *,
    asked: Asked,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Again every second, until Ctrl-C.")] = False,
    details: Annotated[bool, typer.Option("--details", "-d", help="Also epoch, lease, votes, fences and every check.")] = False,
    check: Annotated[bool, typer.Option("--check", help="One line a group; the exit code says the worst.")] = False,
) -> None:
    """Say whether each group takes writes, and what to do.

    Then its members, gates, and the checks that need a look. With --check the
    exit code is 0 if all is well, 1 if something needs a look, 2 while a group
    takes no writes, 3 if nobody can tell.

    Example: quorate status pg-main --watch
    """
    client, _ = _client(asked, group)
    if check:
        raise typer.Exit(_check(_document(client, group), group, asked.output))
    while True:
        try:
            _show_status(_document(client, group), group, asked.output, watch=watch, details=details)
        except NobodyAnswered as error:
            if not watch:
                raise
            note(str(error))
        if not watch:
            return
        time.sleep(WATCH_S)


def _check(document: StatusDocument, group: str | None, output: Output) -> int:
    """For a script or a monitoring system: the exit codes that their plugins have."""
    from agent.reporting.status import EXIT_CODES, worst_of  # noqa: PLC0415 - slow; only when a command runs

    verdicts = [each.verdict for each in document.groups if group in (None, each.name) and each.verdict is not None]
    if output is Output.JSON:
        say_json(verdicts)
    else:
        for verdict in verdicts:
            say(verdict.line)
    return EXIT_CODES[worst_of(verdict.level for verdict in verdicts)]


def _show_status(document: StatusDocument, group: str | None, output: Output, *, watch: bool, details: bool) -> None:
    if output is Output.JSON:
        say_json(document if group is None else document.group(group), indent=None if watch else 2)
        return
    from agent.cli.status_view import render  # noqa: PLC0415 - rich is slow; only for tables

    screen = console()
    if watch:
        screen.clear()
    screen.print(render(document, group, columns=screen.width, details=details))


def _document(client: ApiClient, group: str | None) -> StatusDocument:
    """The status of the first node that answers; with a group, of the first that knows it."""
    from agent.reporting.status import from_json  # noqa: PLC0415 - slow; only when a command runs

    if group is not None:
        client = client.only(client.get(f"/api/v1/groups/{group}").node)
    return from_json(client.get("/api/v1/status").body)


@asking(app)
def explain(group: GroupArgument, *, asked: Asked) -> None:
    """Say what would happen if the leader died.

    Which rules hold now, who would take over, and what would block it.

    Example: quorate explain pg-main
    """
    from agent.reporting.explanation import Explanation  # noqa: PLC0415 - slow; only when a command runs

    client, _ = _client(asked, group)
    explanation = client.read(Explanation, f"/api/v1/explain/{group}")
    if asked.output is Output.JSON:
        say_json(explanation)
        return
    for line in explain_lines(explanation):
        say(line)


def explain_lines(explanation: Explanation) -> list[str]:
    """The explanation as a person reads it."""
    lines = [f"{explanation.group} as {explanation.node} sees it: {explanation.situation.replace('_', ' ')}", "Rules that hold now:"]
    lines += [f"  {rule.name} ({rule.concern}): {rule.sentence}" for rule in explanation.rules] or ["  none"]
    if explanation.waiting:
        lines.append(f"Now {explanation.waiting}.")
    elif explanation.writes_refused:
        lines.append(f"No writes on {explanation.writes_refused}.")
    if explanation.failover_possible:
        first, *rest = explanation.heirs
        lines.append(f"If the leader died this second, {first} would take over" + (f", else {', '.join(rest)}." if rest else "."))
    else:
        lines.append("If the leader died this second, nobody would take over:")
        lines += [f"  {reason}" for reason in explanation.blocking]
    lines += [f"  but {reason}" for reason in explanation.delaying]
    if explanation.rejected:
        lines.append("Who could not:")
        lines += [f"  {member}: {reason}" for member, reason in explanation.rejected]
    if explanation.warnings:
        lines += ["Warnings:", *(f"  {warning}" for warning in explanation.warnings)]
    if explanation.last_errors:
        lines.append("Last errors:")
        lines += [f"  {member}: {error}" for member, error in explanation.last_errors]
    return lines


@asking(app)
def history(
    group: OptionalGroup = None,
    *,
    asked: Asked,
    verify: Annotated[bool, typer.Option("--verify", help="Say what in it cannot be true; exit 1 if anything.")] = False,
) -> None:
    """Show each change of leader.

    When, why, how long nobody took writes, on which timeline, how many bytes
    were lost. Pauses, too: by whom and why.

    Example: quorate history pg-main --verify
    """
    from agent.coordination.history import HistoryEntry  # noqa: PLC0415 - slow; only when a command runs

    client, groups = _client(asked, group)
    names = groups if group is None else (group,)
    entries = {name: client.read(tuple[HistoryEntry, ...], f"/api/v1/history/{name}") for name in names}
    found = _contradictions(entries) if verify else []
    if asked.output is Output.JSON:
        say_json({"history": entries, "contradictions": found} if verify else {"history": entries})
    else:
        from agent.cli.status_view import history as view  # noqa: PLC0415 - rich is slow; only for tables

        screen = console()
        screen.print(view(entries, screen.width))
        if verify and not found:
            say("nothing in it contradicts itself")
    if found:
        raise Refused("\n".join(found))


def _contradictions(entries: dict[str, tuple[HistoryEntry, ...]]) -> list[str]:
    from agent.reporting.history_check import contradictions  # noqa: PLC0415 - slow; only when asked for

    return [f"{name}: {sentence}" for name, of_group in entries.items() for sentence in contradictions(of_group)]


# ------------------------------------------------------------------ asking


def _client(asked: Asked, group: str | None) -> tuple[ApiClient, tuple[str, ...]]:
    """Whom to ask, and the names of all groups."""
    from agent.cli.api_client import agents_in, client_at  # noqa: PLC0415 - slow; only when a command runs

    known = agents_in(asked.config)
    if known is not None and (group is None or group in known.groups) and (asked.node is None or asked.node in known.api):
        return client_at(known.api, known.first(asked.node), asked.shown_token_file), known.groups
    configuration = asked.configuration()
    if group is not None:
        refuse_unknown("group", group, configuration.groups)
    return asked.client(configuration), tuple(sorted(configuration.groups))

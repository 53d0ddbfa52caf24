"""`quorate replay` runs this version's core on the decisions that an agent recorded. It only reads files and needs no agent."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

import typer
from rich.table import Table
from rich.text import Text

from agent.cli.options import Output, OutputOption, console, echo, echo_json, echo_stderr
from agent.group.disk.decision_record import load_record
from agent.group.disk.replay import Replayed, command_names
from agent.group.disk.replay import replay as decide_again
from agent.toolkit.codec import to_json
from agent.toolkit.errors import UsageError

EXIT_DIFFERENT = 1
EXIT_UNREADABLE = 64

app = typer.Typer()


@app.command()
def replay(
    records: Annotated[list[Path], typer.Argument(metavar="RECORD", help="Decision records, or their directories.", show_default=False)],
    output: OutputOption = Output.TABLE,
) -> None:
    """Replay recorded decisions.

    Shows each decision with its rule and reason. An agent records its decisions in state_dir/NODE/records. Exit codes: 0 if this version
    makes the same decisions, 1 if any differs, 64 if a record cannot be read.

    Example: quorate replay /var/lib/quorate/pg1/records/00000007-pg-main.json
    """
    replayed: dict[str, Replayed] = {}
    unreadable: list[str] = []
    for file in _record_files(records):
        try:
            replayed[str(file)] = _replay_file(file)
        except UsageError as error:
            unreadable.append(str(error))
            echo_stderr(f"quorate: {error}")
    if output is Output.JSON:
        _show_json(replayed, unreadable)
    elif replayed:
        _show_table(replayed)
    if unreadable or _count_different(replayed):
        raise typer.Exit(EXIT_DIFFERENT if _count_different(replayed) else EXIT_UNREADABLE)


def _record_files(paths: list[Path]) -> list[Path]:
    """Return the record files without duplicates. The files of a directory are in the order in which they were written."""
    files: dict[Path, None] = {}
    for path in paths:
        path_files = sorted(path.glob("*.json")) if path.is_dir() else [path]
        if not path_files:
            raise UsageError(f"no decision records found in {path}")
        files |= dict.fromkeys(path_files)
    return list(files)


def _replay_file(file: Path) -> Replayed:
    record = load_record(file)
    try:
        return decide_again(record)
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from error


# ------------------------------------------------------------------ printing


def _show_table(replayed: dict[str, Replayed]) -> None:
    table = Table("Record", "Time (UTC)", "Node", "State", "Rule", "Commands", "Replay", "Reason", box=None, pad_edge=False)
    for file, result in replayed.items():
        record = result.record
        table.add_row(
            Path(file).name,
            time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(record.wall_s)),
            record.view.node,
            record.situation or "-",
            record.rule or "-",
            ", ".join(command_names(record.commands)) or "-",
            Text("DIFFERENT", "bold red") if result.differences else Text("same", "green"),
            Text(record.sentence),
        )
    console().print(table)
    for file, result in replayed.items():
        for difference in result.differences:
            echo(f"{file}: {difference}")
    echo(f"{len(replayed)} replayed, {_count_different(replayed)} different")


def _show_json(replayed: dict[str, Replayed], unreadable: list[str]) -> None:
    echo_json(
        {
            "replayed": len(replayed),
            "different": _count_different(replayed),
            "unreadable": unreadable,
            "records": [_as_json(file, result) for file, result in replayed.items()],
        }
    )


def _count_different(replayed: dict[str, Replayed]) -> int:
    return sum(bool(result.differences) for result in replayed.values())


def _as_json(file: str, replayed: Replayed) -> dict[str, object]:
    record = replayed.record
    decision = replayed.decision
    return {
        "file": file,
        "wall_s": record.wall_s,
        "version": record.version,
        "node": record.view.node,
        "group": record.view.group.name,
        "situation": record.situation,
        "rule": record.rule,
        "sentence": record.sentence,
        "commands": to_json(record.commands),
        "now": {
            "situation": decision.situation,
            "rules": [{"concern": rule.resource, "name": rule.name, "sentence": rule.sentence} for rule in decision.rules],
            "sentence": decision.reason,
            "commands": to_json(decision.commands),
        },
        "differences": replayed.differences,
    }

"""`quorate files` lists, prints or writes the units, alerting rules, dashboards and examples that are installed with quorate."""

from __future__ import annotations

import os
import sys
from pathlib import Path, PurePosixPath
from typing import Annotated

import typer

from agent.cli.errors import Refused
from agent.cli.options import echo, echo_stderr
from agent.toolkit import shipped
from agent.toolkit.errors import UsageError
lazy from agent.setup.atomic_files import has_text, write_if_changed

UNITS_PREFIX = "/opt/quorate"
"""The installation prefix that the systemd units refer to."""

app = typer.Typer()


@app.command()
def files(
    name: Annotated[str, typer.Argument(metavar="[PATH]", help="A file or directory of the list.", show_default=False)] = "",
    to: Annotated[Path | None, typer.Option("--to", metavar="DIRECTORY", help="Write the file, or the directory's contents, here.")] = None,
    *,
    force: Annotated[bool, typer.Option("--force", help="Replace files that differ, and keep a copy of each.")] = False,
) -> None:
    """List, print or write the files that come with quorate.

    These are the systemd units, alerting rules, dashboards, Ansible role and example configurations, under their paths in the repository.
    Without --to, a directory is listed and a file is printed. If an existing file differs, nothing is written and the exit code is 1.

    Example: quorate files config/systemd --to /etc/systemd/system
    """
    shipped_paths = shipped.paths_below(shipped.directory())
    requested = PurePosixPath(name)
    selected = [path for path in shipped_paths if path.is_relative_to(requested)]
    if not selected:
        raise UsageError(f"quorate has no file or directory {name}; to list them, run: quorate files")
    is_file = requested in shipped_paths
    if to is not None:
        _write({to / path.relative_to(requested.parent if is_file else requested): _text(path) for path in selected}, force=force)
        if any(path.suffix == ".service" for path in selected) and sys.prefix != UNITS_PREFIX:
            echo_stderr(f"warning: the units start {UNITS_PREFIX}/bin/quorate, but this quorate is in {sys.prefix}; adjust each Exec line")
    elif is_file:
        typer.echo(_text(requested).encode(), nl=False)
    else:
        for path in selected:
            echo(str(path))


def _text(path: PurePosixPath) -> str:
    return (shipped.directory() / path).read_text()


def _write(texts: dict[Path, str], *, force: bool) -> None:
    differing = [str(path) for path, text in texts.items() if os.path.lexists(path) and not has_text(path, text)]
    if differing and not force:
        raise Refused(f"nothing was written, because these files exist and differ: {', '.join(differing)}. To replace them, add --force")
    for path, text in texts.items():
        echo(write_if_changed(path, text, 0o644))

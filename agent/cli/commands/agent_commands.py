"""The daemons `quorate agent` and `quorate watchdog`, and `quorate demo`. Each is imported only when it is run."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Annotated

import typer

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.options import ConfigOption, NodeOption, Output, OutputOption, require_configuration
lazy from agent.daemon.app import App, run_agent
lazy from agent.demo.demo import run as run_demo

app = typer.Typer()


@app.command()
def agent(
    config: ConfigOption = DEFAULT_FILE,
    node: NodeOption = None,
    *,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only load the configuration, secrets and certificates. Exits 78 if one is unusable.")
    ] = False,
) -> None:
    """Run this node's agent in the foreground.

    Run it as the PostgreSQL user, or as root with postgres.os_user set. The kernel fence needs CAP_NET_ADMIN; a VIP needs CAP_NET_ADMIN and
    CAP_NET_RAW.

    Example: quorate agent --config /etc/quorate/quorate.yaml --node pg1
    """
    if not os.environ.get("QUORATE_CONFIG_FALLBACK"):
        require_configuration(config)
    if dry_run:
        typer.echo(f"the agent of {App(config, node).dry_run()} would start")
        return
    raise typer.Exit(run_agent(config, node))


@app.command(context_settings={"allow_extra_args": True, "ignore_unknown_options": True}, add_help_option=False)
def watchdog(context: typer.Context) -> None:
    """Run this node's watchdog in the foreground.

    Example: quorate watchdog --help
    """
    # The watchdog's process must not import anything else. `agent.__main__` ensures that, so replace this process with a new one.
    os.execv(sys.executable, [sys.executable, "-P", "-m", "agent", "watchdog", *context.args])  # noqa: S606 - no shell, by design


@app.command()
def demo(
    pg_bin: Annotated[
        Path | None,
        typer.Option(
            "--pg-bin", metavar="DIRECTORY", help="Directory with the PostgreSQL binaries to use (initdb, pg_ctl, …).", show_default=False
        ),
    ] = None,
    output: OutputOption = Output.TABLE,
    *,
    watch: Annotated[bool, typer.Option("--watch", help="Keep the group running afterwards, for the web UI and for drills.")] = False,
) -> None:
    """Demonstrate a failover on this machine.

    Starts a throwaway primary and two standbys, kills the primary, and prints what happens.

    Example: quorate demo --watch
    """
    raise typer.Exit(run_demo(pg_bin, watch=watch, output=output.value))

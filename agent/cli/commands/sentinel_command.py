"""`quorate sentinel-event`, which a Sentinel runs as its notification-script and as its client-reconfig-script.

A notification-script gets two arguments, an event and its text. A client-reconfig-script gets seven: MASTER ROLE STATE FROM-IP FROM-PORT
TO-IP TO-PORT. Sentinel retries a script up to ten times if it exits with 1, and never if it exits with 2 or more. It kills a script after
60 s.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from agent.cli.api_client import client_of
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.options import echo, echo_stderr, load_configuration, local_node
from agent.toolkit.errors import UsageError

EXIT_RETRY = 1
EXIT_NO_RETRY = 2
RECONFIG_ARG_COUNT = 7
EVENT_ARG_COUNT = 2

app = typer.Typer()


def parse_event(args: list[str]) -> tuple[str, str]:
    """Return the master that the event is about ("" if it is about the Sentinel itself) and the message to log.

    Raises UsageError if the arguments are not in one of Sentinel's formats.
    """
    if len(args) == RECONFIG_ARG_COUNT:
        master, role, _, from_host, from_port, to_host, to_port = args
        return master, f"Sentinel ({role}) is moving {master} from {from_host}:{from_port} to {to_host}:{to_port}"
    if len(args) == EVENT_ARG_COUNT and args[0][:1] in {"+", "-"}:
        return master_name_in(*args), f"Sentinel: {args[0]} {args[1]}"
    raise UsageError(
        "expected the arguments that Sentinel passes to its scripts: EVENT TEXT, or MASTER ROLE STATE and the old and new address"
    )


def master_name_in(event: str, text: str) -> str:
    """Return the master's name in an event's text, or "" if it has none, as for a new epoch.

    The formats are `master NAME …`, `slave … @ NAME …` and `NAME ip port ip port`.
    """
    subject, separator, master_part = text.partition(" @ ")
    if separator:
        return master_part.partition(" ")[0]
    if subject.startswith("master ") or event == "+switch-master":
        return subject.removeprefix("master ").partition(" ")[0]
    return ""


@app.command("sentinel-event", context_settings={"ignore_unknown_options": True, "help_option_names": ["--help"]}, no_args_is_help=True)
def sentinel_event(
    words: Annotated[list[str], typer.Argument(metavar="ARGUMENTS...", help="The arguments from Sentinel.", show_default=False)],
    config: Annotated[
        Path, typer.Option("--config", envvar="QUORATE_CONFIG", metavar="FILE", help="The configuration file.")
    ] = DEFAULT_FILE,
    node: Annotated[str | None, typer.Option("--node", metavar="NODE", help="This node's name.", show_default=False)] = None,
    token_file: Annotated[
        Path | None,
        typer.Option("--token-file", envvar="QUORATE_TOKEN_FILE", metavar="FILE", help="File with the API token.", show_default=False),
    ] = None,
) -> None:
    """Forward a Redis Sentinel event to this node's agent.

    In sentinel.conf, set notification-script and client-reconfig-script to a script with the line `exec quorate sentinel-event "$@"`.

    Example: quorate sentinel-event +switch-master "mymaster 192.0.2.21 6379 192.0.2.22 6379"
    """
    master, sentence = parse_event(words)
    configuration = load_configuration(config)
    node_name = local_node(configuration, node)
    try:
        client_of(configuration, node_name, token_file).only(node_name).post(
            "/api/v1/sentinel-event", {"master": master, "sentence": sentence[:300]}, expires=False
        )
    except NoAgentReachable as error:
        echo_stderr(f"quorate: {error}")
        raise typer.Exit(EXIT_RETRY) from None
    except Refused as error:
        echo_stderr(f"quorate: {error}")
        raise typer.Exit(EXIT_NO_RETRY) from None
    echo(sentence)

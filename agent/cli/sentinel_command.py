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
from agent.cli.errors import NobodyAnswered, Refused
from agent.cli.options import load_configuration, note, own_node, say
from agent.toolkit.errors import UsageError

AGAIN = 1
NEVER_AGAIN = 2
RECONFIG_WORDS = 7
EVENT_WORDS = 2

app = typer.Typer()


def told(words: list[str]) -> tuple[str, str]:
    """Return the master that the event is about ("" if it is about the Sentinel itself) and the message to log.

    Raises UsageError if the arguments are not in one of Sentinel's formats.
    """
    if len(words) == RECONFIG_WORDS:
        master, role, _, from_host, from_port, to_host, to_port = words
        return master, f"Sentinel ({role}) is moving {master} from {from_host}:{from_port} to {to_host}:{to_port}"
    if len(words) == EVENT_WORDS and words[0][:1] in {"+", "-"}:
        return master_in(*words), f"Sentinel: {words[0]} {words[1]}"
    raise UsageError(
        "expected the arguments that Sentinel passes to its scripts: EVENT TEXT, or MASTER ROLE STATE and the old and new address"
    )


def master_in(event: str, text: str) -> str:
    """Return the master's name in an event's text, or "" if it has none, as for a new epoch.

    The formats are `master NAME …`, `slave … @ NAME …` and `NAME ip port ip port`.
    """
    about, at, owner = text.partition(" @ ")
    if at:
        return owner.partition(" ")[0]
    if about.startswith("master ") or event == "+switch-master":
        return about.removeprefix("master ").partition(" ")[0]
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
    master, sentence = told(words)
    configuration = load_configuration(config)
    own = own_node(configuration, node)
    try:
        client_of(configuration, own, token_file).only(own).post("/api/v1/sentinel-event", {"master": master, "sentence": sentence[:300]})
    except NobodyAnswered as error:
        note(f"quorate: {error}")
        raise typer.Exit(AGAIN) from None
    except Refused as error:
        note(f"quorate: {error}")
        raise typer.Exit(NEVER_AGAIN) from None
    say(sentence)

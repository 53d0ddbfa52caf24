"""`quorate switchover`, `pause` and `resume`: an operator's own intents, recorded with who and why. The group's leader decides about them.

The command waits and shows what happens until the intent has ended. Exit 0 done, 1 refused or out of time, 3 nobody can tell.

`quorate restart`: a member's service anew, for a setting that needs it, without an outage: who leads hands the lead over first. `quorate
leave`: what quorate did to this host's server and kernel is undone, and the server runs on.
"""

from __future__ import annotations

import asyncio
import contextlib
import getpass
import json
import os
import socket
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated

import typer

from agent.cli.options import Asked, GroupArgument, NobodyAnswered, Output, Refused, asking, note, own_node, refuse_unknown, say, say_json
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import has_passed

if TYPE_CHECKING:
    from agent.cli.api_client import ApiClient
    from agent.configuration.model import Configuration
    from agent.coordination.intents import StoredIntent
    from agent.reporting.status import GroupStatus

POLL_S = 0.25
WAIT_S = 120.0
"""Longer than the core lets an intent live: it always ends before."""

app = typer.Typer()

ReasonOption = Annotated[str, typer.Option("--reason", "-r", metavar="TEXT", help="Why; recorded with who.")]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask whether you are sure.")]
NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Return when the intent is recorded.")]


@dataclass(frozen=True, slots=True)
class Order:
    """What is to be recorded, and how the command behaves."""

    kind: str
    group: str
    node: str | None
    reason: str
    question: str
    yes: bool
    wait: bool


@asking(app)
def switchover(
    group: GroupArgument,
    to: Annotated[str | None, typer.Option("--to", metavar="NODE", help="The new leader; else the best.", show_default=False)] = None,
    reason: ReasonOption = "",
    *,
    asked: Asked,
    yes: YesOption = False,
    no_wait: NoWaitOption = False,
) -> None:
    """Have another member lead.

    The leader stops cleanly, nothing is lost, the new one takes over.

    Example: quorate switchover pg-main --to pg2 --reason "kernel update of pg1"
    """
    question = f"Switch {group} over to {to or 'the best other member'}? Its clients are cut off for a moment."
    order = Order("switchover", group, to, reason, question, yes=yes, wait=not no_wait)
    carry_out(order, asked.configuration(), asked)


@asking(app)
def pause(group: GroupArgument, reason: ReasonOption = "", *, asked: Asked, yes: YesOption = False, no_wait: NoWaitOption = False) -> None:
    """Pause a group: no failover until resume.

    Example: quorate pause pg-main --reason "storage work until 15:00"
    """
    question = f"Pause {group}? Until it is resumed nothing fails over, whatever happens."
    order = Order("pause", group, None, reason, question, yes=yes, wait=not no_wait)
    carry_out(order, asked.configuration(), asked)


@asking(app)
def resume(group: GroupArgument, reason: ReasonOption = "", *, asked: Asked, no_wait: NoWaitOption = False) -> None:
    """Resume a paused group.

    Example: quorate resume pg-main
    """
    order = Order("resume", group, None, reason, "", yes=True, wait=not no_wait)
    carry_out(order, asked.configuration(), asked)


def carry_out(order: Order, configuration: Configuration, asked: Asked) -> None:
    """Record it and see it to its end. Raises typer.Exit when it was refused."""
    refuse_unknown("group", order.group, configuration.groups)
    _known_member(configuration, order)
    client = asked.client(configuration)
    if order.kind == "switchover":
        with contextlib.suppress(NobodyAnswered):  # the request itself reports that
            for warning in _status(client, order.group).warnings:
                note(f"warning: {warning}")
    if not order.yes and sys.stdin.isatty() and not _agrees(order.question):
        raise Refused("nothing was done")
    wish = {"kind": order.kind, "group": order.group, "node": order.node, "who": who(), "why": order.reason}
    answer = client.post("/api/v1/intents", wish)
    identity = str(json.loads(answer.body)["identity"])
    note(f"{order.kind} of {order.group} is recorded at {answer.node} as {identity}")
    if not order.wait:
        _report(order, asked.output, identity, None)
        return
    _report(order, asked.output, identity, _wait(client, order.group, identity))


def _agrees(question: str) -> bool:
    """Ask the person; beside the answer, so that standard output stays the command's own (typer's question leaves a blank there)."""
    typer.echo(f"{question} [y/N]: ", nl=False, err=True)
    typed = sys.stdin.readline()
    if not typed:
        raise typer.Abort
    return typed.strip().lower() in {"y", "yes"}


def _known_member(configuration: Configuration, order: Order) -> None:
    from agent.configuration.wording import nearest  # noqa: PLC0415 - slow; only when a command runs

    members = configuration.groups[order.group].members
    if order.node is not None and order.node not in members:
        raise UsageError(
            f"--to {order.node}: no member of {order.group}{nearest(order.node, members)}; members: {', '.join(sorted(members))}"
        )


def who() -> str:
    """The person as far as this host knows: under sudo the one who called it."""
    try:
        user = os.environ.get("SUDO_USER") or getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"


def _wait(client: ApiClient, group: str, identity: str) -> StoredIntent:
    """Poll until the intent has ended, and say each change that is seen. Raises NobodyAnswered when nobody can tell."""
    from agent.coordination.intents import StoredIntent  # noqa: PLC0415 - slow; only when a command runs

    shown, silence, clock = "", "", SystemClock()
    end = clock.now().after(WAIT_S)
    while not has_passed(end, clock.now()):
        try:
            intent = client.read(StoredIntent, f"/api/v1/intents/{group}/{identity}")
            if intent.outcome is not None:
                return intent
            status = _status(client, group)
            seen = f"leader {status.leader or 'nobody'}, epoch {status.epoch}: {status.situation.replace('_', ' ')}"
        except NobodyAnswered as error:
            seen = silence = str(error)
        if seen != shown:
            note(f"  {seen}")
            shown = seen
        time.sleep(POLL_S)
    raise NobodyAnswered(silence or f"the intent has not ended within {WAIT_S:.0f} s")


def _status(client: ApiClient, group: str) -> GroupStatus:
    from agent.reporting.status import GroupStatus  # noqa: PLC0415 - slow; only when a command runs

    return client.read(GroupStatus, f"/api/v1/groups/{group}")


def _report(order: Order, output: Output, identity: str, ended: StoredIntent | None) -> None:
    outcome = "recorded" if ended is None or ended.outcome is None else ended.outcome.value
    sentence = "" if ended is None else ended.sentence
    if output is Output.JSON:
        say_json({"identity": identity, "group": order.group, "kind": order.kind, "outcome": outcome, "sentence": sentence})
    else:
        say(f"{outcome}: {sentence}" if sentence else outcome)
    if outcome not in {"recorded", "done"}:
        raise typer.Exit(1)


@asking(app, prints=False)
def restart(
    group: GroupArgument,
    member: Annotated[str | None, typer.Argument(metavar="[MEMBER]", help="Whose service; this node's if not given.")] = None,
    reason: ReasonOption = "",
    *,
    asked: Asked,
    yes: YesOption = False,
) -> None:
    """Restart a member's service, for a setting that needs it.

    If it leads, another member takes the lead first. In a pause nothing is restarted: do it by hand, and it comes back as it was.

    Example: quorate restart pg-main pg2 --reason "max_connections"
    """
    configuration = asked.configuration()
    refuse_unknown("group", group, configuration.groups)
    name = member or own_node(configuration, asked.node)
    if name not in configuration.groups[group].members:
        raise UsageError(f"{name}: no member of {group}; members: {', '.join(sorted(configuration.groups[group].members))}")
    client = asked.client(configuration)
    seen = _status(client, group)
    if seen.paused:
        raise Refused(f"{group} is paused: restart the service by hand, and it comes back as it was")
    if seen.leader == name:
        question = f"{name} leads {group}. Have another member lead first?"
        order = Order("switchover", group, None, reason, question, yes=yes, wait=True)
        carry_out(order, configuration, asked)
    there = client.only(name)
    _await(there, group, lambda status: _is_well(status, name), f"{name} to stand by")
    there.post(f"/api/v1/groups/{group}/restart", {"who": who(), "why": reason})
    note(f"{name} restarts its service")
    _await(there, group, lambda status: not status.restart_wanted and _is_well(status, name), f"{name} to come back")
    say(f"done: the service of {name} was restarted and stands by")


def _is_well(status: GroupStatus, name: str) -> bool:
    return any(member.name == name and member.state.value == "standby" and member.receiving for member in status.members)


def _await(client: ApiClient, group: str, condition: Callable[[GroupStatus], bool], what: str) -> None:
    """Poll until it is so. Raises NobodyAnswered after WAIT_S."""
    clock = SystemClock()
    end = clock.now().after(WAIT_S)
    while not condition(_status(client, group)):
        if has_passed(end, clock.now()):
            raise NobodyAnswered(f"waited {WAIT_S:.0f} s for {what}: see `quorate status {group}`")
        time.sleep(POLL_S)


@asking(app, prints=False)
def leave(group: GroupArgument, *, asked: Asked) -> None:
    """Hand this host's server back to you, without an outage.

    First `quorate pause GROUP`, then end quorate's agent and watchdog on every host (`systemctl stop quorate.target`), then
    this on each, as the agent's user.

    Example: quorate leave pg-main
    """
    from actions.base import ActionError  # noqa: PLC0415 - slow; only when a command runs
    from agent.cli.api_client import client_of  # noqa: PLC0415 - the same
    from agent.configuration.group_spec import group_spec_of  # noqa: PLC0415 - the same
    from agent.engines.parts import parts_of  # noqa: PLC0415 - the same
    from agent.group.fences.kernel_lease import take_away  # noqa: PLC0415 - the same

    configuration = asked.configuration()
    refuse_unknown("group", group, configuration.groups)
    name = own_node(configuration, asked.node)
    if name not in configuration.groups[group].members:
        raise UsageError(f"{name} is no member of {group}")
    hand_back = None if configuration.groups[group].is_led_elsewhere else parts_of(configuration, group).hand_back
    if hand_back is None:
        raise Refused(f"{group} is no Postgres group: end the agents in a pause, and take quorate's lines out of its configuration")
    try:
        client_of(configuration, name, asked.shown_token_file).only(name).get("/livez")
    except NobodyAnswered:
        pass
    else:
        end = "end agent and watchdog on every host (`systemctl stop quorate.target`)"
        raise Refused(f"the agent of {name} runs: `quorate pause {group}`, then {end}, then come again")
    table = take_away(configuration, group_spec_of(configuration, group), name)
    try:
        now = asyncio.run(hand_back(configuration, group, name))
    except ActionError as error:
        raise Refused(str(error)) from None
    say(f"this host's server is yours again: {now}")
    say(f"what is left: {configuration.state_dir / name}, its slots whose names begin with quorate_, and quorate's keys in the coordinator")
    if table:
        say(f"as root, too: `nft delete table inet {table}`, if there is one: it lets everybody in, and only root may remove it")

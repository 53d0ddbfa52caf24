"""What the commands that change a group share: their options, the confirmation, the operator's name, and requests to the leader."""

from __future__ import annotations

import getpass
import json
import os
import socket
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.errors import NobodyAnswered
from agent.cli.options import note
from agent.coordination.intents import StoredIntent
from agent.reporting import client_access
from agent.reporting.client_access import client_problem, needs_operator
from agent.reporting.status import GroupStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import has_passed
from agent.toolkit.words import without_controls

if TYPE_CHECKING:
    from agent.configuration.model import Configuration

POLL_S = 0.25
WAIT_S = 120.0
"""Longer than an agent keeps a request open, so that the command sees the outcome."""

ReasonOption = Annotated[str, typer.Option("--reason", "-r", metavar="TEXT", help="Reason, recorded with your user name.")]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
DetachOption = Annotated[bool, typer.Option("--detach", help="Return as soon as the job has started.")]


def submit_intent(client: ApiClient, kind: str, group: str, node: str | None, reason: str) -> str:
    """Submit an operator request and return its ID."""
    answer = client.post("/api/v1/intents", {"kind": kind, "group": group, "node": node, "who": who(), "why": reason})
    identity = str(json.loads(answer.body)["identity"])
    note(f"submitted the {kind} request for {group} to {answer.node} (ID {identity})")
    return identity


def agrees(question: str) -> bool:
    return prompt(f"{question} [y/N]").lower() in {"y", "yes"}


def prompt(question: str) -> str:
    """Ask on standard error, so that standard output holds only the result. typer's own prompt writes a blank there."""
    typer.echo(f"{without_controls(question)}: ", nl=False, err=True)
    typed = sys.stdin.readline()
    if not typed:
        raise typer.Abort
    return typed.strip()


def refuse_stranger(configuration: Configuration, group: str, node: str, option: str) -> None:
    """Raise UsageError, suggesting the closest name, unless the node is a member. The message begins with `option`."""
    from agent.configuration.wording import did_you_mean  # noqa: PLC0415 - slow, and not always needed

    members = configuration.groups[group].members
    if node not in members:
        raise UsageError(f"{option}{node} is not a member of {group}{did_you_mean(node, members)}; members: {', '.join(sorted(members))}")


def who() -> str:
    """Return the operator as user@host. Under sudo, this is the user who ran sudo."""
    try:
        user = os.environ.get("SUDO_USER") or getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"


def follow_intent(
    client: ApiClient, group: str, identity: str, interrupted: Callable[[], bool] = lambda: False, label: str = ""
) -> StoredIntent | None:
    """Poll until the request has finished, and print each change after `label`.

    Return the finished request, or None after an interrupt. Raises NoAgentReachable on timeout.
    """
    shown = ""
    silence = ""
    clock = SystemClock()
    end = clock.now().after(WAIT_S)
    while not has_passed(end, clock.now()):
        if interrupted():
            return None
        try:
            intent = client.read(StoredIntent, f"/api/v1/intents/{group}/{identity}")
            if intent.outcome is not None:
                return intent
            status = group_status(client, group)
            seen = f"{status.sentence} (leader: {status.leader or 'none'}, epoch {status.epoch})"
        except NobodyAnswered as error:
            seen = silence = str(error)
        if seen != shown:
            note(f"  {label}{seen}")
            shown = seen
        time.sleep(POLL_S)
    raise NobodyAnswered(silence or f"the request did not finish within {WAIT_S:.0f} s. See: quorate status {group}")


def await_clients(
    client: ApiClient,
    group: str,
    before: GroupStatus | None,
    wanted_leader: str | None,
    *,
    has_routing: bool = False,
    interrupted: Callable[[], bool] = lambda: False,
    label: str = "",
) -> tuple[GroupStatus, str]:
    """Wait until clients can use the group, and return its last status and any remaining problem. Raises NoAgentReachable.

    `before` is the status before a switchover, after which another member must lead. `has_routing` matters only for Sentinel.
    """
    clock = SystemClock()
    end = clock.now().after(client_access.VERIFY_TIMEOUT_S)
    shown = ""
    while True:
        is_late = interrupted() or has_passed(end, clock.now())
        try:
            status = group_status(client, group)
            if status.sentinels and status.leader is not None and has_routing:  # these agents do not share the state of their routing
                status = group_status(client.only(status.leader), group)
        except NobodyAnswered as error:
            if is_late:
                raise
            problem = str(error)
        else:
            problem = client_problem(status, None if before is None else before.leader)
            is_reelected = before is not None and status.leader == before.leader and (status.epoch or 0) > (before.epoch or 0)
            if not problem and wanted_leader not in (None, status.leader):
                return status, f"{status.leader} is the leader instead of {wanted_leader}"
            if not problem or is_late or is_reelected or needs_operator(status):
                return status, problem
        if problem != shown:
            note(f"  {label}waiting: {problem}")
            shown = problem
        time.sleep(POLL_S)


def warn_of_switchover(status: GroupStatus) -> bool:
    """Print the group's warnings, and return whether a switchover would lose writes."""
    for warning in status.warnings:
        note(f"warning: {warning}")
    if status.sentinels and status.switchover_loses_writes is None:
        note("warning: a switchover loses about 10 s of acknowledged writes, because the agent is too old to pause them. Upgrade it")
        return True
    return bool(status.switchover_loses_writes)


def group_status(client: ApiClient, group: str) -> GroupStatus:
    return client.read(GroupStatus, f"/api/v1/groups/{group}")

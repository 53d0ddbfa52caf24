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
from agent.cli.errors import NoAgentReachable
from agent.cli.options import echo_stderr
from agent.coordination.intents import StoredIntent
from agent.reporting import client_access
from agent.reporting.client_access import client_problem, needs_operator
from agent.reporting.status import GroupStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import has_passed
from agent.toolkit.text import without_controls

if TYPE_CHECKING:
    from agent.configuration.model import Configuration

POLL_S = 0.25
REQUEST_TIMEOUT_S = 120.0
"""Longer than an agent keeps a request open, so that the command sees the outcome."""

ReasonOption = Annotated[str, typer.Option("--reason", "-r", metavar="TEXT", help="Reason, recorded with your user name.")]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
DetachOption = Annotated[bool, typer.Option("--detach", help="Return as soon as the job has started.")]


def submit_intent(client: ApiClient, kind: str, group: str, node: str | None, reason: str) -> str:
    """Submit an operator request and return its ID."""
    response = client.post("/api/v1/intents", {"kind": kind, "group": group, "node": node, "who": operator_name(), "why": reason})
    identity = str(json.loads(response.body)["identity"])
    echo_stderr(f"submitted the {kind} request for {group} to {response.node} (ID {identity})")
    return identity


def confirm(question: str) -> bool:
    return prompt(f"{question} [y/N]").lower() in {"y", "yes"}


def prompt(question: str) -> str:
    """Print the question on standard error, and return the line that the operator types.

    Standard output must hold only the command's result, and typer's own prompt function writes a space to it.
    """
    typer.echo(f"{without_controls(question)}: ", nl=False, err=True)
    typed = sys.stdin.readline()
    if not typed:
        raise typer.Abort
    return typed.strip()


def require_member(configuration: Configuration, group: str, node: str, option: str) -> None:
    """Raise UsageError, suggesting the closest name, unless the node is a member. The message begins with `option`."""
    from agent.configuration.parsing.error_messages import did_you_mean  # noqa: PLC0415 - slow, and not always needed

    members = configuration.groups[group].members
    if node not in members:
        raise UsageError(f"{option}{node} is not a member of {group}{did_you_mean(node, members)}; members: {', '.join(sorted(members))}")


def operator_name() -> str:
    """Return the operator as user@host. Under sudo, this is the user who ran sudo."""
    try:
        user = os.environ.get("SUDO_USER") or getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"


def follow_intent(
    client: ApiClient, group: str, identity: str, is_interrupted: Callable[[], bool] = lambda: False, label: str = ""
) -> StoredIntent | None:
    """Poll until the request has finished, and print each change after `label`.

    Return the finished request, or None after an interrupt. Raises NoAgentReachable on timeout.
    """
    last_line = ""
    last_error = ""
    clock = SystemClock()
    deadline = clock.now().after(REQUEST_TIMEOUT_S)
    while not has_passed(deadline, clock.now()):
        if is_interrupted():
            return None
        try:
            intent = client.read(StoredIntent, f"/api/v1/intents/{group}/{identity}")
            if intent.outcome is not None:
                return intent
            status = group_status(client, group)
            line = f"{status.sentence} (leader: {status.leader or 'none'}, epoch {status.epoch})"
        except NoAgentReachable as error:
            line = last_error = str(error)
        if line != last_line:
            echo_stderr(f"  {label}{line}")
            last_line = line
        time.sleep(POLL_S)
    raise NoAgentReachable(last_error or f"the request did not finish within {REQUEST_TIMEOUT_S:.0f} s. See: quorate status {group}")


def await_clients(
    client: ApiClient,
    group: str,
    before: GroupStatus | None,
    expected_leader: str | None,
    *,
    has_routing: bool = False,
    is_interrupted: Callable[[], bool] = lambda: False,
    label: str = "",
) -> tuple[GroupStatus, str]:
    """Wait until clients can use the group, and return its last status and any remaining problem.

    For a switchover, `before` is the group's earlier status, and a different member must have become the leader. `has_routing` says whether
    the group has client routing, and matters only for Sentinel groups. Raises NoAgentReachable.
    """
    clock = SystemClock()
    deadline = clock.now().after(client_access.VERIFY_TIMEOUT_S)
    last_line = ""
    while True:
        is_last_attempt = is_interrupted() or has_passed(deadline, clock.now())
        try:
            status = group_status(client, group)
            if status.sentinels and status.leader is not None and has_routing:  # these agents do not share the state of their routing
                status = group_status(client.only(status.leader), group)
        except NoAgentReachable as error:
            if is_last_attempt:
                raise
            problem = str(error)
        else:
            problem = client_problem(status, None if before is None else before.leader)
            is_reelected = before is not None and status.leader == before.leader and (status.epoch or 0) > (before.epoch or 0)
            if not problem and expected_leader not in (None, status.leader):
                return status, f"{status.leader} is the leader instead of {expected_leader}"
            if not problem or is_last_attempt or is_reelected or needs_operator(status):
                return status, problem
        if problem != last_line:
            echo_stderr(f"  {label}waiting: {problem}")
            last_line = problem
        time.sleep(POLL_S)


def warn_of_switchover(status: GroupStatus) -> bool:
    """Print the group's warnings, and return whether a switchover would lose writes."""
    for warning in status.warnings:
        echo_stderr(f"warning: {warning}")
    if status.sentinels and status.switchover_loses_writes is None:
        echo_stderr("warning: a switchover loses about 10 s of acknowledged writes, because the agent is too old to pause them. Upgrade it")
        return True
    return bool(status.switchover_loses_writes)


def group_status(client: ApiClient, group: str) -> GroupStatus:
    return client.read(GroupStatus, f"/api/v1/groups/{group}")

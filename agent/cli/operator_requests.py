"""What the commands that change a group share: their options, the confirmation, the operator's name, and requests to the leader."""

from __future__ import annotations

import getpass
import json
import os
import socket
import sys
from dataclasses import dataclass
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient, Seen
from agent.cli.errors import NoAgentReachable
from agent.cli.options import echo_stderr
from agent.coordination.intents import StoredIntent
from agent.decision.view import IntentKind
from agent.operations.requests import GroupRequest
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import UsageError
from agent.toolkit.text import without_controls
from agent.toolkit.threads import in_thread
lazy from agent.configuration.model import Configuration
lazy from agent.configuration.parsing.error_messages import did_you_mean

ReasonOption = Annotated[str, typer.Option("--reason", "-r", metavar="TEXT", help="Reason, recorded with your user name.")]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
DetachOption = Annotated[bool, typer.Option("--detach", help="Return as soon as the job has started.")]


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
    members = configuration.groups[group].members
    if node not in members:
        raise UsageError(f"{option}{node} is not a member of {group}{did_you_mean(node, members)}; members: {', '.join(sorted(members))}")


def operator_name() -> str:
    """Return the operator as user@host. Under sudo, this is the user who ran sudo."""
    try:
        user = os.environ.get("SUDO_USER") or getpass.getuser()
    except KeyError, OSError:
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"


class ChangePrinter:
    """Prints each progress line after `label`, unless it repeats the previous line."""

    def __init__(self, label: str = "") -> None:
        self._label = label
        self.last_line = ""

    def __call__(self, line: str) -> None:
        if line != self.last_line:
            echo_stderr(f"  {self._label}{line}")
            self.last_line = line


@dataclass(kw_only=True)
class ApiRequest(GroupRequest):
    """A request through the agents' API. `has_routing` says whether the group has client routing, and matters only with Sentinel."""

    unreachable_error = NoAgentReachable
    client: ApiClient
    reason: str = ""
    has_routing: bool = False
    seen: Seen | None = None

    async def submit(self, kind: IntentKind, node: str | None = None) -> None:
        body = {"kind": kind.value, "group": self.group, "node": node, "who": operator_name(), "why": self.reason}
        response = await in_thread(self.client.post, "/api/v1/intents", body, seen=self.seen)
        self.client = self.client.preferring(response.node)
        self.identity = str(json.loads(response.body)["identity"])
        echo_stderr(f"submitted the {kind.value} request for {self.group} to {response.node} (ID {self.identity})")

    async def _read_intent(self) -> StoredIntent:
        return await in_thread(self.client.read, StoredIntent, f"/api/v1/intents/{self.group}/{self.identity}")

    async def _show_pending(self) -> None:
        status = await in_thread(group_status, self.client, self.group)
        self.show(f"{status.sentence} (leader: {status.leader or 'none'}, epoch {status.epoch})")

    async def _read_status(self) -> GroupStatus:
        status = await in_thread(group_status, self.client, self.group)
        if status.sentinels and status.leader is not None and self.has_routing:  # these agents do not share the state of their routing
            return await in_thread(group_status, self.client.only(status.leader), self.group)
        return status


def warn_of_switchover(status: GroupStatus) -> None:
    for warning in status.warnings:
        echo_stderr(f"warning: {warning}")


def leadership(status: GroupStatus) -> Seen:
    """Return the state that a command names. It leaves out `paused`, so that several hosts may pause or resume a group at once."""
    return Seen({"leader": status.leader, "epoch": status.epoch}, f"/api/v1/groups/{status.name}")


def group_status(client: ApiClient, group: str) -> GroupStatus:
    return client.read(GroupStatus, f"/api/v1/groups/{group}")

"""A member's last error: the one message that says why it does not work. No I/O is done here.

It travels in the heartbeat and appears in `status`, `explain` and the web UI. No rule reads it. To report a new kind of error, raise
ActionError from a command, or set `ServiceView.error` in the engine's reader.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from actions.base import ActionAbandoned
from agent.decision.command import CommandResult, FollowLeader, PromoteService, RejoinService, Resource, StartService
from agent.decision.context import BACKOFF_MAX_S
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import clean

MAX_LENGTH = 300
FAILURE_RETENTION_S = BACKOFF_MAX_S + 5.0
"""How long a failure is reported once the service works. It exceeds the longest retry delay, so a repeated failure does not flicker."""
REPORTED_RESOURCES = frozenset({Resource.SERVICE, Resource.SETTINGS, Resource.HOOKS, Resource.REMOTE})
"""A lost race for the lease or a vote is routine, and VIPs and DNS records report their own errors."""
RECOVERY_COMMANDS = frozenset(kind.stored_as for kind in (StartService, FollowLeader, RejoinService, PromoteService))
"""Commands whose failure is irrelevant as soon as the service works."""
RUNNING_STATES = (ServiceState.PRIMARY, ServiceState.STANDBY)
_SHUTDOWN = re.compile(r"is shutting down|due to administrator command")
"""How a server that is stopped on purpose refuses a command. It may be the upstream, or be gone before the next poll."""


@dataclass(frozen=True, slots=True)
class Failure:
    """The most recent failure. `command` is the name of the command that failed; it is empty if the server exited with an error."""

    message: str
    at: Instant
    command: str = ""


def after_command(failure: Failure | None, finished: CommandResult, service: ServiceView, now: Instant) -> Failure | None:
    """Return the failure to report after a command has ended."""
    command = finished.command
    if finished.ok:
        return None if failure is not None and failure.command == command.stored_as else failure
    was_cancelled = finished.error is None or isinstance(finished.error, ActionAbandoned)
    has_server_died = service.state is ServiceState.DOWN and bool(service.error) and not isinstance(command, StartService | RejoinService)
    has_met_shutdown = service.is_stopping or _SHUTDOWN.search(finished.sentence) is not None
    if was_cancelled or has_server_died or has_met_shutdown or command.resource not in REPORTED_RESOURCES:
        return failure
    return Failure(finished.sentence, now, command.stored_as)


def after_poll(failure: Failure | None, previous: ServiceView, service: ServiceView, now: Instant, *, replicates: bool) -> Failure | None:
    """Return the failure to report after a poll of the service. `replicates` is True if a working standby of this engine streams."""
    if service.state is ServiceState.DOWN and service.error and (previous.state, previous.error) != (service.state, service.error):
        return Failure(service.error, now)
    if failure is None or service.state not in RUNNING_STATES:
        return failure
    is_working = service.state is ServiceState.PRIMARY or service.receiving or not replicates
    is_resolved = is_working and (failure.command in RECOVERY_COMMANDS or observer_elapsed_s(failure.at, now) >= FAILURE_RETENTION_S)
    return None if is_resolved or failure.command == StartService.stored_as else failure


def last_error(failure: Failure | None, service: ServiceView, coordinator_error: str) -> str:
    """Return the message to publish: the running server's current error, a coordinator error or the last failure, or "" if none."""
    if service.state in (ServiceState.HUNG, ServiceState.UNKNOWN):
        current = service.error or service.sentence
    else:
        current = "" if service.state is ServiceState.DOWN else service.error
    return clean(current or coordinator_error or ("" if failure is None else failure.message), MAX_LENGTH)

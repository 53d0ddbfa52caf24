"""What a member publishes as its last error, through a sequence of polls and commands."""

import pytest

from actions.base import ActionAbandoned, ActionError
from agent.decision.command import CastVote, Command, CommandResult, FollowLeader, RejoinMode, RejoinService, SetSyncNames, StartService
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.view import ServiceState, ServiceView
from agent.group.last_error import FAILURE_RETENTION_S, MAX_LENGTH, after_command
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant
from tests.unit.agent.node_harness import SPEC

START = StartService(1)
FOLLOW = FollowLeader(1, "pg2")
REJOIN = RejoinService(1, "pg2", RejoinMode.COPY)
FATAL = 'FATAL: directory "/ssd" does not exist'
EXITED = ServiceView(ServiceState.DOWN, error=FATAL)
IDLE = ServiceView(ServiceState.STANDBY)
STREAMING = ServiceView(ServiceState.STANDBY, receiving=True)


class Member:
    """Each step returns the last error as another node reads it from the heartbeat."""

    def __init__(self) -> None:
        self.runtime_state = GroupRuntimeState("pg1", "life-1", SPEC, HighWaterMark())
        self.now = Instant(10**11, 10**11)

    def published(self) -> str:
        return self.runtime_state.build_heartbeat(self.now).member.last_error

    def poll(self, service: ServiceView, after_s: float = 0.5) -> str:
        self.now = self.now.after(after_s)
        self.runtime_state.apply_service_poll(service, self.now)
        return self.published()

    def finish(self, command: Command, error: Exception | None = None) -> str:
        finished = CommandResult(command, error is None, str(error), 0.1, error)
        self.runtime_state.failure = after_command(self.runtime_state.failure, finished, self.runtime_state.service, self.now)
        return self.published()


def test_cause_of_a_crash_loop_is_reported_until_the_server_keeps_running() -> None:
    member = Member()
    for _ in range(2):
        assert member.poll(EXITED, FAILURE_RETENTION_S) == FATAL
        assert member.finish(FOLLOW, ActionError("the connection was closed")) == FATAL
        assert member.poll(ServiceView(ServiceState.STARTING, sentence="it is starting")) == FATAL
        assert member.finish(START) == FATAL
        assert member.poll(STREAMING) == FATAL
    assert member.poll(STREAMING, FAILURE_RETENTION_S) == ""


@pytest.mark.parametrize("command", [FOLLOW, REJOIN])
def test_a_failed_command_is_reported_until_it_succeeds_or_is_not_needed(command: Command) -> None:
    member = Member()
    member.finish(command, ActionError("no space"))
    assert member.poll(IDLE, 10 * FAILURE_RETENTION_S) == "no space"
    assert member.finish(command) == ""
    member.finish(command, ActionError("no space"))
    assert member.poll(STREAMING) == ""


@pytest.mark.parametrize(
    ("service", "error"),
    [
        (STREAMING, "connection failed: FATAL:  the database system is shutting down"),
        (STREAMING, "terminating connection due to administrator command"),
        (ServiceView(ServiceState.STARTING, is_stopping=True), "the connection was closed"),
    ],
)
def test_a_shutdown_is_no_error(service: ServiceView, error: str) -> None:
    member = Member()
    member.poll(service)
    member.finish(FOLLOW, ActionError(error))
    assert member.poll(ServiceView(ServiceState.DOWN)) == ""


def test_a_failed_rejoin_is_not_hidden_by_an_earlier_exit() -> None:
    member = Member()
    member.poll(EXITED)
    member.finish(REJOIN, ActionError("no space"))
    assert member.poll(EXITED) == "no space"


def test_failure_with_a_working_service_expires_unless_it_is_repeated() -> None:
    member = Member()
    primary = ServiceView(ServiceState.PRIMARY)
    member.finish(SetSyncNames(1, ()), ActionError("read-only file system"))
    assert [member.poll(primary, FAILURE_RETENTION_S - 1), member.poll(primary, 1)] == ["read-only file system", ""]


def test_routine_failures_are_not_errors() -> None:
    member = Member()
    assert member.finish(FOLLOW, ActionAbandoned("pg2 no longer leads")) == ""
    assert member.finish(CastVote(1, down=True, expected_index=0, evidence=""), ActionError("another vote came first")) == ""


def test_error_of_the_running_server_takes_precedence_while_it_lasts() -> None:
    member = Member()
    member.finish(START, ActionError("the port is in use"))
    assert member.poll(ServiceView(ServiceState.STARTING, error="loading")) == "loading"
    assert member.poll(IDLE) == ""
    assert member.poll(ServiceView(ServiceState.UNKNOWN, sentence="wrong password")) == "wrong password"


def test_a_coordinator_error_lasts_until_that_kind_of_request_succeeds() -> None:
    member = Member()
    member.runtime_state.note_request("heartbeat", "Permission denied")
    member.runtime_state.note_request("read")
    assert member.poll(STREAMING) == "Permission denied"
    member.runtime_state.note_request("heartbeat")
    assert member.published() == ""


def test_the_message_is_one_bounded_line_without_secrets() -> None:
    error = Member().finish(START, ActionError("invalid 'host=a password=hunter2'\n\x1b[2J" + "x" * 10_000))
    assert (error[:46], len(error)) == ("invalid 'host=a password=******** [2Jxxxxxxxxx", MAX_LENGTH)

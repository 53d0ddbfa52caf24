"""How a precondition is defined: a generator that tests it, with the `precondition` decorator, in a module of definitions/.

A test yields `passed`, `failed` or `unknown` for each of its subjects. If it yields nothing, it has passed, so one that finds nothing to
examine yields `unknown`, or has a `runs_while`. It must change nothing that clients could notice. An asynchronous test runs on the event
loop, where it must neither block nor import. An ordinary one runs in a thread.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Any, cast

from agent.configuration.model import Configuration, Group
from agent.decision.findings import FindingState
from agent.decision.preconditions import LoginFailure
from agent.decision.severity import Severity
from agent.decision.view import ServiceState, View
from agent.toolkit.clock import Clock
from agent.toolkit.threads import in_thread
lazy from agent.monitoring.scheduler import Scheduler
lazy from agent.node.parts import Parts
lazy from agent.reporting.status import StatusDocument

DEFAULT_INTERVAL_S = 20.0


class Scope(StrEnum):
    """Where a test runs, and what it may examine."""

    FILE = "file"
    """Once for each configuration, on any host. It examines only the configuration, and its `node` may be empty."""
    NODE = "node"
    """On every node."""
    VOTER = "voter"
    """For each group, on its members and witnesses."""
    MEMBER = "member"
    """For each group, on its members."""
    COMPARISON = "comparison"
    """For each group, when its status is built. It compares what the nodes have reported, and does no I/O."""
    DOCTOR = "doctor"
    """Only in `quorate doctor`, on any host. It examines the agents' status, or the coordinator."""

    @property
    def is_published(self) -> bool:
        """Whether the other nodes need the results, because they cannot determine them themselves."""
        return self not in (Scope.FILE, Scope.COMPARISON, Scope.DOCTOR)


@dataclass(frozen=True, slots=True)
class RunningAgent:
    """The agent in which a test runs."""

    parts: "Parts"  # noqa: UP037 - a dataclass would import it
    scheduler: "Scheduler"  # noqa: UP037 - a dataclass would import it
    configuration_path: Path
    environment: Mapping[str, str]
    history_error: Callable[[], str]
    """Returns why the history of availability was not saved, if the last attempt failed."""
    backup_problem: Callable[[str], str | None]
    """Returns why this member could not archive a group's WAL, or None if that has not been tested."""
    delivery_error: Callable[[str], str]
    """Returns why a notification channel did not accept its last message, if it did not."""


@dataclass(slots=True)
class Context:
    """The input of one precondition's test for one group, or for the node."""

    configuration: Configuration
    node: str
    clock: Clock
    group_name: str = ""
    agent: RunningAgent | None = None
    """None if a command runs the test, as before the first start."""
    memory: dict[str, Any] = field(default_factory=dict)
    """Whatever the test wants to keep until its next run."""
    statuses: Mapping[str, StatusDocument | str] = field(default_factory=dict)
    """In `quorate doctor`, each agent's status, or why it could not be read."""

    def once[T](self, build: Callable[[Context], T]) -> T:
        """Return the result of `build`, which is called once for each configuration."""
        configuration = self.configuration
        if self.memory.get(build.__name__, (None,))[0] is not configuration:
            self.memory[build.__name__] = configuration, build(self)
        return cast("T", self.memory[build.__name__][1])

    async def once_in_thread[T](self, build: Callable[[Context], T]) -> T:
        """The same for an asynchronous test, if `build` reads files or imports."""
        if self.memory.get(build.__name__, (None,))[0] is self.configuration:
            return self.once(build)
        return await in_thread(self.once, build)

    @property
    def group(self) -> Group:
        return self.configuration.groups[self.group_name]

    @property
    def view(self) -> View | None:
        """The view of the group's last decision. None outside an agent, and for a group that Sentinel fails over."""
        loop = None if self.agent is None else self.agent.parts.groups.get(self.group_name)
        return None if loop is None else loop.view

    @property
    def in_container(self) -> bool:
        """Whether the test runs in an agent that runs in a container."""
        return self.agent is not None and self.agent.parts.in_container

    @property
    def is_leader(self) -> bool:
        return (view := self.view) is not None and view.held_lease is not None

    @property
    def is_standby(self) -> bool:
        return (view := self.view) is not None and view.service.state is ServiceState.STANDBY

    @property
    def is_server_running(self) -> bool:
        """Without an agent, the server's state is unknown, and it is assumed to run."""
        return self.agent is None or self.is_standby or ((view := self.view) is not None and view.service.state is ServiceState.PRIMARY)


@dataclass(frozen=True, slots=True)
class Observation:
    """What one run of a test found for one subject. A field that is None has the value of the definition."""

    state: FindingState
    subject: str = ""
    sentence: str = ""
    member: str | None = None
    severity: Severity | None = None
    consequence: str | None = None
    remedy: str | None = None
    group: str = ""
    """The group that it concerns, if the test does not run for one group."""
    node: str = ""
    """The node that it concerns, if `doctor` runs the test for all of them."""
    is_testable: bool = True
    name: str = ""

    def named(self, name: str) -> Observation:
        """Report it under one of the definition's `names`."""
        return replace(self, name=name)


def passed(subject: str = "") -> Observation:
    return Observation(FindingState.PASSED, subject)


def unknown(subject: str, sentence: str) -> Observation:
    """The test could not run. `sentence` says why."""
    return Observation(FindingState.UNKNOWN, subject, sentence)


def untestable(subject: str, sentence: str) -> Observation:
    """The result can be unknown for ever in a working setup, so the group does not wait for a pass after an earlier failure."""
    return Observation(FindingState.UNKNOWN, subject, sentence, is_testable=False)


def failed(
    subject: str,
    sentence: str,
    *,
    member: str | None = None,
    severity: Severity | None = None,
    consequence: str | None = None,
    remedy: str | None = None,
    group: str = "",
    node: str = "",
) -> Observation:
    """The precondition does not hold. `sentence` is shown on every node, so it names the node that it is about."""
    return Observation(FindingState.FAILED, subject, sentence, member, severity, consequence, remedy, group, node)


Test = Callable[[Context], AsyncIterator[Observation] | Iterator[Observation]]
MemberTest = Callable[[Context, str], Awaitable[tuple[LoginFailure, ...]]]


@dataclass(frozen=True, slots=True)
class ResultName:
    """One of several names under which a test reports. A field that is None has the value of the definition."""

    name: str
    description: str
    """What must be true, for the manual."""
    applies: Callable[[Context], object] = lambda _: True
    """Whether it has a result in this run."""
    severity: Severity | None = None
    topic: str | None = None


@dataclass(frozen=True, slots=True)
class Precondition:
    """A precondition and its test. The name of the function is its stable name, and the docstring's first line says what must be true."""

    test: Test
    scope: Scope
    severity: Severity
    """Critical: the next failover would fail. Warning: it would be slower or lose something. Info: advice, which `status` does not show."""
    consequence: str
    """A clause that follows "so". It and the remedy are empty only if the sentence comes from elsewhere, and includes them."""
    remedy: str
    applies: Callable[[Context], object] = lambda _: True
    """Whether the configuration has anything to test. It is asked once for each configuration."""
    runs_while: Callable[[Context], object] = lambda _: True
    """Whether this node has to run the test now. If not, it has no result."""
    rules_out_successor: bool = False
    """Whether a critical failure makes a member unfit to lead: this node, unless the observation names another.

    Such a test is repeated before each planned change of leader.
    """
    compares_members: bool = False
    """Whether its verdict depends on what the other members have found. Before a planned change, a failure waits for their results."""
    on_request: MemberTest | None = None
    """Repeats the logins to one member when that asks for it (see login_requests.py)."""
    needs_agent: bool = False
    """Whether the test can run only in an agent."""
    only_in_check: bool = False
    """Whether only `config check --node` runs the test."""
    in_check: Severity | None = None
    """Critical: a failure of the node itself is an error in `config check`. Warning: that command shows it although it is advice."""
    in_doctor: Severity | None = None
    """Critical: `doctor` counts a failure as critical although it is advice. Info: it only suggests the remedy, and exits with 0."""
    topic: str = ""
    """The topic of its findings in `doctor`, if a release has called it something other than its name."""
    every_s: float = DEFAULT_INTERVAL_S
    """A test with a longer interval than the default is not repeated more often while it fails, which protects a rate limit."""
    confirm_s: float = 10.0
    """How long a failure must last before it counts. Meanwhile the test is repeated more often."""
    names: tuple[ResultName, ...] = ()
    """The names of its results, in place of the function's. One that applies and has no observation has passed.

    An observation that is not `named` has the first that applies, except that `unknown` without a subject has all of them.
    """

    @property
    def name(self) -> str:
        return self.test.__name__

    @property
    def result_names(self) -> tuple[ResultName, ...]:
        return self.names or (ResultName(self.name, self.description),)

    def for_name(self, name: str) -> Precondition:
        """Return the definition with only this one of its `names`, and with that name's severity and topic."""
        for entry in self.names:
            if entry.name == name:
                topic = self.topic if entry.topic is None else entry.topic
                return replace(self, names=(entry,), severity=entry.severity or self.severity, topic=topic)
        return self

    @property
    def description(self) -> str:
        return (self.test.__doc__ or "").partition("\n")[0]


def precondition(scope: Scope, severity: Severity, *, consequence: str, remedy: str, **options: Any) -> Callable[[Test], Precondition]:
    """Turn a test into a precondition. `options` are the other fields of `Precondition`."""
    return lambda test: Precondition(test, scope, severity, consequence, remedy, **options)

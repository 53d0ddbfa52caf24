"""The agent would start again, what is on its disk is in effect, and it can save its state."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from agent.configuration.engine_section import seen_from
from agent.configuration.host_needs import require_os_users
from agent.configuration.loader import digest_of, parse, read_text
from agent.configuration.model import Configuration
from agent.decision.severity import Severity
from agent.node.start_files import Need, StartFile, start_files
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.reloading_files import signature_of
from agent.toolkit.text import size_text
from agent.toolkit.threads import in_thread

MIN_FREE_BYTES = 16 << 20
"""The journal, the decision records and the history of checks grow to about 10 MiB."""
PROBE_BYTES = 8192
"""More than a file system stores inside an inode."""
FILE_TIMEOUT_S = 8.0
_EFFECTS = {
    Need.START: (Severity.CRITICAL, "its agent uses the previous contents, and would not start again"),
    Need.API: (Severity.CRITICAL, "its API refuses all connections after a start of its agent, also from load balancers and other agents"),
    Need.TOKENS: (Severity.WARNING, "its API accepts no token, so it takes no commands or alerts"),
    Need.PEERS: (Severity.WARNING, "it cannot take part in failsafe mode after an hour, or after a start of its agent"),
}


@dataclass(frozen=True, slots=True)
class _Edit:
    """A configuration file that has changed since it was loaded. It has either a configuration or a problem."""

    configuration: Configuration | None
    problem: str = ""


def _pending_edit(context: Context) -> _Edit | None:
    agent = context.agent
    assert agent is not None
    try:
        text = read_text(agent.configuration_path)
    except ConfigurationError as error:
        return _Edit(None, error.problems[0])
    if digest_of(text) == agent.parts.configuration_digest:
        return None
    return _validate(text, agent.configuration_path, context.node, tuple(agent.environment.items()))


@lru_cache(maxsize=1)
def _validate(text: str, path: Path, node: str, environment: tuple[tuple[str, str], ...]) -> _Edit:
    try:
        configuration = parse(text, path.name, dict(environment), skip_plugins=True)
    except ConfigurationError as error:
        return _Edit(None, error.problems[0])
    return _Edit(seen_from(configuration, node)) if node in configuration.nodes else _Edit(None, f"{path.name} has no node {node}")


def _start_files(context: Context) -> tuple[StartFile, ...]:
    return start_files(context.configuration, context.node)


def _obstacle(configuration: Configuration, node: str) -> str:
    """Return why an agent would not start on this host with a valid configuration, or an empty string."""
    try:
        require_os_users(configuration, node)
    except ConfigurationError as error:
        return error.problems[0]
    return next(filter(None, (file.problem() for file in start_files(configuration, node) if file.need is Need.START)), "")


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="its agent would not start with it",
    remedy="Correct the file, and run `quorate config reload` there",
    needs_agent=True,
)
def configuration_valid(context: Context) -> Iterator[Observation]:
    """The agent would start with the configuration file that is on disk."""
    edit = _pending_edit(context)
    if edit is None or edit.configuration == context.configuration:
        return
    if problem := edit.problem if edit.configuration is None else _obstacle(edit.configuration, context.node):
        yield failed("", f"the configuration file on {context.node} is unusable ({problem})")


@precondition(
    Scope.NODE,
    Severity.WARNING,
    consequence="the change would take effect unexpectedly at the next start of its agent",
    remedy="Run `quorate config reload` there, or undo the change",
    needs_agent=True,
    confirm_s=90.0,
)
def configuration_loaded(context: Context) -> Iterator[Observation]:
    """A change to the configuration file is reloaded within 90 s."""
    edit = _pending_edit(context)
    if edit is not None and edit.configuration not in (None, context.configuration):
        yield failed("", f"the configuration file on {context.node} differs from the one that its agent has loaded")


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="the agent would not start again, or its API is or would be closed",
    remedy="Repair the file. The agent loads it without a reload",
    applies=_start_files,
    every_s=10.0,
    confirm_s=8.0,
)
async def files_in_effect(context: Context) -> AsyncIterator[Observation]:
    """The agent can load its tokens, peer key, passwords and TLS files as they are on disk."""
    usable = context.memory.setdefault("usable", {})

    def problem_of(file: StartFile) -> str:
        signature = signature_of(file.paths)
        if usable.get(file.key) != signature and (problem := file.problem()):
            return problem
        usable[file.key] = signature
        return ""

    for file in await context.once_in_thread(_start_files):
        try:
            problem = await asyncio.wait_for(in_thread(problem_of, file), FILE_TIMEOUT_S)
        except TimeoutError:
            yield failed(file.key, f"{context.node} cannot use {file.key} (its file system does not respond)")
            return
        if problem:
            severity, consequence = _EFFECTS[file.need]
            yield failed(file.key, f"{context.node} cannot use {file.key} ({problem})", severity=severity, consequence=consequence)
        else:
            yield passed(file.key)


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="it can neither vote nor take over a lease",
    remedy="Free space on that file system, or repair it",
    applies=lambda context: context.agent is not None and context.agent.parts.groups,
    rules_out_successor=True,
    needs_agent=True,
    every_s=10.0,
)
def state_directory(context: Context) -> Iterator[Observation]:
    """The state directory is writable. Less than 16 MiB of free space is a warning."""
    directory = context.configuration.state_dir / context.node
    probe = directory / "write-test"
    try:
        try:
            probe.write_bytes(b"x" * PROBE_BYTES)
        finally:
            probe.unlink(missing_ok=True)
        free_bytes = shutil.disk_usage(directory).free
    except OSError as error:
        yield failed("", f"{context.node} cannot write to its state directory {directory} ({error.strerror})")
        return
    if free_bytes < MIN_FREE_BYTES:
        sentence = f"the state directory {directory} on {context.node} has less than {size_text(MIN_FREE_BYTES)} of free space"
        yield failed("", sentence, member="", severity=Severity.WARNING, consequence="it may soon be unable to vote or take over a lease")

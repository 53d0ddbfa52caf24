"""Configuration reload. The file is read and validated in a thread, so a large file or a slow disk never delays a lease renewal."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import structlog

from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import group_spec_of, is_in_a_group
from agent.configuration.host_needs import missing_users_and_files
from agent.configuration.loader import locate_problems, parse, read_text
from agent.configuration.model import Configuration
from agent.configuration.restart_only import RestartNeeded, refuse_restart_only
from agent.configuration.tokens import load_tokens
from agent.decision.group import GroupSpec
from agent.engines.contract import SettingsRefused, SupportsSettings
from agent.group.loop import GroupLoop
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.scheduler import ScheduledCheck
from agent.monitoring.worker.pool import WorkerPool
from agent.monitoring.worker.validation import validate_in_child
from agent.node.start_files import unusable_start_files
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.threads import in_thread
from checks.loading import is_plugin

log = structlog.get_logger()
READ_TIMEOUT_S = 60.0
MAX_SHOWN_PROBLEMS = 3
"""How many problems of a rejected file `quorate status` shows. The log has all of them."""


@dataclass(frozen=True, slots=True)
class ReloadedConfiguration:
    """The parts of a reloaded configuration that a running agent applies."""

    configuration: Configuration
    groups: Mapping[str, GroupSpec]
    catalogue: tuple[ScheduledCheck, ...]
    text: str


def report_refusal(error: ConfigurationError) -> list[str]:
    """Log why a reload was refused, and return the same for the status, because an operator who reloads a unit does not see the log."""
    for problem in error.problems:
        log.error("configuration.refused", problem=problem)
    return [f"reload failed, so the previous configuration remains in effect: {problem}" for problem in error.problems[:MAX_SHOWN_PROBLEMS]]


def _needs_plugin_validation(running: Configuration, reloaded: Configuration, node: str) -> bool:
    """Return whether the plugin checks must be validated before the reloaded configuration is applied.

    If none of them has changed, validation is normally skipped, so that a faulty plugin does not block other changes. It is not skipped on
    a node that is in no group, because there the agent imports the plugins into its own process.
    """
    plugins = {name: entry for name, entry in reloaded.checks.items() if is_plugin(entry.type)}
    return any(entry != running.checks.get(name) or not is_in_a_group(reloaded, node) for name, entry in plugins.items())


class FileReader:
    """Rereads the agent's configuration file."""

    def __init__(self, path: Path, environment: Mapping[str, str], node: str, pool: WorkerPool | None = None) -> None:
        self.path = path
        self._pool = pool
        self._environment = environment
        self._node = node

    async def read(self, running: Configuration) -> ReloadedConfiguration:
        """Read the file again. Raise ConfigurationError if it is invalid, or has changes that the running agent cannot apply."""

        def load_and_validate() -> ReloadedConfiguration:
            text = read_text(self.path)
            configuration = seen_from(parse(text, str(self.path), self._environment, skip_plugins=self._pool is not None), self._node)
            if self._pool is not None and _needs_plugin_validation(running, configuration, self._node):
                validate_in_child(self.path, self._environment)
            try:
                refuse_restart_only(running, configuration)
            except RestartNeeded:
                if missing := missing_users_and_files(configuration, self._node):  # an agent that fails to restart would lose its leases
                    raise ConfigurationError(missing) from None
                if self._node in configuration.nodes and (unusable := unusable_start_files(configuration, self._node)):
                    raise ConfigurationError(unusable) from None
                raise
            if configuration.api.tokens_file is not None:  # an operator who reloads to revoke a token must learn that it still works
                load_tokens(configuration.api.tokens_file)
            groups = {name: group_spec_of(configuration, name) for name in configuration.groups}
            return ReloadedConfiguration(configuration, groups, catalogue_of(configuration, self._node, pool=self._pool), text)

        try:
            return await asyncio.wait_for(in_thread(load_and_validate), READ_TIMEOUT_S)
        except TimeoutError:
            raise ConfigurationError((f"timed out after {READ_TIMEOUT_S:g} s reading {self.path}",)) from None

    async def apply_settings(self, groups: Mapping[str, GroupLoop], running: Configuration, reloaded: Configuration) -> tuple[str, ...]:
        """Apply the file's settings to this node's servers, and describe them. If one refuses, restore the others and raise an error."""
        all_services: dict[str, object] = {name: loop.context.service for name, loop in groups.items()}
        services = [(name, service) for name, service in all_services.items() if isinstance(service, SupportsSettings)]
        notes: list[str] = []
        for number, (name, service) in enumerate(services):
            try:
                notes += (f"{name}: {note}" for note in await service.apply_settings(reloaded))
            except SettingsRefused as error:
                for _, changed in services[:number]:
                    with contextlib.suppress(SettingsRefused):
                        await changed.apply_settings(running)
                problems = await in_thread(locate_problems, self.path, self._environment, error.problems)
                raise ConfigurationError(problems) from None
        return tuple(notes)
